/**
 * Asks the destination of a move whether the VM can run there, before anything changes:
 *
 *   source host ─▶ leader of the destination's site: name, epoch, room, bridges, firmware, CPU ─▶ the host
 *               ─▶ that host: the same by what it has now, and the ports that it forwards
 *
 * If a change of the spec is pending until the guest's next start, the host is asked a second time, about the running
 * machine. If the host cannot provide that machine, the move must be cold.
 *
 * The site chooses by what hosts publish. If the operator has named no host, and the chosen host refuses the VM or
 * cannot take its running guest, the site's other hosts are asked in turn.
 */
import type { PeerId } from '../../../protocols/ids.ts'
import { must, ok, type Outcome, refuse, refuseIf } from '../../../protocols/outcome.ts'
import { spelled } from '../../../protocols/wording/phrases.ts'
import { attempt, type Routine } from '../../base/routine.ts'
import { ask } from '../../toolkit/ask.ts'
import { SITE_UNREACHABLE } from '../../base/reasons.ts'
import type { SiteVm } from '../../state/site.ts'
import { askedEngine, withCpuCompared } from './cpu-comparison.ts'
import { roomiest } from './host/running-spec.ts'
import type { Answer, Params } from '../../rpc/operations.ts'
import { connectedOf } from '../../toolkit/lookup.ts'
import { followersOf } from './group-moves.ts'
import type { ChoiceView } from '../../rpc/choice-view.ts'
import { withDiskSize } from '../../state/access/quotas.ts'
import { whyNotTakenAlong } from '../../state/volumes.ts'
import type { Context } from './context.ts'

/** The destination of a move as the operator has named it. */
export type NamedTarget = { readonly site: string; readonly host: PeerId | undefined }

/** The chosen destination of a move, with the host's preflight answer if the host is connected. */
export type Target = Partial<Answer<'move.check-host'>> & {
  readonly site: string
  readonly host: PeerId
  /** The offers and refusals from which `--to auto` has chosen a site. */
  readonly choice?: ChoiceView
}

/**
 * A VM that is about to move. `running` is the spec of the machine that a live move transfers, if it differs from
 * `spec`. `along` lists the other VMs of a dry run, as in `followersOf`, and `earlier` those that would have moved before.
 */
type Moving = SiteVm & {
  readonly running: string | undefined
  readonly along?: readonly string[] | undefined
  readonly earlier?: Params<'vm.forecast'>['earlier']
  readonly undrained?: true | undefined
}

/**
 * The most other hosts that are tried if the chosen destination refuses the VM. Each takes two round trips, and an
 * operator waits.
 */
const HOSTS_TRIED_MAX = 8

/**
 * Returns the target with the host that was chosen.
 *
 * @param isLiveWanted Whether the guest is to keep its memory.
 */
export function* preflight(
  context: Context,
  vm: Moving,
  to: NamedTarget,
  isLiveWanted: boolean,
): Routine<Target> {
  const isGood = (outcome: Outcome<Target>): boolean => outcome.ok && !(isLiveWanted && outcome.value.whyCold)
  const first = yield* checkAtSite(context, vm, to)
  let best = first.outcome
  if (to.host !== undefined || isGood(best)) return must(best)
  const others = connectedOf(context, to.site).filter((host) => host !== first.chosen)
  for (const host of others.slice(0, HOSTS_TRIED_MAX)) {
    const other = yield* attempt(preflight(context, vm, { ...to, host }, isLiveWanted))
    if (isGood(other)) return must(other)
    if (other.ok && !best.ok) best = other
  }
  return must(best)
}

/** `chosen` is the host that the site has chosen, and `outcome` is the answer of that host. */
type Choice = { readonly chosen: PeerId; readonly outcome: Outcome<Target> }

function* checkAtSite(context: Context, vm: Moving, to: NamedTarget): Routine<Choice> {
  const { agreement, config } = context
  const { id, name, spec, running, epoch, disks, earlier = [], host: from } = vm
  const there = connectedOf(context, to.site)
  const isOwnSite = to.site === config.identity.site
  if (!isOwnSite) refuseIf(whyNotTakenAlong(agreement.site.state, vm))
  const peer = isOwnSite ? config.identity.peer : (there.find((each) => each === to.host) ?? there[0])
  if (peer === undefined)
    refuse({ code: 'MOVE_REFUSED', vm: name, ...SITE_UNREACHABLE, next: 'godwit peer list' })
  const question = {
    vm: id,
    name,
    spec: roomiest(spec, running),
    host: to.host ?? null,
    epoch,
    bytes: disks.reduce((sum, disk) => sum + disk.bytes, 0),
    from,
    ...(!isOwnSite && withDiskSize(agreement.mesh.state, vm)),
    ...(earlier.length > 0 && { earlier }),
    ...(vm.undrained && { undrained: true as const }),
  }
  const followers = yield* followersOf(context, vm, to.site, vm.along ?? [])
  const group = followers.length > 0 && { followers }
  const { host } = yield* ask(context, peer, 'move.check', { ...question, ...group })
  // A host that is not connected is not asked here. The move itself checks it later.
  if (host !== config.identity.peer && !there.includes(host))
    return { chosen: host, outcome: ok({ ...to, host }) }
  return { chosen: host, outcome: yield* attempt(checkAtHost(context, vm, { ...to, host })) }
}

function* checkAtHost(context: Context, vm: Moving, to: Target): Routine<Target> {
  const { id, running, spec } = vm
  const engine = askedEngine(context, id)
  const question = { vm: id, spec, ...(engine && { engine }) }
  const checked = yield* ask(context, to.host, 'move.check-host', question)
  const answered = withCpuCompared(context, vm, { ...to, ...checked })
  if (running === undefined || answered.whyCold !== '') return answered
  const asItRuns = yield* attempt(ask(context, to.host, 'move.check-host', { vm: id, spec: running }))
  if (asItRuns.ok) return answered
  const { failure } = asItRuns
  if (failure.code !== 'MOVE_REFUSED') refuse(failure)
  const whyCold = `for the hardware that it has until its next start, ${spelled(failure.why)}`
  return { ...answered, whyCold }
}
