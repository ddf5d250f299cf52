/**
 * Recreates a VM that is gone, from a backup that restore.ts has read. The new VM is a twin of the original, which
 * means that it has the same machine identity (node/vm/twins.ts).
 */
import { refuseIf } from '../../../protocols/outcome.ts'
import { type Point, wasOff } from '../../../protocols/points.ts'
import type { Routine } from '../../base/routine.ts'
import { macOf } from '../../vm/mac.ts'
import { networkConfig } from '../../drivers/network/network-config.ts'
import type { Params } from '../../rpc/operations.ts'
import { siteNamed } from '../../state/mesh.ts'
import { whyNoReplicas } from '../../state/replica-targets.ts'
import { askSite, type Site } from '../../toolkit/ask-site.ts'
import { awaitJob } from '../../toolkit/jobs/remote-job.ts'
import { type Job, type JobResult, startJob } from '../../toolkit/jobs/runner.ts'
import { findPeer } from '../../toolkit/lookup.ts'
import { claimMachine } from '../../toolkit/machine-claims.ts'
import { withBridges } from '../../vm/spec/bridge-map.ts'
import { revivedSpec } from '../../vm/spec/revived-spec.ts'
import { specOf } from '../../vm/spec/stored-spec.ts'
import { createFrom, whyNotNamed } from '../points/copy.ts'
import { whyUnsupported, describePoint, pullPoint } from '../points/point-jobs.ts'
import { fitted } from './fitting.ts'
import type { Context, Handlers } from './context.ts'

/**
 * Recreates a VM from a recovery point at `site`. For another site, a peer of that site downloads the point from this
 * peer and creates the VM.
 */
export function* reviveAt(
  context: Context,
  job: Job,
  saved: Point,
  site: Site,
  { bridges, setup, start = !wasOff(saved) }: Params<'backup.restore'>,
): Routine<JobResult> {
  const { identity } = context.config
  const point = { ...saved, spec: withBridges(saved, bridges) }
  if (site.id === identity.site) return yield* reviveHere(context, job, point, start, setup)
  job.phase('starting')
  const order = { holder: identity.peer, point, start }
  const check = `godwit vm show ${site.name}/${point.name}`
  const started = yield* askSite(context, site, 'backup.revive', order, { check })
  return yield* awaitJob(context, job, started.peer, started.job)
}

export const BACKUP_REVIVAL = {
  *'backup.revive'(context, { params: { holder, point, start } }) {
    const { name } = point
    refuseIf(whyUnsupported(point, 'backup') ?? whyNotNamed(context, name))
    const started = yield* startJob(context, { kind: 'backup-restore', subject: name }, function* (job) {
      yield* pullPoint(context, job, point, [holder])
      return yield* reviveHere(context, job, point, start)
    })
    return { ...started, peer: context.config.identity.peer }
  },
} satisfies Handlers

function* reviveHere(
  context: Context,
  job: Job,
  point: Point,
  start: boolean,
  setup?: Params<'backup.restore'>['setup'],
): Routine<JobResult> {
  // Checks that the VM does not already run, because another command may have brought it back meanwhile.
  yield* claimMachine(context, job, { id: point.vm, name: point.name, getsNewId: true })
  const revived = specHere(context, point)
  const fit = setup && (yield* fitted(context, point, revived.spec))
  const { spec } = fit ?? revived
  const dropped = [...revived.dropped, ...(fit?.dropped ?? [])]
  const placing = { addresses: setup?.addresses, isParked: fit?.isParked }
  const twin = { as: point.name, isolated: false, isTwin: true, start, ...placing }
  const { barred, id, on, renamed } = yield* createFrom(context, job, point, twin, spec)
  return {
    ...describePoint(point),
    id,
    vmSite: context.config.identity.siteName,
    on,
    ...(!start && { state: 'stopped' }),
    ...(renamed && { renamed }),
    ...(barred && { barred }),
    ...(fit?.misfit && { misfit: fit.misfit }),
    ...(dropped.length > 0 && { without: dropped.join(', ') }),
  }
}

/** Returns the VM spec in a recovery point, without its references to VMs, sites and peers that do not exist here. */
export function specHere(context: Context, point: Point): ReturnType<typeof revivedSpec> {
  const before = specOf(point)
  return revivedSpec(point.vm, before, {
    macOf: (index) => macOf(point.vm, index),
    hadSeed: before.cloudInit !== undefined || networkConfig(point.vm, before) !== undefined,
    hasVm: (name) => Object.values(context.agreement.site.state.vms).some((vm) => vm.name === name),
    hasSite: (name) => siteNamed(context.agreement.mesh.state, name) !== undefined,
    hasHolder: (name) =>
      whyNoReplicas(context.agreement.mesh.state, context.config.identity, { replicas: [name] }) ===
      undefined,
    hasPeer: (name) => findPeer(context, name).ok,
  })
}
