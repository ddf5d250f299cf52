/**
 * Handles the two specs of a VM that was changed while its guest ran: the spec for its next start, and the spec of the
 * running machine, which a live move transfers.
 */
import type { Engine } from '../../../../protocols/move/messages.ts'
import type { VmSpec } from '../../../vm/spec/spec.ts'
import { asRunning, changedKeys } from '../../../vm/spec/changed-spec.ts'
import { specOf, writeSpec } from '../../../vm/spec/stored-spec.ts'
import { type BridgeMap, withBridges } from '../../../vm/spec/bridge-map.ts'
import { limitOf } from '../../../vm/runtime-limits.ts'

/**
 * Returns the spec of the running machine with the destination's bridges, or `undefined` if no change is pending.
 * @param spec The spec for the next start, with the destination's bridges.
 * @param started The spec with which the guest was started, if it runs.
 */
export function runningSpec(
  spec: string,
  started: string | undefined,
  bridges: BridgeMap | undefined,
): string | undefined {
  if (started === undefined || started === spec) return undefined
  const present = specOf({ spec })
  const running = asRunning(present, specOf({ spec: withBridges({ spec: started }, bridges) }))
  const hasGrownAlike =
    String(present.pluggedMiB) === String(running.pluggedMiB) && present.pluggedCpus === running.pluggedCpus
  const hasSameRom = present.bootedFrom === running.bootedFrom
  return hasGrownAlike && hasSameRom && changedKeys(present, running).atNextStart.length === 0
    ? undefined
    : writeSpec(running)
}

/**
 * Returns why a VM cannot move live to any host. Both specs are checked, because the guest may restart during its move.
 * @param started The spec with which the guest was started, if it runs.
 */
export function whyNeverLive(
  spec: string,
  started: string | undefined,
  engine: Engine | undefined,
): string | undefined {
  const running = specOf({ spec: started ?? spec })
  return (
    limitOf(running, 'live move') ??
    limitOf(specOf({ spec }), 'live move') ??
    (started === undefined ? undefined : whyNotEmulated(running, engine))
  )
}

/**
 * QEMU's emulator tracks writes during a migration correctly only in the first block of the guest's memory, because it
 * leaves out a block's offset when it resets its TLB (`cpu_physical_memory_sync_dirty_bitmap` in QEMU 10). With
 * hot-plugged modules it misses writes, or aborts and ends the guest. A guest that boots gets one block.
 */
const whyNotEmulated = ({ pluggedMiB }: VmSpec, engine: Engine | undefined): string | undefined =>
  pluggedMiB !== undefined && engine?.driver === 'tcg'
    ? 'without KVM, a guest that has got more memory while it ran must be restarted before it can move live'
    : undefined

/**
 * Returns the spec for which the destination reserves capacity. It has enough CPUs and memory for both the running
 * machine and the next start.
 */
export function roomiest(spec: string, running: string | undefined): string {
  if (running === undefined) return spec
  const next = specOf({ spec })
  const now = specOf({ spec: running })
  return writeSpec({
    ...next,
    cpus: Math.max(next.cpus, now.cpus),
    memoryMiB: Math.max(next.memoryMiB, now.memoryMiB),
  })
}
