/**
 * Balance and sleep with real peers and QEMU, each peer in a network namespace on one LAN. A host's sleep.command only leaves a file.
 * This test is its firmware: it then ends or stops the peer, and starts it again when a magic packet for its card arrives.
 */
import { execFileSync, spawn } from 'node:child_process'
import { appendFileSync, existsSync, rmSync, truncateSync, writeFileSync } from 'node:fs'
import { join } from 'node:path'
import { createInterface } from 'node:readline'
import test from 'ava'
import type { Answer } from '../../node/rpc/operations.ts'
import type { PeerView } from '../../node/rpc/views.ts'
import { vmNamed } from '../e2e/guests.ts'
import { Mesh, must, type Peer, until } from '../e2e/support.ts'
import { buildGuestImage } from '../guest/guest.ts'
import { useQemu10 } from '../guest/qemu-10.ts'
import { openLab } from '../lab/lab.ts'

useQemu10()

const SITES = [
  { name: 'harbour', peers: ['crane', 'heron'] },
  { name: 'hill', peers: ['mast'] },
]
const WAIT_MS = 300_000
const LISTENER = `require('dgram').createSocket('udp4').on('message', (packet) => console.log(packet.toString('hex'))).bind(9)`
const POLICY = 'mode: auto\nlasts: 20s\nwindow: 1m\nrest: 10s\nsleep: true\nsleepAfter: 30s\n'

class Firmware {
  how: 'power-off' | 'suspend' = 'power-off'
  isOff = false
  wakes = 0
  readonly close: () => void

  constructor(peer: Peer) {
    const file = join(mesh.folder, `${peer.name}.sleeps`)
    appendFileSync(peer.config, `sleep: { command: [touch, ${file}] }\n`)
    const [program = '', ...words] = peer.prefix
    const mac = execFileSync(program, [...words, 'cat', '/sys/class/net/eth0/address'], { encoding: 'utf8' })
    const magic = 'ff'.repeat(6) + mac.trim().replaceAll(':', '').repeat(16)
    const card = spawn(program, [...words, process.execPath, '-e', LISTENER])
    createInterface(card.stdout).on('line', (packet) => {
      if (packet !== magic || !this.isOff) return
      this.isOff = false
      this.wakes++
      if (peer.process === undefined) void mesh.up(peer)
      else peer.process.kill('SIGCONT')
    })
    const timer = setInterval(() => {
      if (!existsSync(file)) return
      rmSync(file)
      if (this.how === 'suspend') this.isOff = peer.process?.kill('SIGSTOP') === true
      else void mesh.end(peer, 'SIGTERM').then(() => (this.isOff = true))
    }, 100)
    this.close = () => {
      clearInterval(timer)
      card.kill()
    }
  }
}

const lab = await openLab({ sites: SITES, rateMbit: 100, rttMs: 10 })
const drill = lab.link === 'loopback' ? test.serial.skip : test.serial
const mesh = new Mesh()
let crane: Peer
let heron: Peer
let mast: Peer
let firmware: Firmware

async function type(at: Peer, line: string): Promise<string> {
  const { err, out } = must(await mesh.godwit(at, line.split(' '), { limitMs: WAIT_MS }))
  return out + err
}

test.after.always(async () => {
  ;(firmware as Firmware | undefined)?.close()
  await mesh.close()
  await lab.close()
})

drill('a host is suspended from another site, is missed by no command, and is woken', async (t) => {
  t.timeout(3 * WAIT_MS)
  const peerAt = (site: string, name: string, cpus: number): Promise<Peer> =>
    mesh.peer(name, site, {
      address: lab.address(site, name),
      prefix: lab.exec(site, name),
      cpus,
      driver: site === 'hill' ? 'none' : 'tcg',
    })
  crane = await peerAt('harbour', 'crane', 1)
  heron = await peerAt('harbour', 'heron', 16)
  mast = await peerAt('hill', 'mast', 1)
  firmware = new Firmware(heron)
  firmware.how = 'suspend'
  await mesh.form(crane, heron, mast)
  const path = join(mesh.folder, 'idle.raw')
  await buildGuestImage(path, { bytes: 64 * 1024 ** 2, randomBytes: 0, seed: 1 })
  await type(heron, `image import idle ${path}`)
  await type(heron, 'vm create calm --image idle --memory 64MiB --cpus 1 --host heron')
  t.regex((await mesh.godwit(mast, ['peer', 'sleep', 'crane'])).err, /has no sleep.command/)
  t.log(await type(mast, 'peer sleep heron --dry-run'), await type(mast, 'peer sleep heron'))
  t.like(await vmNamed(mesh, crane, 'calm'), { host: 'crane', state: 'running' })
  const lines = [
    'status',
    'peer list',
    'top',
    'history calm',
    'events',
    'job list',
    'vm points calm',
    'image locations idle',
    'raft health --group site/harbour',
  ]
  for (const at of [crane, mast])
    for (const line of lines)
      t.notRegex(await type(at, line), /warning|not answer|unreachable/, `${line} at ${at.name}`)
  t.regex(await type(mast, 'peer list'), /heron .*asleep/)
  t.log(await type(mast, 'peer wake heron'))
  t.is(firmware.wakes, 1)
  t.like(await mesh.ask(crane, 'peer.show', { name: 'heron' }), { state: 'alive', wakeTested: true })
})

drill('the busy VM moves once; the load falls, and a host sleeps; a new VM wakes it', async (t) => {
  t.timeout(3 * WAIT_MS)
  firmware.how = 'power-off'
  const disk = join(mesh.folder, 'spin.raw')
  const policy = join(mesh.folder, 'policy.yaml')
  // A boot sector that jumps to itself.
  writeFileSync(disk, Buffer.from(`ebfe${'00'.repeat(508)}55aa`, 'hex'))
  truncateSync(disk, 1024 ** 2)
  writeFileSync(policy, POLICY)
  await type(crane, `image import spin ${disk}`)
  await type(crane, 'vm create busy --image spin --memory 64MiB --cpus 1 --host crane')
  await type(crane, `policy apply ${policy} --yes`)
  const moved = async (): Promise<string[]> =>
    (await mesh.ask<Answer<'job.list-all'>>(crane, 'job.list-all')).jobs.flatMap(
      ({ kind, state, subject, toPeer }) =>
        kind === 'move' && state === 'done' && toPeer === 'heron' ? [subject] : [],
    )
  await until('a move', async () => (await moved()).length > 0, WAIT_MS)
  // mast answers from its copy of crane's journal, which is some seconds behind.
  const reason = /busy.*heron.*the VMs of crane .* % of its CPU/
  await until('the reason to reach mast', async () => reason.test(await type(mast, 'events')), 30_000)

  await type(crane, 'vm pause busy')
  const isAsleep = async (): Promise<boolean> =>
    (await mesh.ask<PeerView>(mast, 'peer.show', { name: 'heron' })).state === 'asleep'
  await until('heron to sleep', async () => firmware.isOff && (await isAsleep()), WAIT_MS)
  t.deepEqual(await moved(), ['busy'])

  t.notRegex(await type(crane, 'events'), /warning|unreachable|not answer/)

  const create = 'vm create large --image idle --memory 448MiB --cpus 1'
  t.regex(await type(crane, `${create} --dry-run`), /heron would be woken/)
  t.true(firmware.isOff)
  t.regex(await type(crane, create), /large needs heron, which is asleep: waking it/)
  t.is(firmware.wakes, 2)
  t.like(await vmNamed(mesh, heron, 'large'), { host: 'heron', state: 'running' })
  const events = await type(mast, 'events')
  t.notRegex(events, /heron does not answer/)
})
