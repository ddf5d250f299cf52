/** Live moves between two real peers of one site: which path the memory takes, and what a killed peer or a closed port does to the guest. */
import { execFileSync } from 'node:child_process'
import { setTimeout as sleep } from 'node:timers/promises'
import test, { type ExecutionContext } from 'ava'
import type { EventView, JobView } from '../../../node/rpc/views.ts'
import { counted, finished, guestsOn, importGuest, newest, printed, vmNamed } from '../../e2e/guests.ts'
import { Mesh, must, type Peer, until } from '../../e2e/support.ts'
import { useQemu10 } from '../../guest/qemu-10.ts'
import { openLab } from '../../lab/lab.ts'
import { fillMemory } from '../../node/drivers/qemu/direct-link.ts'

useQemu10()
const MEMORY_MIB = 256

async function openSite(t: ExecutionContext) {
  const lab = await openLab({
    sites: [{ name: 'lan', peers: ['crane', 'heron'] }],
    rateMbit: 1_000,
    rttMs: 0,
  })
  const mesh = new Mesh()
  t.teardown(() => mesh.close().then(() => lab.close()))
  const peerOf = (name: string): Promise<Peer> =>
    mesh.peer(name, 'harbour', {
      driver: 'tcg',
      address: lab.address('lan', name),
      prefix: lab.exec('lan', name),
    })
  const crane = await peerOf('crane')
  const heron = await peerOf('heron')
  const on = ({ prefix: [program = '', ...args] }: Peer, line: string): string =>
    execFileSync(program, [...args, ...line.split(' ')], { encoding: 'utf8' })
  await mesh.form(crane, heron)
  for (const peer of [crane, heron])
    on(peer, 'tc qdisc replace dev eth0 root tbf rate 400mbit burst 512kb latency 20ms')
  await importGuest(mesh, crane, 'tiny')
  must(
    await mesh.godwit(crane, `vm create till --image tiny --memory ${MEMORY_MIB}MiB --host crane`.split(' ')),
  )
  const { id } = (await vmNamed(mesh, crane, 'till'))!
  await counted(crane, id, 5)
  fillMemory((await guestsOn(crane))[0]!, MEMORY_MIB)
  const begin = async (from: Peer, to: Peer, more = {}): Promise<string> =>
    (await mesh.ask<{ job: string }>(from, 'vm.move', { name: 'till', to: to.name, mode: 'live', ...more }))
      .job
  const connections = (peer: Peer): number =>
    on(peer, 'ss -Htn state established dport ge 4800 and dport le 4999').split('\n').length - 1
  /** @returns The most connections of QEMU's own stream that were seen. */
  async function move(from: Peer, to: Peer, more = {}): Promise<number> {
    const last = newest(from, id)
    const job = await begin(from, to, more)
    let most = 0
    await until('the move to end', async () => {
      most = Math.max(most, connections(from))
      return (await mesh.ask<JobView>(from, 'job.show', { name: job })).state !== 'running'
    })
    t.like(await finished(mesh, from, job), { error: '', result: { mode: 'live' } })
    await counted(to, id, last + 5)
    return most
  }
  return { mesh, crane, heron, id, on, begin, connections, move }
}

test.serial("memory crosses in QEMU's own stream, unless a rate limits the move", async (t) => {
  const { crane, heron, id, mesh, move } = await openSite(t)
  t.is(await move(crane, heron), 5)
  t.is(await move(heron, crane), 5)
  // Both need a QEMU that has forgotten that stream.
  must(await mesh.godwit(crane, ['vm', 'snapshot', 'create', 'till', 'before', '--memory']))
  t.is(await move(crane, heron, { bwlimit: 100_000_000 }), 0)
  t.false(printed(heron, id).some(({ kind }) => kind === 'boot'))
})

test.serial(
  'behind a closed port the second attempt goes through the peers, and an event names the port',
  async (t) => {
    const { crane, heron, mesh, move, on } = await openSite(t)
    on(heron, 'iptables -A INPUT -p tcp --dport 4800:4999 -j DROP')
    t.is(await move(crane, heron), 0)
    const events = await mesh.ask<EventView[]>(crane, 'events')
    t.regex(JSON.stringify(events.filter(({ code }) => code === 'move-attempt-failed')), /open copyPorts/)
  },
)

test.serial('a guest runs on while the peer that began to send it is dead', async (t) => {
  const { begin, connections, crane, heron, id, mesh } = await openSite(t)
  await begin(crane, heron)
  await until('the stream', () => connections(crane) === 5)
  await mesh.kill(crane)
  await until('the stream to end', () => connections(crane) === 0)
  // Longer than the rest of the memory would have taken, at whose end QEMU pauses the guest.
  await sleep(8_000)
  await counted(crane, id, newest(crane, id) + 5)
  await mesh.up(crane)
  await counted(heron, id, newest(crane, id) + 5)
  t.false(printed(heron, id).some(({ kind }) => kind === 'boot'))
})
