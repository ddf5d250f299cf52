/**
 * Handles the work that a site's leader asks of a host for its fleets: downloading images, making a recovery point, and
 * running checks.
 */
import type { Progress } from '../../../migration/swarm/progress.ts'
import { type DiskState, imagesOf } from '../../../protocols/disk-state.ts'
import type { VmId } from '../../../protocols/ids.ts'
import { FLEET_COUNT_MAX, FLEETS_MAX } from '../../../protocols/limits.ts'
import { must, refuse } from '../../../protocols/outcome.ts'
import { type Branch, poll, type Routine, spawn, suspend, waitFor } from '../../base/routine.ts'
import { tryAgent, tryChecks } from '../../drivers/guest-access/checks.ts'
import { systemLabelOf } from '../../state/disk-labels.ts'
import { memory } from '../../toolkit/feature.ts'
import { nameOfCheck } from '../../vm/check-text.ts'
import { isSmallVm } from '../../vm/runtimes.ts'
import { specOf } from '../../vm/stored-spec.ts'
import type { Context, Handlers } from './context.ts'

/**
 * A download of images or a capture of a VM's disks. It outlasts the request that starts it, and the site's leader asks
 * again until it has ended.
 */
type Work = {
  readonly subject: string
  branch?: Branch<DiskState>
  endedMs?: number
  download?: { cancel(): void }
  progress?: Progress
  use?: { release(): void }
}

/** A request from the site's leader waits this long for its download or disk capture to end. */
const WAIT_MS = 2_000
/** The recovery point before a shutdown is kept this long. It is needed only if the snapshot after it fails. */
const POINT_KEEP_MS = 7 * 86_400_000
/**
 * The age at which a recovery point is too old for a fleet's update, if no leader of the site has picked up the result
 * by then.
 */
const POINT_FRESH_MS = 60_000
/** An update waits this long for another recovery point of its VM, before that counts as a failed attempt. */
const TURN_MS = 60_000

const worksOf = memory(() => new Map<string, Work>())

