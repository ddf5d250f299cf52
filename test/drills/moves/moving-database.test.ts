/**
 * A client writes to PostgreSQL over one connection while the server moves live between two sites. The client keeps its connection,
 * no acknowledged row is lost, the server's clock is right, and its file system is whole. It needs root, `psql` and `tcpdump`.
 */
import { execFileSync } from 'node:child_process'
import { once } from 'node:events'
import { existsSync, rmSync } from 'node:fs'
import { join } from 'node:path'
import { setTimeout as sleep } from 'node:timers/promises'
import test, { type ExecutionContext } from 'ava'
import type { JobView, VmView } from '../../../node/rpc/views.ts'
import { guestsOn } from '../../e2e/guests.ts'
import { type Mesh, must, type Peer, until } from '../../e2e/support.ts'
import { useQemu10 } from '../../guest/qemu-10.ts'
import { keepLogs } from '../../faults/kept-logs.ts'
import type { End } from '../../faults/plan.ts'
import { arm, stepFile } from '../../faults/inject.ts'
import { Client } from '../../lab/database-client.ts'
import { BRIDGES, openScene } from '../../lab/bridged-server.ts'
import type { Machine } from '../../lab/machine.ts'
import { openSites, type Sites, SUBNET } from '../../lab/sites.ts'

type Role = End | 'client'
/** The peer `at` halts before `step` (test/faults/plan.ts) until the fault has struck. With `afterMs`, it goes on for so long first. */
type Fault = {
  kind: 'cancel' | 'cut' | 'kill'
  of: Role
  seconds: number
  at: End
  step: string
  afterMs?: number
}
type Scene = Pick<Sites, 'lab' | 'mesh'>

/** One for each move. A move that its fault cancels is made again. */
const FAULTS: readonly Fault[] = [
  { kind: 'kill', of: 'source', seconds: 3, at: 'source', step: 'send seed' },
  { kind: 'cut', of: 'source', seconds: 15, at: 'source', step: 'guest update' },
  { kind: 'cut', of: 'destination', seconds: 5, at: 'source', step: 'migrate' },
  { kind: 'kill', of: 'destination', seconds: 1, at: 'source', step: 'migrate' },
  // These strike while memory is being sent.
  { kind: 'cut', of: 'source', seconds: 15, at: 'source', step: 'migrate', afterMs: 1_000 },
  { kind: 'kill', of: 'source', seconds: 3, at: 'source', step: 'migrate', afterMs: 1_000 },
  // The guest is paused from here on.
  { kind: 'cancel', of: 'source', seconds: 0, at: 'destination', step: 'take' },
  { kind: 'kill', of: 'source', seconds: 1, at: 'source', step: 'migrate-continue' },
  { kind: 'cut', of: 'source', seconds: 5, at: 'source', step: 'send hand-over' },
  { kind: 'kill', of: 'destination', seconds: 1, at: 'destination', step: 'take' },
  { kind: 'kill', of: 'source', seconds: 5, at: 'source', step: 'release' },
  { kind: 'kill', of: 'client', seconds: 15, at: 'destination', step: 'cont' },
  { kind: 'cut', of: 'client', seconds: 20, at: 'destination', step: 'cont' },
  { kind: 'cut', of: 'source', seconds: 20, at: 'destination', step: 'cont' },
]
const launcher = join(import.meta.dirname, '../../faults/launcher.mjs')
/** TCP waits up to two minutes before it tries again. */
const STEP_MS = 240_000
/** The Debian server's memory crosses 20 Mbit/s. */
const MOVE_MS = 15 * 60_000
/** In each statement of the client, and so in the guest's memory too. */
const PLAIN = 'insert into sales'
const CLOCK_ERROR_S_MAX = 3
/** Where the root partitions of test/guest/small-linux.sh and debian-server.sh begin. */
const ROOT_AT_MIB = { small: 25, debian: 193 }

