/**
 * Implements `token create --replaces`, which finds out what a spare could recover of a dead host, and makes the token
 * that admits the spare in that host's place.
 */
import { PROTECTED_SITES, SAFE_DEFAULTS } from '../../../../protocols/features.ts'
import { SITE_VMS_MAX } from '../../../../protocols/limits.ts'
import { must, refuse, refuseIf } from '../../../../protocols/outcome.ts'
import { attempt, parallel, type Routine } from '../../../base/routine.ts'
import { listed } from '../../../base/text.ts'
import type { Answer } from '../../../rpc/operations.ts'
import type { Asset } from '../../../state/estate-records.ts'
import { assetsOf, isInherited } from '../../../state/estates.ts'
import { siteGroupOf } from '../../../state/genesis.ts'
import { peersOfSite, replaceable } from '../../../state/mesh.ts'
import { namesSigners } from '../../../state/access/signers.ts'
import { ask } from '../../../toolkit/ask.ts'
import { catchUp } from '../../../toolkit/logs.ts'
import {
  findHosts,
  findPeer,
  type FoundHost,
  type FoundPeer,
  fullNameOf,
  isHostLost,
  uniqueNameOf,
} from '../../../toolkit/lookup.ts'
import { lacksRole } from '../../../toolkit/own-rights.ts'
import { fromAfar } from '../../early-starts/early-points.ts'
import { createJoinToken } from '../../mesh/join-tokens.ts'
import { findHolders, type LogHolder, possibleHolders } from '../../mesh/log-holders.ts'
import { showPeer } from '../../mesh/show.ts'
import { findWitnessed } from '../../mesh/site-witness.ts'
import { findPoints } from '../../points/catalog.ts'
import { showVms, lostMsOf } from '../../vms/list.ts'
import { CHECK_MS } from '../failover-site.ts'
import { findRemains } from '../lost-site/remains.ts'
import { newestVms } from './dropped-vms.ts'
import type { Context, Handlers } from '../context.ts'

type Held = Omit<Answer<'spare.survey'>, 'isLed'> & {
  readonly hasNoLog?: true
  /** The copy of the site's log that was surveyed. */
  readonly log?: LogHolder
}
type Fate = Answer<'token.create-spare'>['vms'][number]

export const SPARE_TOKENS = {
  *'token.create-spare'(context, { params: { dryRun, early, force, name, ...order } }) {
    refuseIf(lacksRole(context, 'a token for a spare', 'admin'))
    yield* catchUp(context, 'mesh')
    const present = findPeer(context, name)
    const host: FoundHost = present.ok ? present.value : must(findHosts(context, name))[0]
    checkReplaceable(context, host)
    const { hasNoLog, labels, log, vms, volumes } = yield* findHeld(context, host)
    const fates = yield* parallel(vms, (vm) => findFate(context, host, vm))
    const isAlone = peersOfSite(context.agreement.mesh.state, host.siteId).every((id) => id === host.id)
    const witnessed = yield* findWitnessed(context, host)
    const witnessOf = witnessed.length > 0 && context.agreement.mesh.level >= SAFE_DEFAULTS && witnessed
    const plan = {
      ...(witnessOf && { witnessOf }),
      site: host.site,
      host: host.name,
      vms: fates,
      volumes,
      isAlone,
      ...(hasNoLog && { hasNoLog }),
      ...(host.removal && { isRemoved: true }),
      ...estateOf(context, host, vms),
    }
    if (dryRun) return { ...plan, token: '', id: '', expiresAt: '' }
    if (!force) {
      const why = `if ${fullNameOf(host)} ${host.removal ? 'is still switched on' : 'is only cut off'}, its VMs would run twice`
      refuse({ code: 'USAGE', why, next: 'the same command with --force, if you know that it is off' })
    }
    const anew = vms.flatMap(({ id }, at) => (fates[at]?.how === 'anew' ? id : []))
    const forks = hasNoLog && vms.flatMap(({ id }, at) => (fates[at]?.how === 'point' ? id : []))
    // The site's last report may list VMs that no copy of its log has got.
    const reported = showVms(context).filter(({ deleting, hostId }) => hostId === host.id && !deleting)
    const expected = {
      vms: newestVms([...vms, ...reported]),
      generation: log?.generation ?? 0,
      index: log?.index ?? 0,
    }
    const spare = {
      ...(context.agreement.mesh.level >= SAFE_DEFAULTS && { expected }),
      ...(witnessOf && { witnessOf }),
      ...(forks && { forks }),
      ...(early && { early }),
      host: host.id,
      labels: host.removal?.labels ?? labels,
      vms: vms.length,
      anew,
    }
    return {
      ...plan,
      ...(yield* createJoinToken(context, { ...order, site: host.site, name: host.name }, spare)),
    }
  },
} satisfies Handlers

