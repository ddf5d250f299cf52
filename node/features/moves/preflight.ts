/**
 * Asks the destination of a move whether the VM can run there, before anything changes:
 *
 *   source host ─▶ leader of the destination's site: name, epoch, room, bridges, firmware, CPU ─▶ the host
 *               ─▶ that host: the same by what it has now, and the ports that it forwards
 *
 * Where a change waits for the guest's next start, the host is asked a second time, for the machine that runs. If it cannot make that
 * one, the guest has to be off.
 *
 * The site chooses by what hosts publish. If the operator has named no host, and the chosen one refuses the VM or cannot take its
 * running guest, the site's other hosts are asked in turn.
 *
 * A peer of an earlier version does not know the questions. The move then finds out when it reserves room. Such a peer
 * would take a VM with a key that it does not know, and never start it, so that move is refused here.
 */
import { featureName } from '../../../protocols/features.ts'
import type { PeerId } from '../../../protocols/ids.ts'
import { type Done, failed, ok, type Outcome } from '../../../protocols/outcome.ts'
import { spelled } from '../../../protocols/phrases.ts'
import type { Context } from '../../toolkit/context.ts'
import { SITE_UNREACHABLE } from './plans/move-steps.ts'
import type { SiteVm } from '../../state/site.ts'
import { askedEngine, withCpuCompared } from './cpu-comparison.ts'
import { roomiest } from './host/running-spec.ts'
import type { Answer } from '../../rpc/operations.ts'
import { levelOfSpec } from '../../vm/spec-levels.ts'
import { specOf } from '../../vm/stored-spec.ts'
import { connectedOf } from '../../toolkit/lookup.ts'
import { followersOf } from './group-moves.ts'
import type { ChoiceView } from '../../rpc/choice-view.ts'
import { withDiskSize } from '../../state/quotas.ts'
import { whyNotTakenAlong } from '../../state/volumes.ts'

/** With the host's answer, once there is one. */
export type Target = Partial<Answer<'move.check-host'>> & {
  readonly site: string
  readonly host: PeerId | undefined
  /** Of `--to auto` across sites. */
  readonly choice?: ChoiceView
}

/** `running`: the spec of the machine that is to move with its memory, if it is not `spec`. `along`: as for `followersOf`. */
type Moving = SiteVm & {
  readonly running: string | undefined
  readonly along?: readonly string[] | undefined
}

/** Each takes two round trips, and an operator waits. */
const HOSTS_TRIED_MAX = 8

/**
 * `done` with the host that was chosen; undefined if the site chooses one when room is reserved.
 *
 * @param isLiveWanted Whether the guest is to keep its memory.
 */
export function preflight(
  context: Context,
  vm: Moving,
  to: Target,
  isLiveWanted: boolean,
  done: Done<Target>,
): void {
  const isGood = (outcome: Outcome<Target>): boolean => outcome.ok && !(isLiveWanted && outcome.value.whyCold)
  checkHost(context, vm, to, (first, chosen) => {
    if (to.host !== undefined || chosen === undefined || isGood(first)) return done(first)
    const others = connectedOf(context, to.site)
      .filter((host) => host !== chosen)
      .slice(0, HOSTS_TRIED_MAX)
    const next = (best: Outcome<Target>): void => {
      const host = others.shift()
      if (host === undefined) return done(best)
      checkHost(context, vm, { ...to, host }, (other) => {
        if (isGood(other)) done(other)
        else next(best.ok || !other.ok ? best : other)
      })
    }
    next(first)
  })
}

/** `answer` gets the host too that the site has chosen, also when that host refuses. */
function checkHost(
  context: Context,
  vm: Moving,
  to: Target,
  answer: (outcome: Outcome<Target>, chosen?: PeerId) => void,
): void {
  const { rpc, config } = context
  const { id, name, spec, running, epoch, disks, host: from } = vm
  const there = connectedOf(context, to.site)
  const isOwnSite = to.site === config.identity.site
  const open = isOwnSite ? undefined : whyNotTakenAlong(context.agreement.site.state, vm)
  if (open !== undefined) return answer(failed(open))
  const peer = isOwnSite ? config.identity.peer : (there.find((each) => each === to.host) ?? there[0])
  if (peer === undefined) {
    return answer(failed({ code: 'MOVE_REFUSED', vm: name, why: SITE_UNREACHABLE, next: 'godwit peer list' }))
  }
  const bytes = disks.reduce((sum, disk) => sum + disk.bytes, 0)
  const question = {
    vm: id,
    name,
    spec: roomiest(spec, running),
    host: to.host ?? null,
    epoch,
    bytes,
    from,
    ...(!isOwnSite && withDiskSize(context.agreement.mesh.state, vm)),
  }
  const ask = (answered: Done<Answer<'move.check'>>): void =>
    followersOf(context, vm, to.site, vm.along ?? [], (found) => {
      if (!found.ok) return answered(found)
      rpc.call(
        peer,
        'move.check',
        { ...question, ...(found.value.length > 0 && { followers: found.value }) },
        answered,
      )
    })
  ask((chosen) => {
    if (!chosen.ok) return answer(isUnknown(chosen) ? unasked(context, vm, to, peer) : chosen)
    const { host } = chosen.value
    const target = { ...to, host }
    const done: Done<Target> = (outcome) => answer(outcome, host)
    // The move itself asks a host that this one is not connected to.
    if (host !== config.identity.peer && !there.includes(host)) return done(ok(target))
    const engine = askedEngine(context, id)
    const asked = engine === undefined ? { vm: id, spec } : { vm: id, spec, engine }
    rpc.call(host, 'move.check-host', asked, (checked) => {
      if (!checked.ok) return done(isUnknown(checked) ? unasked(context, vm, target, host) : checked)
      const compared = withCpuCompared(context, vm, { ...target, ...checked.value })
      if (!compared.ok) return done(compared)
      const answered = compared.value
      if (running === undefined || answered.whyCold !== '') return done(ok(answered))
      rpc.call(host, 'move.check-host', { vm: id, spec: running }, (asItRuns) => {
        if (asItRuns.ok) return done(ok(answered))
        const { failure } = asItRuns
        if (failure.code !== 'MOVE_REFUSED') return done(asItRuns)
        const whyCold = `for the hardware that it has until its next start, ${spelled(failure.why)}`
        done(ok({ ...answered, whyCold }))
      })
    })
  })
}

function unasked({ agreement }: Context, vm: Moving, to: Target, older: PeerId): Outcome<Target> {
  const level = levelOfSpec(specOf(vm))
  if (level === 0) return ok(to)
  const group = `site/${agreement.mesh.state.sites[to.site]?.name ?? to.site}`
  return failed({ code: 'FEATURE_OFF', feature: featureName(level), group, lacking: [older] })
}

const isUnknown = (outcome: Outcome<unknown>): boolean =>
  !outcome.ok && outcome.failure.code === 'UNSUPPORTED'
