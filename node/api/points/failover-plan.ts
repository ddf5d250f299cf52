/**
 * Decides how the VM of a lost host comes back, and from which point. It changes nothing.
 *
 *   its host   the log of its site          result
 *   answers    any                          refused: the VM can move
 *   is lost    can be written               takeover: the same id under a new epoch, on another host of the site. Needs `--force`
 *   is lost    cannot, or lacks the VM      fork: a new VM, at a holder of the point. Also with `--as`
 */
import type { Failure } from '../../../protocols/errors.ts'
import type { PeerId, VmId } from '../../../protocols/ids.ts'
import { type Done, failed, ok, type Outcome } from '../../../protocols/outcome.ts'
import { firstFound } from '../../base/tasks.ts'
import { requestOf } from '../../placement/hosts.ts'
import { place } from '../../placement/place.ts'
import type { Answer, Params } from '../../rpc/operations.ts'
import type { FailoverPlan } from '../../rpc/operations/failover.ts'
import { homeOf } from '../../state/mesh.ts'
import { restoredSpec } from '../../vm/changed-spec.ts'
import { specOf, writeSpec } from '../../vm/stored-spec.ts'
import type { Context, Handlers } from '../context.ts'
import { connectedOf, findTarget, findVm, uniqueNameOf } from '../lookup.ts'
import { caughtUp } from '../raft-handlers.ts'
import { showPeers } from '../show.ts'
import { learnAbilities } from '../vms/host-abilities.ts'
import { isHostLost, showVms } from '../vms/list.ts'
import { reachableHosts, withFreePorts } from '../vms/reachable-hosts.ts'
import { choose, findPoints, type Found, readPoint, viewing } from './catalog.ts'

type Order = Params<'vm.failover.plan'>
type Target = { readonly site: string; readonly host: PeerId | undefined }
/** What a peer of the VM's site has answered. */
type Home = Answer<'failover.check'> & { readonly peer: PeerId }

/** The peer that is asked reads its site's log, which may be electing a leader. */
const CHECK_MS = 15_000

export const FAILOVER_PLAN = {
  'vm.failover.plan': (context, { params, done }) => planFailover(context, params, done),

  'failover.check'(context, { params, done }) {
    caughtUp(context, 'site', (read) => {
      const vm = context.agreement.site.state.vms[params.name]
      const known = vm && {
        name: vm.name,
        host: vm.host,
        isHostLost: isHostLost(context, vm.host),
        start: vm.wanted === 'running',
      }
      done(ok({ isWritable: read.ok, ...(known && { vm: known }) }))
    })
  },

  'failover.place'(context, { params: { holders, only, point }, done }) {
    learnAbilities(context, (abilities) => {
      const vm = context.agreement.site.state.vms[point.vm]
      if (vm === undefined) return done(failed({ code: 'NOT_FOUND', what: 'vm', name: point.name }))
      if (specOf(vm).policy === 'pinned') {
        const next = `godwit vm set ${vm.name} --policy autonomous, or a fork with --as NAME`
        return done(failed({ code: 'USAGE', why: `${vm.name} is pinned to its host`, next }))
      }
      const spec = writeSpec(restoredSpec(specOf(vm), specOf(point)))
      const request = requestOf({ name: vm.name, spec, disks: point.disks })
      const hosts = withFreePorts(context, reachableHosts(context, abilities, vm.id), {
        id: vm.id,
        spec,
      }).filter(({ id }) => id === (only ?? id))
      const near = place(
        request,
        hosts.filter(({ id }) => holders.includes(id)),
      )
      const placed = near.ok ? near : place(request, hosts)
      if (placed.ok) return done(ok({ host: placed.host }))
      const next = `godwit vm failover ${vm.name} --as ${vm.name} --to SITE makes a fork in another site`
      done(failed({ code: 'NO_HOST', vm: vm.name, reasons: placed.reasons.slice(0, 64), next }))
    })
  },
} satisfies Handlers

