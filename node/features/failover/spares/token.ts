/**
 * Implements `token create --replaces`, which finds out what a spare could recover of a dead host, and makes the token
 * that admits the spare in that host's place.
 */
import { UNATTENDED } from '../../../../protocols/features.ts'
import { must, refuse, refuseIf } from '../../../../protocols/outcome.ts'
import { parallel, type Routine } from '../../../base/routine.ts'
import type { Answer } from '../../../rpc/operations.ts'
import { siteGroupOf } from '../../../state/genesis.ts'
import { peersOfSite } from '../../../state/mesh.ts'
import { namesSigners } from '../../../state/signers.ts'
import { ask } from '../../../toolkit/ask.ts'
import { catchUp } from '../../../toolkit/logs.ts'
import { findPeer, type FoundPeer, fullNameOf, isHostLost } from '../../../toolkit/lookup.ts'
import { lacksRole } from '../../../toolkit/own-rights.ts'
import { createJoinToken } from '../../mesh/join-tokens.ts'
import { findHolders } from '../../mesh/log-holders.ts'
import { showPeer } from '../../mesh/show.ts'
import { findPoints } from '../../points/catalog.ts'
import { CHECK_MS } from '../failover-site.ts'
import type { Context, Handlers } from '../context.ts'

type Held = Answer<'spare.survey'>
type Fate = Answer<'token.create-spare'>['vms'][number]

export const SPARE_TOKENS = {
  *'token.create-spare'(context, { params: { dryRun, force, name, ...order } }) {
    refuseIf(lacksRole(context, 'a token for a spare', 'admin'))
    yield* catchUp(context, 'mesh')
    const host = must(findPeer(context, name))
    checkReplaceable(context, host)
    const { labels, vms, volumes } = yield* findHeld(context, host)
    const fates = yield* parallel(vms, (vm) => findFate(context, host, vm))
    const isAlone = peersOfSite(context.agreement.mesh.state, host.siteId).length === 1
    const plan = { site: host.site, host: host.name, vms: fates, volumes, isAlone }
    if (dryRun) return { ...plan, token: '', id: '', expiresAt: '' }
    if (!force) {
      const why = `if ${fullNameOf(host)} is only cut off, its VMs would run twice`
      refuse({ code: 'USAGE', why, next: 'the same command with --force, if you know that it is off' })
    }
    const anew = vms.flatMap(({ id }, at) => (fates[at]?.how === 'anew' ? id : []))
    const spare = { host: host.id, labels, vms: vms.length, anew }
    return {
      ...plan,
      ...(yield* createJoinToken(context, { ...order, site: host.site, name: host.name }, spare)),
    }
  },
} satisfies Handlers

function checkReplaceable(context: Context, host: FoundPeer): void {
  const { mesh } = context.agreement
  const place = fullNameOf(host)
  refuseIf(mesh.lacks(UNATTENDED))
  if (!isHostLost(context, host.id))
    refuse({
      code: 'USAGE',
      why: `${place} is not lost`,
      next: `join the new host with a plain token, then godwit peer drain ${place} --move-vms`,
    })
  if (namesSigners(mesh.state, host.siteId))
    refuse({
      code: 'USAGE',
      why: `site ${host.site} names signers, so no other site may admit a host to it, or fail its VMs over`,
      next: `godwit site recover ${host.site} --to SITE, or a token from another of its hosts`,
    })
}

function* findHeld(context: Context, { id: host, site }: FoundPeer): Routine<Held> {
  const group = siteGroupOf({ siteName: site })
  const [holder] = (yield* findHolders(context, group)).holders
  if (holder === undefined) {
    const why = `no peer that answers has the log of site ${site}`
    refuse({ code: 'USAGE', why, next: `godwit site recover ${site} --to SITE` })
  }
  return yield* ask(context, holder.peer, 'spare.survey', { site, host }, { timeoutMs: CHECK_MS })
}

function* findFate(context: Context, host: FoundPeer, vm: Held['vms'][number]): Routine<Fate> {
  const { fleet, hasBackups, hasCopies, id, name } = vm
  const point = (yield* findPoints(context, id, false)).points.at(-1)
  if (point === undefined) {
    // A fleet's VM is recreated only if it has no protection, because a peer with its replicas may just be unreachable.
    const isGone = fleet !== undefined && !hasCopies && !hasBackups
    return { name, how: isGone ? 'anew' : 'none', at: null, lostMs: null, hasBackups }
  }
  const since = showPeer(context, host.id).outOfSightSince
  const untilMs = since === null ? context.ports.clock.wallMs() : Date.parse(since)
  const lostMs = Math.max(0, Math.round(untilMs - point.atMs))
  return { name, how: 'point', at: new Date(point.atMs).toISOString(), lostMs, hasBackups }
}
