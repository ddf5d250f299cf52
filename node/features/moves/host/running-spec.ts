/**
 * Handles the two specs of a VM that was changed while its guest ran: the spec for its next start, and the spec of the
 * running machine, which a live move transfers.
 */
import { asRunning, changedKeys } from '../../../vm/changed-spec.ts'
import { specOf, writeSpec } from '../../../vm/stored-spec.ts'
import { type BridgeMap, withBridges } from './bridge-map.ts'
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
  return hasGrownAlike && changedKeys(present, running).atNextStart.length === 0
    ? undefined
    : writeSpec(running)
}

/** Returns why a VM cannot move live to any host. Both specs are checked, because the guest may restart during its move. */
export const whyNeverLive = (spec: string, started = spec): string | undefined =>
  limitOf(specOf({ spec: started }), 'live move') ?? limitOf(specOf({ spec }), 'live move')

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
