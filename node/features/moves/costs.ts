/**
 * Estimates the bytes that moves inside this site would send, without capturing any disk. It also finds the guests that
 * a move would restart.
 */
import { hasMemory } from '../../../migration/move/mode.ts'
import { imagesOf } from '../../../protocols/disk-state.ts'
import type { PeerId } from '../../../protocols/ids.ts'
import { attempt, parallel, type Routine } from '../../base/routine.ts'
import { ask } from '../../toolkit/ask.ts'
import { whyCold } from './host/live-checks.ts'
import type { SnapshotVm } from '../../placement/planner/snapshot.ts'
import type { Answer } from '../../rpc/operations.ts'
import { specOf } from '../../vm/spec/stored-spec.ts'
import { reachedHosts } from '../placement/load.ts'
import { whyNeverLive } from './host/running-spec.ts'
import type { Context, Handlers } from './context.ts'

/** The timeout for a host's answer. Without an answer, the cost of moving that host's VMs is taken to be their memory. */
const ANSWER_MS = 1_000
const HOSTS_AT_ONCE = 16
/**
 * The share of a guest's written bytes that a replica, or the disks that the VM has left on an earlier host, are
 * assumed to lack.
 */
const CHANGED_SHARE = 0.25

type Held = Answer<'balance.costs'>
export type Costs = {
  /** Returns why a move would restart the guest. The reason is empty if the guest would keep running, or is off. */
  readonly whyCold: (vm: string) => string
  readonly priced: (vm: SnapshotVm) => SnapshotVm
}

export const MOVE_COSTS = {
  *'balance.costs'({ agreement, config, loadHistory, points, ports, retention, vms }) {
    const placed = Object.values(agreement.site.state.vms)
    const guests = placed
      .filter(({ host }) => host === config.identity.peer)
      .map((record) => {
        const vm = record.id
        const { arch, cpuModel, memoryMiB } = specOf(record)
        const { diskWrittenBytes: writtenBytes = 0, memoryBytes = Infinity } =
          loadHistory.counters().get(vm) ?? {}
        if (!hasMemory(vms.moving.stateOf(vm))) return { vm, writtenBytes, memoryBytes: 0, whyCold: '' }
        const { transfer } = ports.drivers.of(vm)
        const engine = transfer?.engine(vm)
        // The estimate assumes a destination that is like this host. The move itself asks its real destination.
        const why =
          whyNeverLive(record.spec, vms.startedSpec(vm), engine) ??
          (engine
            ? whyCold(engine, transfer?.platform(arch), cpuModel)
            : 'its host cannot send a running guest')
        return { vm, writtenBytes, memoryBytes: Math.min(memoryBytes, memoryMiB * 1024 ** 2), whyCold: why }
      })
    const kept = new Set([...points.holdings.vms(), ...ports.drivers.disks.keptCopies().map(({ vm }) => vm)])
    const copies = placed.flatMap(({ id }) => (kept.has(id) ? id : []))
    const used = [...new Set(placed.flatMap(({ disks }) => imagesOf(disks)))]
    const held = yield* retention.held.list(used)
    const here = used.flatMap((image) => held.get(image) ?? [])
    return { guests, copies, images: Object.fromEntries(here.map(({ bytes, image }) => [image, bytes])) }
  },
} satisfies Handlers

export function* readCosts(context: Context): Routine<Costs> {
  const guests = new Map<string, Held['guests'][number]>()
  const hosts: { id: PeerId; copies: Set<string>; images: Map<string, number> }[] = []
  function* read(id: PeerId): Routine {
    const outcome = yield* attempt(ask(context, id, 'balance.costs', {}, { timeoutMs: ANSWER_MS }))
    const held = outcome.ok ? outcome.value : { guests: [], copies: [], images: {} }
    for (const guest of held.guests) guests.set(guest.vm, guest)
    hosts.push({ id, copies: new Set(held.copies), images: new Map(Object.entries(held.images)) })
  }
  yield* parallel(reachedHosts(context), read, HOSTS_AT_ONCE)
  const priced = (vm: SnapshotVm): SnapshotVm => {
    const guest = guests.get(vm.id)
    const record = context.agreement.site.state.vms[vm.id]
    if (guest === undefined || record === undefined) return vm
    const used = imagesOf(record.disks)
    const held = hosts.map(({ images }) => used.reduce((sum, image) => sum + (images.get(image) ?? 0), 0))
    const base = Math.max(...held)
    const written = Math.min(guest.writtenBytes, vm.size.diskBytes)
    const bytes = hosts.map(({ copies, id }, at) => {
      if (id === vm.standby?.host) return guest.memoryBytes
      return (
        guest.memoryBytes + (copies.has(vm.id) ? CHANGED_SHARE * written : written + base - (held[at] ?? 0))
      )
    })
    // The map lists only the hosts whose cost differs from `moveBytes`, so it stays empty if all hosts have the images.
    const moveBytes = Math.max(guest.memoryBytes + written, ...bytes)
    const moveBytesTo = new Map<string, number>()
    for (const [at, { id }] of hosts.entries())
      if (bytes[at] !== moveBytes) moveBytesTo.set(id, bytes[at] ?? 0)
    return { ...vm, moveBytes, moveBytesTo }
  }
  return { priced, whyCold: (vm) => guests.get(vm)?.whyCold ?? '' }
}