export const FLEET_HOST_WORK = {
  /** Downloads a fleet's images, and keeps them until the fleet asks for other images. */
  *'fleet.fetch'(context, { params: { holders, images, isNext, name } }) {
    const subject = imagesOf(images).join()
    const isBegun = worksOf(context).get(`${name} true`)?.subject === subject
    const key = `${name} ${isNext || isBegun}`
    const fetched = yield* follow(context, { key, subject, freshMs: Infinity }, function* (work) {
      work.use = context.retention.use(...imagesOf(images))
      yield* waitFor(
        (done) =>
          (work.download = context.pull({ images, holders }, (progress) => (work.progress = progress), done)),
      )
      return images
    })
    return { isDone: fetched !== undefined }
  },

  'fleet.downloads': (context, { params: { name } }) =>
    [false, true].flatMap((isNext) => {
      const { endedMs, progress } = worksOf(context).get(`${name} ${isNext}`) ?? {}
      if (progress === undefined || endedMs !== undefined) return []
      const { doneBytes, sources, totalBytes, wireBytes } = progress
      return { host: context.config.identity.peerName, doneBytes, totalBytes, wireBytes, sources }
    }),

  *'fleet.point'(context, { params: { name: vm } }) {
    const { ports, vms } = context
    const grant = vms.grantOf(vm)
    if (vms.machineOf(vm)?.paused === 'operator')
      refuse({ code: 'ILLEGAL_STATE', vm: grant?.name ?? vm, state: 'paused', wanted: 'updated' })
    const subject = JSON.stringify([grant?.epoch, grant?.spec, ports.drivers.disks.renewalOf(vm)])
    const terms = { key: vm, subject, freshMs: POINT_FRESH_MS }
    const disks = yield* follow(context, terms, () => capture(context, vm))
    return { ...(disks && { disks: [...disks] }) }
  },

  /**
   * Runs the checks of a fleet's VM. In the answer, `why` is empty if the VM passes, and absent if the VM cannot be
   * judged yet.
   */
  *'fleet.check'({ points, ports, vms }, { params: { name: id, renewal, ...params } }) {
    const grant = vms.grantOf(id)
    const view = vms.view(id)
    if (grant === undefined || view === undefined) return {}
    const saved = points.holdings.of(id).find(({ point }) => point.id === renewal)?.point.disks
    const isRenewed = renewal === undefined || ports.drivers.disks.renewalOf(id) === renewal
    const unfetched = vms.unfetchedRenewal(id)
    const label = systemLabelOf(ports.drivers.disks, id)
    const answer = (why?: string) => ({
      ...(label && { label }),
      ...(unfetched && { unfetched }),
      ...(saved && { saved }),
      ...(renewal && isRenewed && { renewed: renewal }),
      ...(why !== undefined && { why: why.slice(0, 300) }),
    })
    if (view.state === 'failed') return answer(view.why || 'it does not start')
    if (!isRenewed && unfetched === renewal) return answer('its host cannot download its system disks')
    if (!isRenewed || vms.machineOf(id)?.paused === 'operator') return answer()
    if (view.state === 'paused') return answer(view.why || 'it is paused')
    if (view.state !== 'running')
      return answer(grant.wanted === 'stopped' ? 'its guest has shut itself down' : undefined)
    const spec = specOf({ spec: vms.startedSpec(id) ?? grant.spec })
    const checks = [...new Set([...params.checks, ...(specOf(grant).health?.checks ?? [])])]
    const access = { clock: ports.clock, guests: ports.guestAccess.guests }
    const guest = { id, name: grant.name, spec }
    // A container without checks passes once its agent answers, since the agent starts with the container's command.
    // Otherwise the update's observation period (bake time) could elapse during the boot.
    if (checks.length === 0 && isSmallVm(spec)) {
      const hasStarted = yield* suspend<boolean>((resume) => tryAgent(access, guest, resume))
      return answer(hasStarted ? '' : 'its command has not started')
    }
    const results = yield* suspend<string[]>((resume) => tryChecks(access, guest, checks, resume))
    const at = results.findIndex((why) => why !== '')
    return answer(at < 0 ? '' : `${nameOfCheck(checks[at] ?? '', at)}: ${results[at]}`)
  },
} satisfies Handlers

function* capture({ points: { capturer } }: Context, vm: VmId): Routine<DiskState> {
  yield* poll(TURN_MS, () => !capturer.isCapturing(vm))
  const order = { cause: 'update', keepMs: POINT_KEEP_MS } as const
  const point = yield* capturer.capture(vm, order)
  return point.disks
}

/** Starts a download or disk capture unless it is in progress or done. Returns undefined while it is in progress. */
function* follow(
  context: Context,
  { freshMs, key, subject }: { key: string; subject: string; freshMs: number },
  perform: (work: Work) => Routine<DiskState>,
): Routine<DiskState | undefined> {
  const { clock } = context.ports
  const works = worksOf(context)
  const known = works.get(key)
  const isSame = known?.subject === subject && clock.nowMs() - (known.endedMs ?? Infinity) < freshMs
  const work: Work = isSame ? known : { subject }
  function* run(): Routine<DiskState> {
    try {
      return yield* perform(work)
    } finally {
      work.endedMs = clock.nowMs()
    }
  }
  if (!isSame) {
    forget(works, key)
    if (works.size >= FLEETS_MAX * FLEET_COUNT_MAX) forget(works, works.keys().next().value)
    works.set(key, work)
    work.branch = yield* spawn(run())
  }
  const outcome = yield* poll(WAIT_MS, () => work.branch?.outcome)
  if (outcome?.ok === false && works.get(key) === work) forget(works, key)
  return outcome && must(outcome)
}

function forget(works: Map<string, Work>, key = ''): void {
  const { download, use } = works.get(key) ?? {}
  download?.cancel()
  use?.release()
  works.delete(key)
}
