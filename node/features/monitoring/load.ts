/**
 * Handles `top`, which shows the current load of all VMs and hosts of the mesh. Each host is asked for the load of its
 * own VMs.
 */
import type { PeerId, VmId } from '../../../protocols/ids.ts'
import { STALE_MS } from '../../../protocols/limits.ts'
import { attempt, type Routine } from '../../base/routine.ts'
import { HOST, type Measure, MEASURES, type Values } from '../../rpc/history-tiers.ts'
import type { Answer } from '../../rpc/operations.ts'
import { PEER_QUESTIONS } from '../../rpc/peer-questions.ts'
import type { LoadView } from '../../rpc/views.ts'
import { askPeers } from '../../toolkit/ask-peers.ts'
import { sizeOf } from '../../vm/vm-marks.ts'
import { showPeers } from '../mesh/show.ts'
import { showVms } from '../vms/list.ts'
import type { Context, Handlers } from './context.ts'

/** The time for which the mesh's load is cached. Hosts measure only every 10 s. */
const SHARED_MS = 5_000

type Measured = Load['loads'][string]
/** The load of one host and its VMs, keyed by their ids. */
type Load = Answer<'load.read'>
export type Loads = ReadonlyMap<PeerId, Load>

export const LOAD = {
  *top(context) {
    return loadViews(context, yield* loadOfMesh(context))
  },
  /** Returns the load of this host and its VMs in the last 10 s to another peer. */
  'load.read': loadHere,
} satisfies Handlers

export const ownLoad = (context: Context): Loads =>
  new Map([[context.config.identity.peer, loadHere(context)]])

function loadHere({ loadHistory }: Context): Load {
  const latest = loadHistory.latest()
  return {
    ageMs: Math.round(latest?.ageMs ?? 0),
    loads: Object.fromEntries([...(latest?.values ?? [])].map(([id, values]) => [id, knownOf(values)])),
    counters: PEER_QUESTIONS['load.read'].answer.shape.counters.parse(
      Object.fromEntries(loadHistory.counters()),
    ),
  }
}

function knownOf(values: Values): Measured {
  return Object.fromEntries(
    MEASURES.flatMap((measure, at) => {
      const value = values[at] ?? Number.NaN
      // Shares are rounded to 4 decimals, and byte counts to whole numbers.
      return Number.isFinite(value)
        ? [[measure, value < 100 ? Math.round(value * 1e4) / 1e4 : Math.round(value)]]
        : []
    }),
  )
}

export function* loadOfMesh(context: Context): Routine<Loads> {
  const read = yield* attempt(
    context.shared.answer('load', SHARED_MS, () => askPeers(context, 'load.read', {})),
  )
  return read.ok ? read.value.answers : new Map()
}

/**
 * Returns the load of the hosts and then of the VMs, each sorted by CPU use, highest first. If a host has not answered,
 * its values come from gossip or are null.
 */
export function loadViews(context: Context, loads: Loads, listed = showVms(context)): LoadView[] {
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
  const byVm = new Map<VmId, Pick<LoadView, 'ageMs' | 'stale'> & { readonly known?: Measured }>(
    [...loads.values()].flatMap(({ ageMs, loads: each }) =>
      Object.entries(each).map(([id, known]) => [id, { known, ageMs, stale: ageMs > STALE_MS }] as const),
    ),
  )
  const vms = listed
    .filter(({ state }) => state !== 'stopped')
    .map((vm): LoadView => {
      const { host, id, name, site, state } = vm
      const { ageMs, known = {}, stale } = byVm.get(id) ?? { ageMs: vm.ageMs, stale: vm.stale }
      return { kind: 'vm', id, name, site, host, state, ...sizeOf(vm), ...shown(known), ageMs, stale }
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
