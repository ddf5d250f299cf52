/**
 * Handles the work that a site's leader asks of a host for its fleets: downloading images, making a recovery point, and
 * running checks.
 */
import type { Progress } from '../../../migration/swarm/progress.ts'
import { type DiskState, imagesOf } from '../../../protocols/disk-state.ts'
import type { VmId } from '../../../protocols/ids.ts'
import { FLEET_COUNT_MAX, FLEETS_MAX } from '../../../protocols/limits.ts'
import { refuse } from '../../../protocols/outcome.ts'
import { attempt, cancellable, poll, type Routine, suspend, waitFor } from '../../base/routine.ts'
import { tryChecks } from '../../drivers/guest-access/checks.ts'
import type { GuestVm } from '../../drivers/guest-port.ts'
import { systemLabelOf } from '../../state/disk-labels.ts'
import { memory } from '../../toolkit/feature.ts'
import { FollowedWork } from '../../toolkit/followed-work.ts'
import { type Life, withChecks } from '../../vm/boot-trial.ts'
import { nameOfCheck } from '../../vm/check-text.ts'
import { isSmallVm } from '../../vm/runtimes.ts'
import { specOf } from '../../vm/spec/stored-spec.ts'
import type { Context, Handlers } from './context.ts'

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

const worksOf = memory(({ bugs, ports: { clock } }: Context) => {
  const runner = bugs.runner('the work for a fleet')
  const terms = { waitMs: WAIT_MS, max: FLEETS_MAX * FLEET_COUNT_MAX }
  return {
    downloads: new FollowedWork<true>(clock, runner, { ...terms, freshMs: Infinity }),
    captures: new FollowedWork<DiskState>(clock, runner, { ...terms, freshMs: POINT_FRESH_MS }),
    /** The progress of the running downloads, by their keys. */
    progress: new Map<string, Progress>(),
  }
})

export const FLEET_HOST_WORK = {
  /** Downloads a fleet's images, and keeps them until the fleet asks for other images. */
  *'fleet.fetch'(context, { params: { holders, images, isNext, name } }) {
    const { pull, retention } = context
    const { downloads, progress } = worksOf(context)
    const subject = imagesOf(images).join()
    const key = `${name} ${isNext || downloads.subjectOf(`${name} true`) === subject}`
    const hasEnded = yield* downloads.follow(key, subject, function* (signal) {
      const use = retention.use(...imagesOf(images))
      signal.addEventListener('abort', () => use.release())
      try {
        yield* cancellable(signal, (done) => pull({ images, holders }, (now) => progress.set(key, now), done))
        return true
      } finally {
        progress.delete(key)
      }
    })
    const isDone = hasEnded === true && (yield* retention.remoteCopies.holdsAll(imagesOf(images)))
    // The next request repairs images that have lost chunks since their download.
    if (hasEnded && !isDone) downloads.forget(key)
    return { isDone }
  },

  'fleet.downloads': (context, { params: { name } }) =>
    [false, true].flatMap((isNext) => {
      const progress = worksOf(context).progress.get(`${name} ${isNext}`)
      if (progress === undefined) return []
      const { doneBytes, sources, totalBytes, wireBytes } = progress
      return { host: context.config.identity.peerName, doneBytes, totalBytes, wireBytes, sources }
    }),

  *'fleet.point'(context, { params: { name: vm } }) {
    const { ports, vms } = context
    const grant = vms.grantOf(vm)
    if (vms.machineOf(vm)?.paused === 'operator')
      refuse({ code: 'ILLEGAL_STATE', vm: grant?.name ?? vm, state: 'paused', wanted: 'updated' })
    const subject = JSON.stringify([grant?.epoch, grant?.spec, ports.drivers.disks.renewalOf(vm)])
    const disks = yield* worksOf(context).captures.follow(vm, subject, () => capture(context, vm))
    if (disks === undefined) return {}
    const life = yield* lookAt(context, { id: vm, name: grant?.name ?? vm })
    return { disks: [...disks], hasSign: life?.sign !== undefined }
  },

  /**
   * Runs the checks of a fleet's VM. In the answer, `why` is empty if the VM passes, and absent if the VM cannot be
   * judged yet.
   */
  *'fleet.check'(context, { params: { name: id, renewal, ...params } }) {
    const { points, ports, vms } = context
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
    const results = yield* suspend<string[]>((resume) => tryChecks(access, guest, checks, resume))
    const at = results.findIndex((why) => why !== '')
    const fault = at < 0 ? '' : `${nameOfCheck(checks[at] ?? '', at)}: ${results[at]}`
    const life = yield* lookAt(context, guest)
    if (life === undefined) return answer(fault || undefined)
    if (checks.length > 0) return { ...answer(fault), life: withChecks(life, fault === '') }
    // The agent of a container's small VM starts with the container's command.
    return { ...answer(isSmallVm(spec) && !life.sign ? 'its command has not started' : ''), life }
  },
} satisfies Handlers

/** Returns undefined if the guest does not run, or its hypervisor does not answer. */
function* lookAt({ ports }: Context, guest: GuestVm): Routine<Life | undefined> {
  const looked = yield* attempt(waitFor<Life>((done) => ports.guestAccess.guests.life(guest, done)))
  return looked.ok ? looked.value : undefined
}

function* capture({ points: { capturer } }: Context, vm: VmId): Routine<DiskState> {
  yield* poll(TURN_MS, () => !capturer.isCapturing(vm))
  const order = { cause: 'update', keepMs: POINT_KEEP_MS } as const
  const point = yield* capturer.capture(vm, order)
  return point.disks
}
