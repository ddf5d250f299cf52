/** Sites for the planner's tests. Memory is in GiB here. */
import type { Snapshot, SnapshotHost, SnapshotVm } from '../../../node/placement/planner/snapshot.ts'

export const STEP_MS = 5 * 60_000

export const host = (name: string, gib = 16, more: Partial<SnapshotHost> = {}): SnapshotHost => ({
  id: name,
  name,
  state: 'awake',
  capacity: { cpus: 4, memoryMiB: gib * 1024, diskBytes: 100 },
  ...more,
})

export const vm = (
  name: string,
  on: string | undefined,
  gib = 2,
  more: Partial<SnapshotVm> = {},
): SnapshotVm => ({
  id: name,
  name,
  size: { cpus: 1, memoryMiB: gib * 1024, diskBytes: 1 },
  ...(on !== undefined && { host: on }),
  ...more,
})

/** A day, by the number of steps before now. */
export const day = (valueOf: (ago: number) => number): Float32Array =>
  Float32Array.from({ length: 288 }, (_, at) => valueOf(287 - at))

/** Uneven, with rules, overloaded hosts and one that drains. */
export function largeSite(hosts: number, vms: number): Snapshot {
  const capacity = { cpus: 12, memoryMiB: 160 * 1024, diskBytes: 100 }
  return {
    stepMs: STEP_MS,
    hosts: Array.from({ length: hosts }, (_, at) =>
      host(`h${at}`, 0, { capacity, maySleep: true, state: at === 0 ? 'draining' : 'awake' }),
    ),
    vms: Array.from({ length: vms }, (_, at) =>
      vm(`v${at}`, `h${at % (at % 3 === 0 ? Math.ceil(hosts / 2) : hosts)}`, 1 + (at % 7), {
        load: {
          cpu: day((ago) => (at % hosts < 9 ? 1 : ((at + ago) % 5) / 20)),
          memory: day(() => 500),
          disk: day(() => 1e5),
        },
        ...(at % 5 === 0 && { ties: [{ kind: 'apart', group: `g${at % 400}`, by: 'host' }] }),
        ...(at % 50 === 0 && { scores: new Map([[`h${at % 31}`, 50]]) }),
      }),
    ),
  }
}