export function planFailover(context: Context, order: Order, done: Done<FailoverPlan>): void {
  const { mesh } = context.agreement
  const target = order.to === undefined ? ok(undefined) : findTarget(context, order.to)
  if (!target.ok) return done(target)
  findPoints(context, order.name, false, (found) => {
    if (!found.ok) return done(found)
    const listed = findVm(context, order.name)
    const id = listed.ok ? listed.value.id : (found.value.points[0] as Found).vm
    const siteId = listed.ok ? listed.value.siteId : homeOf(mesh.state, id).site
    askHome(context, siteId, id, (home) => {
      const vm = home?.vm ?? asListed(context, id)
      const name = vm?.name ?? found.value.name
      if (vm?.isHostLost === false) return done(failed(hostAnswers(context, name, vm.host)))
      const chosen = choose(found.value, order)
      if (!chosen.ok) return done(chosen)
      const site = mesh.state.sites[siteId]?.name ?? siteId
      const why = whyFork(home, site, order)
      const host = vm ? uniqueNameOf(context, vm.host) : ''
      const silentSince = showPeers(context).find((peer) => peer.id === vm?.host)?.outOfSightSince ?? null
      const untilMs = silentSince === null ? context.ports.clock.wallMs() : Date.parse(silentSince)
      const placed: Done<PeerId> = (to) =>
        done(
          to.ok
            ? ok({
                name,
                site,
                host,
                mode: why === '' ? 'takeover' : 'fork',
                why,
                as: order.as ?? name,
                to: uniqueNameOf(context, to.value),
                toId: to.value,
                start: vm?.start ?? true,
                point: viewing(context, found.value)(chosen.value),
                silentSince,
                lostMs: Math.max(0, Math.round(untilMs - chosen.value.atMs)),
                missing: found.value.missing.filter((peer) => peer !== host),
              })
            : to,
        )
      if (home !== undefined && why === '')
        return placeTakeover(context, home, chosen.value, target.value, placed)
      placed(placeFork(context, chosen.value, target.value, home?.isWritable === true ? undefined : siteId))
    })
  })
}

export const hostAnswers = (context: Context, name: string, host: PeerId): Failure => ({
  code: 'HOST_ALIVE',
  vm: name,
  host: uniqueNameOf(context, host),
})

/** Undefined if no peer of the site answers. A peer that can write its log goes before one that cannot. */
function askHome(context: Context, site: string, vm: VmId, done: (home: Home | undefined) => void): void {
  const { peer: self, site: own } = context.config.identity
  let other: Home | undefined
  const ask = (peer: PeerId, next: (home: Home | undefined) => void): void => {
    const answered: Done<Answer<'failover.check'>> = (outcome) => {
      const home = outcome.ok ? { ...outcome.value, peer } : undefined
      other ??= home
      next(home?.isWritable === true ? home : undefined)
    }
    context.rpc.call(peer, 'failover.check', { name: vm }, answered, { timeoutMs: CHECK_MS })
  }
  firstFound(site === own ? [self] : connectedOf(context, site), ask, (home) => done(home ?? other))
}

/** As its site has last reported it. */
function asListed(context: Context, vm: VmId): Home['vm'] {
  const view = showVms(context).find(({ id }) => id === vm)
  if (view === undefined) return undefined
  const { hostId: host, name, wanted } = view
  return { name, host, isHostLost: isHostLost(context, host), start: wanted === 'running' }
}

/** Empty for a takeover. */
function whyFork(home: Home | undefined, site: string, { as }: Order): string {
  if (home === undefined) return `site ${site} does not answer`
  if (!home.isWritable) return `site ${site} has no majority`
  if (home.vm === undefined) return `site ${site} no longer has the VM`
  return as === undefined ? '' : '--as asks for one'
}

function placeTakeover(
  context: Context,
  home: Home,
  found: Found,
  target: Target | undefined,
  done: Done<PeerId>,
): void {
  if (target !== undefined && target.site !== context.agreement.mesh.state.peers[home.peer]?.site) {
    const next = `godwit vm failover ${found.name} --force, and then a move; or a fork, with --as NAME`
    return done(failed({ code: 'USAGE', why: 'only a host of its own site takes a VM over', next }))
  }
  readPoint(context, found, (point) => {
    if (!point.ok) return done(point)
    const holders = found.holders.map(({ peer }) => peer)
    const params = { point: point.value, holders, ...(target?.host && { only: target.host }) }
    const answered: Done<Answer<'failover.place'>> = (placed) =>
      done(placed.ok ? ok(placed.value.host) : placed)
    context.rpc.call(home.peer, 'failover.place', params, answered, { timeoutMs: CHECK_MS })
  })
}

/** Where the point is, or else on this peer. @param closed A site that cannot create a VM. */
function placeFork(
  context: Context,
  { holders }: Found,
  target: Target | undefined,
  closed: string | undefined,
): Outcome<PeerId> {
  const { agreement, config } = context
  if (target?.host !== undefined) return ok(target.host)
  const peers = [
    ...holders.map(({ peer }) => peer),
    config.identity.peer,
    ...connectedOf(context, target?.site ?? ''),
  ]
  const found = peers.find((peer) => {
    const site = agreement.mesh.state.peers[peer]?.site
    return site !== closed && site === (target?.site ?? site)
  })
  if (found !== undefined) return ok(found)
  const site = target?.site ?? config.identity.site
  return failed({
    code: 'NO_LEADER',
    group: `site/${agreement.mesh.state.sites[site]?.name ?? site}`,
    afterMs: 0,
  })
}
