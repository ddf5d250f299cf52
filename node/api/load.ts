/** `top`: the present load of all VMs and hosts of the mesh. Each host knows that of its own VMs, and is asked for it. */
import { z } from 'zod'
import type { PeerId, VmId } from '../../protocols/ids.ts'
import { STALE_MS } from '../../protocols/limits.ts'
import { ok } from '../../protocols/outcome.ts'
import { HOST, MEASURES, type Measure, type Values } from '../history/tiers.ts'
import type { Call } from '../rpc/call.ts'
import { askPeers } from './ask-peers.ts'
import { sizeOf } from '../vm/vm-marks.ts'
import type { Context } from './context.ts'
import type { CallOf } from '../rpc/operations.ts'
import { showPeers } from './show.ts'
import type { LoadView } from '../rpc/views.ts'
import { showVms } from './vms/list.ts'

/** Hosts measure every 10 s. */
const SHARED_MS = 5_000

const measured = z.partialRecord(z.enum(MEASURES), z.number())
const count = z.number().min(0)
/** Since the start of the VM on its host. */
const counted = z.object({
  cpuSeconds: count,
  diskReadBytes: count,
  diskWrittenBytes: count,
  receivedBytes: count.optional(),
  sentBytes: count.optional(),
})
const loadAnswer = z.object({
  ageMs: z.number().min(0),
  loads: z.record(z.string(), measured),
  counters: z.record(z.string(), counted),
})
type Measured = z.output<typeof measured>
/** Of one host and its VMs, by their ids. */
type Load = z.output<typeof loadAnswer>
export type Loads = ReadonlyMap<PeerId, Load>

/** For another peer: the load of this host and its VMs in the last 10 s. */
export const answerLoad = (context: Context, { done }: Call<object, Load>): void =>
  done(ok(loadHere(context)))

export const ownLoad = (context: Context): Loads =>
  new Map([[context.config.identity.peer, loadHere(context)]])

function loadHere({ loadHistory }: Context): Load {
  const latest = loadHistory.latest()
  return {
    ageMs: Math.round(latest?.ageMs ?? 0),
    loads: Object.fromEntries([...(latest?.values ?? [])].map(([id, values]) => [id, knownOf(values)])),
    counters: Object.fromEntries([...loadHistory.counters()].map(([id, each]) => [id, counted.parse(each)])),
  }
}

function knownOf(values: Values): Measured {
  return Object.fromEntries(
    MEASURES.flatMap((measure, at) => {
      const value = values[at] ?? Number.NaN
      // Shares with 4 digits, and whole bytes.
      return Number.isFinite(value)
        ? [[measure, value < 100 ? Math.round(value * 1e4) / 1e4 : Math.round(value)]]
        : []
    }),
  )
}

export function showTop(context: Context, { done }: CallOf<'top'>): void {
  loadOfMesh(context, (loads) => done(ok(loadViews(context, loads))))
}

export function loadOfMesh(context: Context, done: (loads: Loads) => void): void {
  context.shared.get<Loads>(
    'load',
    SHARED_MS,
    (answered) =>
      askPeers(context, 'load.read', {}, undefined, ({ answers }) => {
        const loads = [...answers].flatMap(([peer, value]) => {
          const { data } = loadAnswer.safeParse(value)
          return data === undefined ? [] : [[peer, data] as const]
        })
        answered(ok(new Map(loads)))
      }),
    (outcome) => done(outcome.ok ? outcome.value : new Map()),
  )
}

/** Hosts, then VMs, those that use most CPU first. What a host has not answered comes from gossip, or is null. */
export function loadViews(context: Context, loads: Loads): LoadView[] {
  const hosts = showPeers(context).map((peer): LoadView => {
    const load = loads.get(peer.id)
    const known = load?.loads[HOST]
    const ageMs = known === undefined ? peer.ageMs : (load?.ageMs ?? 0)
    return {
      kind: 'host',
      id: peer.id,
      name: peer.name,
      site: peer.site,
      host: peer.name,
      state: peer.state,
      cpus: peer.cpus,
      memoryMiB: peer.memoryMiB,
      ...shown({
        ...(peer.cpuLoad !== null && { cpu: peer.cpuLoad }),
        ...(peer.memoryUsed !== null && { memory: peer.memoryUsed }),
        ...known,
      }),
      ageMs,
      stale: known === undefined ? peer.stale : ageMs > STALE_MS,
    }
  })
  const byVm = new Map<VmId, { readonly known: Measured; readonly ageMs: number }>(
    [...loads.values()].flatMap(({ ageMs, loads: each }) =>
      Object.entries(each).map(([id, known]) => [id, { known, ageMs }] as const),
    ),
  )
  const vms = showVms(context)
    .filter(({ state }) => state !== 'stopped')
    .map((vm): LoadView => {
      const load = byVm.get(vm.id)
      const { host, id, name, site, state } = vm
      const ageMs = load?.ageMs ?? vm.ageMs
      const stale = load === undefined ? vm.stale : ageMs > STALE_MS
      return {
        kind: 'vm',
        id,
        name,
        site,
        host,
        state,
        ...sizeOf(vm),
        ...shown(load?.known ?? {}),
        ageMs,
        stale,
      }
    })
  const byCpu = (a: LoadView, b: LoadView): number => (b.cpu ?? -1) * b.cpus - (a.cpu ?? -1) * a.cpus
  return [...hosts.toSorted(byCpu), ...vms.toSorted(byCpu)]
}

const percent = (known: Measured, measure: Measure): number | null => {
  const value = known[measure]
  return value === undefined ? null : Math.round(1_000 * value) / 10
}

const shown = (known: Measured) => ({
  cpu: percent(known, 'cpu'),
  memory: percent(known, 'memory'),
  steal: percent(known, 'steal'),
  diskReadBytesPerSecond: known.diskRead ?? null,
  diskWrittenBytesPerSecond: known.diskWritten ?? null,
  receivedBytesPerSecond: known.received ?? null,
  sentBytesPerSecond: known.sent ?? null,
})