test.serial(
  'a connection from a third site lasts through moves with faults, and is encrypted on the WAN',
  async (t) => {
    t.timeout(FAULTS.length * STEP_MS)
    const sites = await openSites({ database: true, rateMbit: 50, peer: { launcher } })
    t.teardown(() => {
      if (!t.passed) t.log(`logs: ${keepLogs(sites.mesh)}`)
      return sites.close()
    })
    await sites.godwit('tower', `network create shop --subnet ${SUBNET}`)
    const office = await sites.routeLan('tower', 'shop')
    const [id] = await Promise.all([sites.createGuest('quay', 'db', '--nic shop'), sites.importImage('mast')])
    const address = await sites.addressOf('db')
    // The guest agent sets the clock only if this file exists.
    must(await sites.inGuest('db', 'ln -s /bin/hwclock /sbin/hwclock'))
    await until(
      'the database',
      async () => (await office.sh(`pg_isready -U postgres -h ${address}`)).code === 0,
    )
    const [wan, lan] = await Promise.all([capture(sites.machine('internet/server')), capture(office)])
    const client = new Client(office.prefix, address)
    const backend = await client.ask('select pg_backend_pid()')
    void client.write()
    await checkServer(t, client)

    let source = sites.peer('quay')
    let destination = sites.peer('mast')
    for (const fault of FAULTS) {
      const peers = { source, destination, client: sites.peer('tower') }
      const hasMoved = await move(sites, peers, fault)
      await checkServer(t, client)
      if (!hasMoved) t.true(await move(sites, peers), 'a move without a fault')
      await checkServer(t, client)
      if (fault.kind === 'cancel') t.false(hasMoved)
      const what = `${fault.kind} ${fault.of} at ${fault.step} for ${fault.seconds} s`
      t.log(
        `${what}: ${hasMoved ? 'moved' : 'cancelled, then moved'}; longest wait ${client.longestWaitMs().toFixed(0)} ms`,
      )
      ;[source, destination] = [destination, source]
    }

    t.is(await client.ask('select pg_backend_pid()'), backend)
    t.log(`${client.acknowledged} rows; the WAN carried ${(wan.bytes / 2 ** 20).toFixed(0)} MiB`)
    // The capture in the LAN shows that the search finds what is there.
    t.deepEqual({ lan: lan.hasPlainText, wan: wan.hasPlainText }, { lan: true, wan: false })
    t.true(wan.bytes > lan.bytes)
    client.close()
    await checkFileSystem(sites.mesh, source, id, ROOT_AT_MIB.small)
  },
)

test.serial(
  'a connection to a Debian server lasts through moves between bridges of different names',
  async (t) => {
    t.timeout(60 * 60_000)
    useQemu10()
    const scene = await openScene()
    t.teardown(() => scene.close())
    const { client, id, mesh } = scene
    const [crane, mast] = mesh.peers as [Peer, Peer]
    void client.write()
    for (const [source, destination] of [
      [crane, mast],
      [mast, crane],
    ] as const) {
      const bridges = { [BRIDGES[source.name] ?? '']: BRIDGES[destination.name] }
      t.true(await move(scene, { source, destination, client: crane }, undefined, bridges))
      await checkServer(t, client)
    }
    client.close()
    await checkFileSystem(mesh, crane, id, ROOT_AT_MIB.debian)
  },
)

async function checkServer(t: ExecutionContext, client: Client): Promise<void> {
  const rows = client.acknowledged + 10
  await until('more rows', () => client.lost !== undefined || client.acknowledged >= rows, STEP_MS)
  t.is(client.lost, undefined)
  t.is(await client.ask(`select count(*) from sales where number <= ${rows}`), String(rows))
  await until("the server's clock to be right", async () => {
    const seconds = Number(await client.ask('select extract(epoch from clock_timestamp())'))
    return Math.abs(seconds - Date.now() / 1_000) < CLOCK_ERROR_S_MAX
  })
}

