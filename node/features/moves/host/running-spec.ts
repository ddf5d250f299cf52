/** A VM whose spec was changed while its guest ran has two: that of its next start, and that of the machine which a live move takes. */
import { asRunning, changedKeys } from '../../../vm/changed-spec.ts'
import { specOf, writeSpec } from '../../../vm/stored-spec.ts'
import { type BridgeMap, withBridges } from './bridge-map.ts'
import { limitOf } from '../../../vm/runtime-limits.ts'

/**
 * @param spec Of the next start, with the destination's bridges.
 * @param started With which the guest was started, if one runs.
 * @returns That of the machine, with the destination's bridges; undefined when no change waits.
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

/** Why no host can take it while it runs. Both specs count, because the guest may restart during its move. */
export const whyNeverLive = (spec: string, started = spec): string | undefined =>
  limitOf(specOf({ spec: started }), 'live move') ?? limitOf(specOf({ spec }), 'live move')

/** The spec by which the destination finds room: enough for the machine that runs, and for the next one. */
export function roomiest(spec: string, running: string | undefined): string {
  if (running === undefined) return spec
  const [next, now] = [specOf({ spec }), specOf({ spec: running })]
  return writeSpec({
    ...next,
    cpus: Math.max(next.cpus, now.cpus),
    memoryMiB: Math.max(next.memoryMiB, now.memoryMiB),
  })
}