function checkReplaceable(context: Context, host: FoundHost): void {
  const { mesh } = context.agreement
  const place = fullNameOf(host)
  if (host.removal !== undefined) {
    if (mesh.state.sites[host.siteId] === undefined)
      refuse({
        code: 'USAGE',
        why: `the site of ${host.name} was removed`,
        next: 'godwit token create --site SITE',
      })
    if (replaceable(mesh.state, host.id, mesh.level) === undefined || findPeer(context, place).ok)
      refuse({ code: 'USAGE', why: `another host has taken the place of ${place}`, next: 'godwit status' })
  }
  if (!isHostLost(context, host.id))
    refuse({
      code: 'USAGE',
      why: `${place} is not lost, or has failed only seconds ago`,
      next: `the same command in half a minute. If the host still works, join the new host with a plain token, then godwit peer drain ${place} --move-vms`,
    })
  if (namesSigners(mesh.state, host.siteId))
    refuse({
      code: 'USAGE',
      why: `site ${host.site} names signers, so no other site may admit a host to it, or fail its VMs over`,
      next: `godwit site recover ${host.site} --to SITE, or a token from another of its hosts`,
    })
}

function estateOf({ agreement }: Context, { id, siteId }: FoundHost, vms: Held['vms']) {
  const { level, state } = agreement.mesh
  const all = [...assetsOf(state, id), ...vms.flatMap(({ assets = [] }) => assets)]
  const follows = ({ kind }: Asset): boolean => level >= PROTECTED_SITES && isInherited(state, id, kind)
  return {
    inherited: all.filter(follows),
    left: all.filter((each) => !follows(each)),
    escrow: (state.sites[siteId]?.escrow ?? []).flatMap((site) => state.sites[site]?.name ?? []),
  }
}

function* findHeld(context: Context, { id: host, site, siteId }: FoundPeer): Routine<Held> {
  const { holders, silent } = yield* findHolders(context, siteGroupOf({ siteName: site }))
  const [holder] = holders
  if (holder !== undefined) {
    const held = yield* ask(context, holder.peer, 'spare.survey', { site, host }, { timeoutMs: CHECK_MS })
    return { ...held, log: holder }
  }
  const awaited = possibleHolders(context, siteId, silent).flatMap((peer) =>
    peer === host ? [] : uniqueNameOf(context, peer),
  )
  if (awaited.length > 0) {
    const why = `no peer that answers has the log of site ${site}`
    const next = `start or remove ${listed(awaited)}, which may have it; or godwit site recover ${site} --to SITE`
    refuse({ code: 'USAGE', why, next })
  }
  const vms = (yield* findRemains(context, siteId)).vms
    .filter(({ isAmbiguous, isGone }) => !isGone && !isAmbiguous)
    .slice(0, SITE_VMS_MAX)
    .map(({ hasReplica, id, name }) => ({ id, name, hasCopies: hasReplica, hasBackups: false }))
  return { labels: {}, vms, volumes: [], hasNoLog: true }
}

function* findFate(context: Context, host: FoundHost, vm: Held['vms'][number]): Routine<Fate> {
  const { fleet, hasBackups, hasCopies, id, name } = vm
  const found = yield* attempt(findPoints(context, id, false))
  // No site reports the VMs of a site without hosts, so such a VM is not found unless it has recovery points.
  const point = !found.ok && found.failure.code === 'NOT_FOUND' ? undefined : must(found).points.at(-1)
  if (point === undefined) {
    // A fleet's VM is recreated only if it has no protection, because a peer with its replicas may just be unreachable.
    const isGone = fleet !== undefined && !hasCopies && !hasBackups
    return { name, how: isGone ? 'anew' : 'none', at: null, lostMs: null, hasBackups }
  }
  const lostMs = lostMsOf(context, id, point.atMs, lastHeardMs(context, host))
  const remote = fromAfar(
    context,
    host.siteId,
    point.holders.map(({ peer }) => peer),
    point.bytes,
  )
  return { name, how: 'point', at: new Date(point.atMs).toISOString(), lostMs, hasBackups, ...remote }
}

/** Returns the latest time until which the host is known to have been in the mesh. */
function lastHeardMs(context: Context, { id, removal }: FoundHost): number {
  if (removal !== undefined) return removal.atMs
  const since = showPeer(context, id).outOfSightSince
  return since === null ? context.ports.clock.wallMs() : Date.parse(since)
}
