/**
 * Runs the destination's checks before a move changes anything. The leader of the destination site checks the VM's name
 * and epoch, and chooses a host by capacity and by what the hosts publish. That host then checks the VM against its
 * current state.
 */
import { compareEpochs } from '../../../protocols/epoch.ts'
import type { Failure } from '../../../protocols/errors.ts'
import { refuse, refuseIf } from '../../../protocols/outcome.ts'
import type { Words } from '../../../protocols/wording/phrases.ts'
import { takesChecks } from '../../toolkit/closed-guests.ts'
import { atLeader } from '../../toolkit/forwarding.ts'
import { learnHosts } from '../placement/host-abilities.ts'
import { nameOfPeer } from '../../toolkit/lookup.ts'
import { afterDrain, reachableHosts, withFreePorts } from '../placement/reachable-hosts.ts'
import type { HostFacts } from '../../observation/history/host-facts.ts'
import { deletedUnder, type SiteState } from '../../state/site.ts'
import { requestOf } from '../../placement/hosts.ts'
import { termsFor } from '../placement/terms.ts'
import { siteAfter } from '../placement/earlier-steps.ts'
import { choose } from '../placement/choice.ts'
import type { VmSpec } from '../../vm/spec/spec.ts'
import { levelOfSpec } from '../../vm/spec/spec-levels.ts'
import { specOf } from '../../vm/spec/stored-spec.ts'
import { forModel } from './host/cpu-model-checks.ts'
import { whyCold } from './host/live-checks.ts'
import type { Addresses } from '../../drivers/network/bridge-subnets.ts'
import { noHostFor, refusedMove } from './host/remedies.ts'
import type { Params } from '../../rpc/operations.ts'
import { catchUpIfDraining } from '../placement/drained.ts'
import { sleeperFor } from '../placement/sleep-placement.ts'
import type { Circumstances } from '../../placement/groups.ts'
import { overQuota } from '../../state/access/quotas.ts'
import { whyNotBrought } from '../../state/volumes.ts'
import { whyNoStartHere } from './start-here.ts'
import type { Context, Handlers } from './context.ts'

/** The most hosts whose reasons for refusing are listed in one answer. */
const REASONS_MAX = 64
/** The most addresses of one bridge in an answer. */
const ADDRESSES_MAX = 32

export const DESTINATION_CHECKS = {
  *'move.check'(context, call) {
    const { params } = call
    const { vm, name, spec, from, host, followers = [] } = params
    yield* atLeader(context, call)
    yield* catchUpIfDraining(context, host)
    const learnt = yield* learnHosts(context, specOf(params).placement)
    const { site } = context.agreement
    // A member of the VM's `together` group counts as a follower, also if its own step came earlier.
    const earlier = params.earlier?.filter(({ id }) => id !== vm && !followers.some((each) => each.id === id))
    const state = siteAfter(site.state, earlier)
    refuseIf(site.lacks(levelOfSpec(specOf(params))))
    refuseIf(whyNotBrought(state, vm, params))
    refuseIf(groupOverQuota({ level: site.level, state }, params))
    const why = whyNotHere(state, params)
    if (why !== undefined) refuse(refusedMove(name, { host: context.config.identity.siteName, why }))

    const present = reachableHosts(context, learnt, vm, state)
    const supposed = params.undrained ? afterDrain(context, present, host) : present
    const hosts = withFreePorts(context, supposed, { id: vm, spec }, state)
    const request = { ...requestOf(params), id: vm, isMove: true, isHostNamed: host !== null }
    const terms = host === null ? yield* termsFor(context, request, hosts, false) : {}
    const given: Circumstances = {
      ...terms,
      allows: (id) => (host === null ? id !== from : id === host),
      // Members of the `together` group that are already moving are left out, because they have chosen their
      // destination.
      followers: followers.filter(
        ({ id }) => state.vms[id]?.move === undefined && state.reservations[id] === undefined,
      ),
    }
    const placed = yield* choose(context, request, hosts, given)
    if (placed.ok) return { host: placed.host }
    refuseIf(sleeperFor(context, request, hosts, given))
    refuse(noHostFor(name, placed.reasons.slice(0, REASONS_MAX), placed.causes))
  },

  /**
   * Checks that this host can start the VM. Besides the preflight, the move itself calls it before it fetches anything
   * and before it takes the VM.
   */
  *'move.check-host'(context, { params }) {
    const { config, ports, vms } = context
    const { peer: self } = config.identity
    const spec = specOf(params)
    // The VM's own QEMU listens on the forwarded ports while it waits for the guest's memory, and that must not count
    // as a conflict.
    const lacks = yield* whyNoStartHere(
      context,
      { id: params.vm, spec: params.spec },
      vms.moving.mayHaveMachine(params.vm),
    )
    if (lacks !== undefined) refuse(refusedMove(spec.name, { host: nameOfPeer(context, self), ...lacks }))
    // The platform is read after the check, which waits for it if QEMU was just upgraded.
    const platform = ports.drivers.namedIn(params).transfer?.platform(spec.arch)
    return {
      ...(params.engine && { whyCold: whyCold(params.engine, platform, spec.cpuModel) }),
      checks: takesChecks(context, params.vm),
      ...(platform && { platform: forModel(platform, spec.cpuModel) }),
      keepsRest: true,
      addresses: addressesOn(spec, ports.host),
    }
  },

  *'move.reserve'(context, call) {
    yield* atLeader(context, call)
    return yield* context.moves.reservations.reserve(call.params)
  },
} satisfies Handlers

/**
 * Returns a failure if the VM and the members of its `together` group that follow it would exceed a quota. A group that
 * arrives only in part would break its rule.
 */
function groupOverQuota(
  { level, state }: Pick<Context['agreement']['site'], 'level' | 'state'>,
  { followers = [], ...first }: Params<'move.check'>,
): Failure | undefined {
  if (state.vms[first.vm] !== undefined) return undefined
  const reservations: Parameters<typeof overQuota>[0]['reservations'] = { ...state.reservations }
  const sized = followers.map((each) => ({ ...each, diskMiB: Math.ceil(each.bytes / 1024 ** 2) }))
  for (const each of [{ ...first, id: first.vm }, ...sized]) {
    const over = overQuota({ ...state, reservations }, each, level)
    if (over !== undefined) return over
    reservations[each.id] = each
  }
  return undefined
}

/** Returns a reason that bars the VM from every host of the site, if there is one. */
function whyNotHere(state: SiteState, { vm, name, epoch }: Params<'move.check'>): Words | undefined {
  const reserved = Object.values(state.reservations).map((each) => ({ id: each.vm, name: each.name }))
  const others = [...Object.values(state.vms), ...reserved]
  if (others.some((each) => each.id !== vm && each.name === name)) return { say: 'name-taken', name }
  const deleted = deletedUnder(state, vm)
  return deleted !== undefined && compareEpochs(deleted, epoch) >= 0 ? { say: 'deleted-there' } : undefined
}

function addressesOn({ nics }: VmSpec, host: HostFacts): Addresses {
  const bridges = nics.flatMap(({ bridge }) => bridge ?? [])
  const own = bridges.length === 0 ? undefined : host.addresses()
  return Object.fromEntries(bridges.map((bridge) => [bridge, own?.[bridge]?.slice(0, ADDRESSES_MAX) ?? []]))
}
