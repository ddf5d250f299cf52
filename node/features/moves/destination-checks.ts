/**
 * What a destination checks before a move changes anything. The leader of its site chooses the host, by name, epoch, capacity and
 * what hosts publish; that host then compares the VM with what it has at this moment.
 */
import { compareEpochs } from '../../../protocols/epoch.ts'
import type { Failure } from '../../../protocols/errors.ts'
import { failed, ok } from '../../../protocols/outcome.ts'
import type { Words } from '../../../protocols/phrases.ts'
import { takesChecks } from '../../toolkit/closed-guests.ts'
import type { Context, HandlersCb } from '../../toolkit/context.ts'
import { atLeader } from '../../toolkit/old/forwarding.ts'
import { learnHostsCb } from '../placement/host-abilities.ts'
import { nameOfPeer } from '../../toolkit/lookup.ts'
import { reachableHosts, withFreePorts } from '../placement/reachable-hosts.ts'
import type { HostFacts } from '../../observation/history/host-facts.ts'
import { deletedUnder, type SiteState } from '../../state/site.ts'
import { requestOf } from '../../placement/hosts.ts'
import type { Terms } from '../../placement/place.ts'
import { termsForCb } from '../placement/terms.ts'
import { chooseCb } from '../placement/choice.ts'
import type { VmSpec } from '../../vm/spec.ts'
import { levelOfSpec } from '../../vm/spec-levels.ts'
import { specOf } from '../../vm/stored-spec.ts'
import { forModel } from './host/cpu-model-checks.ts'
import { whyCold } from './host/live-checks.ts'
import type { Addresses } from '../../drivers/network/bridge-subnets.ts'
import { noHostFor, refusedMove, whyPinned } from './host/remedies.ts'
import type { CallOfCb, Params } from '../../rpc/operations.ts'
import { withCurrentDrainCb } from '../placement/drained.ts'
import { sleeperFor } from '../placement/sleep-placement.ts'
import type { Circumstances } from '../../placement/groups.ts'
import { overQuota } from '../../state/quotas.ts'
import { whyNotBrought } from '../../state/volumes.ts'
import { whyNoStartHere } from './start-here.ts'
import { RUNTIMES } from '../../../protocols/features.ts'

/** Hosts in one answer. */
const REASONS_MAX = 64
/** Addresses of one bridge in one answer. */
const ADDRESSES_MAX = 32

export const DESTINATION_CHECKS = {
  'move.check'(context, call) {
    whenCurrent(context, call, () =>
      learnHostsCb(context, specOf(call.params).placement, (learnt) => {
        const { vm, name, spec, from, host, followers = [] } = call.params
        const { state } = context.agreement.site
        const { siteName } = context.config.identity
        // A source of an earlier version does not check this.
        const pinned = whyPinned(call.params)
        if (pinned !== undefined) return call.done(failed(pinned))
        const off = context.agreement.site.lacks(levelOfSpec(specOf(call.params)))
        if (off !== undefined) return call.done(failed(off))
        const over =
          whyNotBrought(state, vm, call.params) ?? groupOverQuota(context.agreement.site, call.params)
        if (over !== undefined) return call.done(failed(over))
        const why = whyNotHere(state, call.params)
        if (why !== undefined) return call.done(failed(refusedMove(name, { host: siteName, why })))
        const reachable = reachableHosts(context, learnt, vm)
        const hosts = withFreePorts(context, reachable, { id: vm, spec })
        const request = { ...requestOf(call.params), id: vm, isMove: true, isHostNamed: host !== null }
        const answer = (terms: Terms): void => {
          const given: Circumstances = {
            ...terms,
            allows: (id) => (host === null ? id !== from : id === host),
            // One that is on its way has chosen the place.
            followers: followers.filter(
              ({ id }) => state.vms[id]?.move === undefined && state.reservations[id] === undefined,
            ),
          }
          chooseCb(context, request, hosts, given, (placed) => {
            if (placed.ok) return call.done(ok({ host: placed.host }))
            call.done(
              failed(
                sleeperFor(context, request, hosts, given) ??
                  noHostFor(name, placed.reasons.slice(0, REASONS_MAX)),
              ),
            )
          })
        }
        if (host === null) termsForCb(context, request, hosts, false, answer)
        else answer({})
      }),
    )
  },

  /** Also asked by the move itself, before it fetches anything and before it takes the VM. */
  'move.check-host'(context, { params, done }) {
    const { agreement, config, ports, vms } = context
    const { peer: self } = config.identity
    const spec = specOf(params)
    // A leader of an older version does not check this, and could not record what becomes of its volumes and devices.
    const off = levelOfSpec(spec) >= RUNTIMES ? agreement.site.lacks(RUNTIMES) : undefined
    if (off !== undefined) return done(failed(off))
    const { transfer } = ports.drivers.namedIn(params)
    const platform = transfer?.platform(spec.arch)
    // The VM's own QEMU listens on its ports while it waits for the guest's memory.
    const why = whyNoStartHere(
      context,
      { id: params.vm, spec: params.spec },
      vms.moving.mayHaveMachine(params.vm),
    )
    if (why !== undefined)
      return done(failed(refusedMove(spec.name, { host: nameOfPeer(context, self), why })))
    done(
      ok({
        ...(params.engine && { whyCold: whyCold(params.engine, platform, spec.cpuModel) }),
        checks: takesChecks(context, params.vm),
        ...(platform && { platform: forModel(platform, spec.cpuModel) }),
        keepsRest: true,
        addresses: addressesOn(spec, ports.host),
      }),
    )
  },

  'move.reserve': (context, call) =>
    atLeader(context, call, () => context.moves.reservations.reserve(call.params, call.done)),
} satisfies HandlersCb

const whenCurrent = (context: Context, call: CallOfCb<'move.check'>, here: () => void): void =>
  atLeader(context, call, () => withCurrentDrainCb(context, call.params.host, call.done, here))

/** Its followers count too: a `together` group that arrives in part has broken its rule. */
function groupOverQuota(
  { level, state }: Context['agreement']['site'],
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

/** What keeps the VM from every host of the site. */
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
