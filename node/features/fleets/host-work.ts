/** What a host does for the fleets of its site when the leader asks: it downloads images, makes a recovery point, and tries checks. */
import { type DiskState, imagesOf } from '../../../protocols/disk-state.ts'
import { FLEET_COUNT_MAX, FLEETS_MAX } from '../../../protocols/limits.ts'
import { type Done, failed, ok, type Outcome } from '../../../protocols/outcome.ts'
import { until } from '../../base/tasks.ts'
import { nameOfCheck } from '../../vm/check-text.ts'
import { specOf } from '../../vm/stored-spec.ts'
import type { Context, HandlersCb } from '../../toolkit/context.ts'
import { tryAgent, tryChecks } from '../../drivers/guest-access/checks.ts'
import { isSmallVm } from '../../vm/runtimes.ts'

type Work = { readonly subject: string; outcome?: Outcome<DiskState>; endedMs?: number; end?: () => void }

/** A question waits so long for the end of its work. */
const WAIT_MS = 2_000
/** Of the point before a shutdown. It is needed only if the snapshot after it fails. */
const POINT_KEEP_MS = 7 * 86_400_000
/** A point that no leader has asked for by then is too old for an update. */
const POINT_FRESH_MS = 60_000
/** An update waits so long for another recovery point of its VM, before that counts as a failed attempt. */
const TURN_MS = 60_000

const works = new WeakMap<Context, Map<string, Work>>()

export const FLEET_HOST_WORK = {
  /** The images stay until the fleet asks for others. */
  'fleet.fetch'(context, { params: { holders, images, isNext, name }, done }) {
    const subject = imagesOf(images).join()
    const isBegun = works.get(context)?.get(`${name} true`)?.subject === subject
    const start = (ended: Done<DiskState>): (() => void) => {
      const uses = imagesOf(images).map((image) => context.retention.use(image))
      const pull = context.pull(
        { images, holders },
        () => {},
        (outcome) => ended(outcome.ok ? ok(images) : outcome),
      )
      return () => {
        pull.cancel()
        for (const use of uses) use.release()
      }
    }
    follow(context, { key: `${name} ${isNext || isBegun}`, subject, freshMs: Infinity }, start, (outcome) =>
      done(outcome.ok ? ok({ isDone: outcome.value !== undefined }) : outcome),
    )
  },

  'fleet.point'(context, { params: { name: vm }, done }) {
    const { points, vms } = context
    const grant = vms.grantOf(vm)
    if (vms.machineOf(vm)?.paused === 'operator')
      return done(
        failed({ code: 'ILLEGAL_STATE', vm: grant?.name ?? vm, state: 'paused', wanted: 'updated' }),
      )
    const subject = JSON.stringify([grant?.epoch, grant?.spec, context.ports.drivers.disks.renewalOf(vm)])
    const isFree = (): boolean => !points.capturer.isCapturing(vm)
    const start = (ended: Done<DiskState>): undefined => {
      until(context.ports.clock, TURN_MS, isFree, () =>
        points.capturer.capture(vm, { cause: 'update', keepMs: POINT_KEEP_MS }, (made) =>
          ended(made.ok ? ok(made.value.disks) : made),
        ),
      )
    }
    follow(context, { key: vm, subject, freshMs: POINT_FRESH_MS }, start, (outcome) =>
      done(outcome.ok ? ok({ ...(outcome.value && { disks: [...outcome.value] }) }) : outcome),
    )
  },

  'fleet.check'({ points, ports, vms }, { params: { name: id, renewal, ...params }, done }) {
    const [grant, view, machine] = [vms.grantOf(id), vms.view(id), vms.machineOf(id)]
    if (grant === undefined || view === undefined) return done(ok({}))
    const saved = points.holdings.of(id).find(({ point }) => point.id === renewal)?.point.disks
    const isRenewed = renewal === undefined || ports.drivers.disks.renewalOf(id) === renewal
    const unfetched = vms.unfetchedRenewal(id)
    const facts = {
      ...(unfetched && { unfetched }),
      ...(saved && { saved }),
      ...(renewal && isRenewed && { renewed: renewal }),
    }
    const answer = (why?: string): void =>
      done(ok({ ...facts, ...(why !== undefined && { why: why.slice(0, 300) }) }))
    if (view.state === 'failed') return answer(view.why || 'it does not start')
    if (!isRenewed && unfetched === renewal) return answer('its host cannot download its system disks')
    if (!isRenewed || machine?.paused === 'operator') return answer()
    if (view.state === 'paused') return answer(view.why || 'it is paused')
    if (view.state !== 'running')
      return answer(grant.wanted === 'stopped' ? 'its guest has shut itself down' : undefined)
    const spec = specOf({ spec: vms.startedSpec(id) ?? grant.spec })
    const checks = [...new Set([...params.checks, ...(specOf(grant).health?.checks ?? [])])]
    const [access, guest] = [
      { clock: ports.clock, guests: ports.guestAccess.guests },
      { id, name: grant.name, spec },
    ]
    // Its agent starts with the container's command. Else the time to bake could pass during the boot.
    if (checks.length === 0 && isSmallVm(spec))
      return tryAgent(access, guest, (answers) => answer(answers ? '' : 'its command has not started'))
    tryChecks(access, guest, checks, (results) => {
      const at = results.findIndex((why) => why !== '')
      answer(at < 0 ? '' : `${nameOfCheck(checks[at] ?? '', at)}: ${results[at]}`)
    })
  },
} satisfies HandlersCb

/** Starts the work unless it is in progress or done. `done` with nothing while it goes on. */
function follow(
  context: Context,
  { freshMs, key, subject }: { key: string; subject: string; freshMs: number },
  start: (ended: Done<DiskState>) => (() => void) | undefined,
  done: Done<DiskState | undefined>,
): void {
  const { clock } = context.ports
  const all = works.get(context) ?? new Map<string, Work>()
  works.set(context, all)
  const forget = (each = ''): void => {
    all.get(each)?.end?.()
    all.delete(each)
  }
  const known = all.get(key)
  const isSame = known?.subject === subject && clock.nowMs() - (known.endedMs ?? Infinity) < freshMs
  const work: Work = isSame ? known : { subject }
  if (!isSame) {
    forget(key)
    if (all.size >= FLEETS_MAX * FLEET_COUNT_MAX) forget(all.keys().next().value)
    all.set(key, work)
    work.end =
      start(context.bugs.ensure((outcome) => Object.assign(work, { outcome, endedMs: clock.nowMs() }))) ??
      (() => {})
  }
  until(
    clock,
    WAIT_MS,
    () => work.outcome,
    (outcome) => {
      if (outcome?.ok === false && all.get(key) === work) forget(key)
      done(outcome ?? ok(undefined))
    },
  )
}
