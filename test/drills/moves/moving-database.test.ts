/**
 * A client in the LAN of a third site writes to PostgreSQL over one connection, while the server moves ten times between two sites
 * behind NAT, links are cut and peers are killed. It needs root, `psql` and `tcpdump`.
 */
import { once } from 'node:events'
import { existsSync, rmSync } from 'node:fs'
import { join } from 'node:path'
import { setTimeout as sleep } from 'node:timers/promises'
import test from 'ava'
import type { JobView, VmView } from '../../../node/rpc/views.ts'
import { guestsOn } from '../../e2e/guests.ts'
import { type Peer, until } from '../../e2e/support.ts'
import { keepLogs } from '../../faults/kept-logs.ts'
import type { End } from '../../faults/plan.ts'
import { arm, stepFile } from '../../faults/inject.ts'
import { Client } from '../../faults/server/client.ts'
import type { Machine } from '../../lab/machine.ts'
import { openSites, type Sites, SUBNET } from '../../lab/sites.ts'

type Role = End | 'client'
/** The peer `at` halts before `step` (test/faults/plan.ts) until the fault has struck. */
type Fault = { kind: 'cancel' | 'cut' | 'kill'; of: Role; seconds: number; at: End; step: string }

/** One for each move. A move that its fault cancels is made again. */
const FAULTS: readonly Fault[] = [
  { kind: 'cut', of: 'destination', seconds: 5, at: 'source', step: 'migrate' },
  { kind: 'kill', of: 'destination', seconds: 1, at: 'source', step: 'migrate' },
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
/** In each statement of the client, and so in the guest's memory too. */
const PLAIN = 'insert into sales'

test('one connection lasts through ten moves with faults, loses no row, and is encrypted on the WAN', async (t) => {
  t.timeout(FAULTS.length * STEP_MS)
  const sites = await openSites({ database: true, rateMbit: 50, peer: { launcher } })
  t.teardown(() => {
    if (!t.passed) t.log(`logs: ${keepLogs(sites.mesh)}`)
    return sites.close()
  })
  await sites.godwit('tower', `network create shop --subnet ${SUBNET}`)
  const office = await sites.routeLan('tower', 'shop')
  await Promise.all([sites.createGuest('quay', 'db', '--nic shop'), sites.importImage('mast')])
  const address = await sites.addressOf('db')
  await until(
    'the database',
    async () => (await office.sh(`pg_isready -U postgres -h ${address}`)).code === 0,
  )
  const [wan, lan] = await Promise.all([capture(sites.machine('internet/server')), capture(office)])
  const client = new Client(office.prefix, address)
  const backend = await client.ask('select pg_backend_pid()')
  void client.write()
  const writesOn = async (): Promise<void> => {
    const rows = client.acknowledged + 10
    await until('more rows', () => client.lost !== undefined || client.acknowledged >= rows, STEP_MS)
    t.is(client.lost, undefined)
  }
  await writesOn()

  let source = sites.peer('quay')
  let destination = sites.peer('mast')
  for (const fault of FAULTS) {
    const peers = { source, destination, client: sites.peer('tower') }
    const hasMoved = await move(sites, peers, fault)
    await writesOn()
    if (!hasMoved) t.true(await move(sites, peers), 'a move without a fault')
    await writesOn()
    if (fault.kind === 'cancel') t.false(hasMoved)
    const what = `${fault.kind} ${fault.of} at ${fault.step} for ${fault.seconds} s`
    t.log(
      `${what}: ${hasMoved ? 'moved' : 'cancelled, then moved'}; longest wait ${client.longestWaitMs().toFixed(0)} ms`,
    )
    ;[source, destination] = [destination, source]
  }

  const rows = client.acknowledged
  t.is(
    await client.ask(`select count(*), pg_backend_pid() from sales where number <= ${rows}`),
    `${rows}|${backend}`,
  )
  t.log(`${rows} rows; the WAN carried ${(wan.bytes / 2 ** 20).toFixed(0)} MiB`)
  // The capture in the LAN shows that the search finds what is there.
  t.deepEqual({ lan: lan.hasPlainText, wan: wan.hasPlainText }, { lan: true, wan: false })
  t.true(wan.bytes > lan.bytes)
})

/** @returns Whether the guest runs at the destination. Otherwise it runs at the source. */
async function move({ lab, mesh }: Sites, peers: Record<Role, Peer>, fault?: Fault): Promise<boolean> {
  const { source, destination } = peers
  if (fault !== undefined) arm(peers[fault.at], fault.step)
  let name = ''
  // It is refused until the peers have found each other again.
  await until('the move to begin', async () => {
    const begun = await mesh.try<{ job: string }>(source, 'vm.move', {
      name: 'db',
      to: destination.name,
      mode: 'live',
    })
    if (begun.ok) name = begun.value.job
    return begun.ok
  })
  const hasEnded = async (): Promise<boolean> =>
    (await mesh.ask<JobView>(source, 'job.show', { name })).state !== 'running'
  if (fault !== undefined) {
    const reached = stepFile(peers[fault.at], 'reached')
    await until(fault.step, () => existsSync(reached), STEP_MS)
    const peer = peers[fault.of]
    if (fault.kind === 'cancel') {
      await mesh.try(peer, 'job.cancel', { name, force: false })
      await until('the cancel', hasEnded, STEP_MS)
    } else await (fault.kind === 'cut' ? lab.down(peer.site) : mesh.kill(peer))
    rmSync(reached)
    await sleep(fault.seconds * 1_000)
    if (fault.kind !== 'cancel') await (fault.kind === 'cut' ? lab.up(peer.site) : mesh.up(peer))
  }
  await until('the move to end', hasEnded, STEP_MS)
  let host: Peer | undefined
  const isSettled = async (): Promise<boolean> => {
    const there = await guestsOn(destination)
    const here = await guestsOn(source)
    host = there.length > 0 ? destination : source
    const [vm] = await mesh.ask<VmView[]>(host, 'vm.list')
    return there.length + here.length === 1 && vm?.host === host.name && vm.state === 'running'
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
