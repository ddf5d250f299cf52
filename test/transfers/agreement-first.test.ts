/**
 * Raft has priority on a full link, without any rate limit: requests between two sites, over the connection of the
 * heartbeats, take hardly longer while an image uses the whole link, and no peer starts an election.
 */
import { randomFillSync } from 'node:crypto'
import { writeFileSync } from 'node:fs'
import { join } from 'node:path'
import { setTimeout as sleep } from 'node:timers/promises'
import test from 'ava'
import { connectControl } from '../../node/endpoints/control/client.ts'
import { VERSION } from '../../node/base/version.ts'
import type { GroupView } from '../../node/rpc/views.ts'
import { Mesh, must, type Peer } from '../e2e/support.ts'
import { type Lab, openLab } from '../lab/lab.ts'
import { findMeans } from '../lab/link.ts'

const MIB = 1024 ** 2
const IDLE_MS = 10_000
const PAUSE_MS = 20
const SECOND_MS = 1_000
/** Seconds in which channels are opened and the link's rate is found. */
const BEGINNING_S = 3

const LONG = process.env['GODWIT_LONG'] === '1'
const withLink = LONG && findMeans().kind !== 'loopback' ? test.serial : test.serial.skip

for (const [congestion, rateMbit, mib] of [
  ['cubic', 20, 64],
  ['cubic', 50, 160],
  ['bbr', 20, 64],
  ['bbr', 50, 160],
] as const)
  withLink(`agreement does not wait for bulk: ${rateMbit} Mbit/s, ${congestion}`, async (t) => {
    t.timeout(600_000)
    const sites = [
      { name: 'harbour', peers: ['crane', 'lift'] },
      { name: 'hill', peers: ['mast'] },
    ]
    const lab = await openLab({ rateMbit, rttMs: 40, congestion, sites })
    t.teardown(() => lab.close())
    const mesh = new Mesh()
    t.teardown(() => mesh.close())
    const peer = (site: string, name: string): Promise<Peer> =>
      mesh.peer(name, site, { address: lab.address(site, name), prefix: lab.exec(site, name) })
    const crane = await peer('harbour', 'crane')
    const mast = await peer('hill', 'mast')
    await mesh.form(crane, await peer('harbour', 'lift'), mast)
    const path = join(mesh.folder, 'image')
    writeFileSync(path, randomFillSync(Buffer.alloc(mib * MIB)))
    must(await mesh.godwit(crane, ['image', 'import', 'image', path]))
    const terms = async (): Promise<Map<string, number>> =>
      new Map((await mesh.ask<GroupView[]>(mast, 'raft.list')).map(({ group, term }) => [group, term]))

    const before = await terms()
    const idle = await roundTrips(mast, sleep(IDLE_MS))
    const pull = mesh.godwit(mast, ['image', 'pull', 'harbour/image']).then(must)
    const [busy, share] = await Promise.all([roundTrips(mast, pull), shareOf(lab, rateMbit, pull)])

    t.log(`idle ${said(idle)}; full ${said(busy)}; ${(share * 100).toFixed(0)} % of the link`)
    const after = await terms()
    for (const [group, term] of before) t.is(after.get(group), term, group)
    t.true(share >= 0.9, `${share} of the link`)
    t.true(at(busy, 0.99) <= 2 * at(idle, 0.99), `${said(busy)}, idle ${said(idle)}`)
  })

const at = (trips: readonly number[], share: number): number =>
  trips.toSorted((a, b) => a - b)[Math.floor(trips.length * share)] as number
const said = (trips: readonly number[]): string =>
  [0.5, 0.9, 0.99].map((share) => `p${share * 100} ${at(trips, share).toFixed(0)} ms`).join(', ')

/** Of questions that the other site answers, one after the other, until `end`. */
async function roundTrips({ folder }: Peer, end: Promise<unknown>): Promise<number[]> {
  const client = await connectControl(join(folder, 'control.sock'), VERSION)
  if (!client.ok) throw new Error(client.failure.code)
  const trips: number[] = []
  await during(end, async () => {
    const startMs = performance.now()
    const answer = await client.value.ask('raft.health', { group: 'site/harbour' }, 10_000)
    if (!answer.ok) throw new Error(answer.failure.code)
    trips.push(performance.now() - startMs)
    await sleep(PAUSE_MS)
  })
  client.value.close()
  return trips
}

/** What of the link's rate came in, in all seconds but the first and the last. */
async function shareOf(lab: Lab, rateMbit: number, end: Promise<unknown>): Promise<number> {
  const samples: { readonly atMs: number; readonly bytes: number }[] = []
  await during(end, async () => {
    samples.push({ atMs: performance.now(), bytes: (await lab.stats())['hill']?.in.bytes ?? 0 })
    await sleep(SECOND_MS)
  })
  const first = samples[BEGINNING_S]
  const last = samples.at(-2)
  if (first === undefined || last === undefined) throw new Error('too short')
  return ((last.bytes - first.bytes) * 8) / 1_000 / (last.atMs - first.atMs) / rateMbit
}

/** Again and again until `end`, which may fail. */
async function during(end: Promise<unknown>, act: () => Promise<void>): Promise<void> {
  const over = new AbortController()
  const ending = end.finally(() => over.abort())
  while (!over.signal.aborted) await act()
  await ending
}