/** Shuts the server down. @throws Error unless its root file system is whole. */
async function checkFileSystem(mesh: Mesh, host: Peer, id: string, rootAtMiB: number): Promise<void> {
  // Debian takes 15 s. A service that hangs, such as the guest agent, delays it by 90 s.
  must(await mesh.godwit(host, ['vm', 'stop', 'db', '--timeout', '1m'], { limitMs: STEP_MS }))
  const disk = join(host.folder, 'disks/vms', id, 'disk0.qcow2')
  const partition = `driver=raw,offset=${rootAtMiB * 1024 ** 2},file.driver=qcow2,file.file.filename=${disk}`
  const root = join(mesh.folder, 'root.raw')
  execFileSync('qemu-img', ['convert', '-O', 'raw', '--image-opts', partition, root])
  // The small guest powers off with its root still mounted, so its journal is replayed first.
  execFileSync('e2fsck', ['-p', '-E', 'journal_only', root])
  execFileSync('e2fsck', ['-fn', root])
}

/** @returns Whether the guest runs at the destination. Otherwise it runs at the source. */
async function move(
  { lab, mesh }: Scene,
  peers: Record<Role, Peer>,
  fault?: Fault,
  bridges = {},
): Promise<boolean> {
  const { source, destination } = peers
  if (fault !== undefined) arm(peers[fault.at], fault.step)
  let name = ''
  // It is refused until the peers have found each other again.
  await until('the move to begin', async () => {
    const order = { name: 'db', to: destination.name, mode: 'live', bridges }
    if (!(await mesh.try(source, 'vm.forecast', order)).ok) return false
    const begun = await mesh.try<{ job: string }>(source, 'vm.move', order)
    if (begun.ok) name = begun.value.job
    return begun.ok
  })
  const hasEnded = async (): Promise<boolean> =>
    (await mesh.ask<JobView>(source, 'job.show', { name })).state !== 'running'
  if (fault !== undefined) {
    const reached = stepFile(peers[fault.at], 'reached')
    await until(fault.step, () => existsSync(reached), STEP_MS)
    if (fault.afterMs !== undefined) {
      rmSync(reached)
      await sleep(fault.afterMs)
    }
    const peer = peers[fault.of]
    if (fault.kind === 'cancel') {
      await mesh.try(peer, 'job.cancel', { name, force: false })
      await until('the cancel', hasEnded, STEP_MS)
    } else await (fault.kind === 'cut' ? lab.down(peer.site) : mesh.kill(peer))
    rmSync(reached, { force: true })
    await sleep(fault.seconds * 1_000)
    if (fault.kind !== 'cancel') await (fault.kind === 'cut' ? lab.up(peer.site) : mesh.up(peer))
  }
  await until('the move to end', hasEnded, MOVE_MS)
  let host: Peer | undefined
  const isSettled = async (): Promise<boolean> => {
    const there = await guestsOn(destination)
    const here = await guestsOn(source)
    host = there.length > 0 ? destination : source
    const lists = await Promise.all([source, destination].map((peer) => mesh.ask<VmView[]>(peer, 'vm.list')))
    const isAgreed = lists.every(([vm]) => vm?.state === 'running' && vm.host === host?.name && vm.job === '')
    return there.length + here.length === 1 && isAgreed
  }
  await until('one guest to run', isSettled, STEP_MS)
  return host === destination
}

/** Searches all packets that a machine sends or passes on. */
async function capture(machine: Machine): Promise<{ bytes: number; hasPlainText: boolean }> {
  const tcpdump = machine.spawn(...'tcpdump -i any -Q out -B 65536 -U -w -'.split(' '))
  const seen = { bytes: 0, hasPlainText: false }
  let tail = Buffer.alloc(0)
  tcpdump.stdout.on('data', (bytes: Buffer) => {
    seen.bytes += bytes.length
    tail = Buffer.concat([tail.subarray(-PLAIN.length), bytes])
    seen.hasPlainText ||= tail.includes(PLAIN)
  })
  await once(tcpdump.stderr, 'data')
  return seen
}
