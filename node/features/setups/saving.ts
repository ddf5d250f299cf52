/**
 * Brings the records of a site's set-up into each repository that has backups of its VMs.
 *
 *   a host sees a change ──setup.changed──▶ the writer ──setup.digests, setup.read──▶ that host
 *   the writer makes a backup ──setup.digests, setup.read──▶ each host of the VM's site
 *
 * Invariant: the writer only adds versions, and files each under the site of the peer that has made it.
 */
import { PROTECTED_SITES } from '../../../protocols/features.ts'
import type { PeerId } from '../../../protocols/ids.ts'
import { must, type Outcome, refuse } from '../../../protocols/outcome.ts'
import { attempt, type Routine } from '../../base/routine.ts'
import { peersOfSite } from '../../state/mesh.ts'
import { ask } from '../../toolkit/ask.ts'
import { findStandIn, lostWriter } from '../../toolkit/backup-writers.ts'
import { memory } from '../../toolkit/feature.ts'
import { canAsk, findPeer } from '../../toolkit/lookup.ts'
import type { Loop } from '../../toolkit/loops.ts'
import { backupRulesOf } from '../../vm/protection/site-rule.ts'
import { repositoryAt } from '../backups/repository.ts'
import type { Context, Handlers } from './context.ts'
import { draftsOf } from './records.ts'
import type { Stored } from './saved-setup.ts'

/** The pause between two looks for a change. With the writer's work it stays within a minute. */
const LOOK_MS = 25_000
/** The time that the writer gets for the records of one host, which may be hundreds over a slow link. */
const SAVE_MS = 10 * 60_000

/** The digests that each repository is known to have, by `targetsOf`. */
const acknowledged = memory(() => new Map<string, string>())

export const SETUP_OFFERS: Loop<Context> = {
  name: 'setup-offers',
  on: 'every-peer',
  due: (context) => [...targetsOf(context)],
  delayMs: LOOK_MS,
  *run(context, target) {
    const { agreement, config } = context
    const [via, path, named] = JSON.parse(target) as [string, string, PeerId?]
    const writer = (yield* findStandIn(context, { to: path, via })) ?? named
    if (writer === undefined) return
    const withSite = agreement.site.role === 'leader'
    const digests = (yield* draftsOf(context, withSite)).map(({ digest }) => digest).join()
    const known = acknowledged(context)
    if (digests === (known.get(target) ?? '')) return
    const params = { path, peer: config.identity.peer, withSite }
    yield* ask(context, writer, 'setup.changed', params, { timeoutMs: SAVE_MS })
    for (const other of known.keys()) if (!targetsOf(context).has(other)) known.delete(other)
    known.set(target, digests)
  },
}

/**
 * Returns the repositories of this site's rules whose writers can be asked or are lost, each as JSON of
 * the writer's name, the path, and the writer's id unless it is lost.
 */
function targetsOf(context: Context): Set<string> {
  const { mesh, site } = context.agreement
  if (Math.min(mesh.level, site.level) < PROTECTED_SITES) return new Set()
  return new Set(
    backupRulesOf(site.state).flatMap(({ to, via }) => {
      if (lostWriter(context, { to, via })) return JSON.stringify([via, to])
      const writer = findPeer(context, via)
      const isThere =
        writer.ok && canAsk(context, writer.value.id) && !mesh.state.peers[writer.value.id]?.sleep
      return isThere ? JSON.stringify([via, to, writer.value.id]) : []
    }),
  )
}

export const SETUP_SAVING = {
  *'setup.changed'(context, { params: { path, peer, withSite } }) {
    yield* save(context, path, peer, withSite)
    return {}
  },

  /** The first host that answers gives the site's own record. The others are tried, and may be down. */
  *'setup.save'(context, { params: { path, site } }) {
    const { level, state } = context.agreement.mesh
    if (level < PROTECTED_SITES) return {}
    const [first, ...others] = peersOfSite(state, site).filter((peer) => canAsk(context, peer))
    if (first === undefined)
      refuse({ code: 'PEER_UNREACHABLE', peer: `site ${state.sites[site]?.name}`, afterMs: 0 })
    const outcomes: Outcome<void>[] = []
    for (const peer of [first, ...others])
      outcomes.push(yield* attempt(save(context, path, peer, !outcomes.some(({ ok }) => ok))))
    if (!outcomes.some(({ ok }) => ok)) outcomes.forEach(must)
    return {}
  },
} satisfies Handlers

function* save(context: Context, path: string, peer: PeerId, withSite: boolean): Routine {
  const { agreement, ports } = context
  const { mesh, peers, sites } = agreement.mesh.state
  const site = sites[peers[peer]?.site ?? ''] ?? refuse({ code: 'NOT_FOUND', what: 'peer', name: peer })
  const repository = repositoryAt(context, path)
  const newest = new Map((yield* repository.setups(site.id)).map((each) => [each.subject, each]))
  yield* repository.renewKey()
  yield* repository.sealKeyForOwner()
  const offered = yield* ask(context, peer, 'setup.digests', { withSite })
  for (const [subject, digest] of Object.entries(offered)) {
    const last = newest.get(subject)
    if (last?.digest === digest) continue
    const read = yield* ask(context, peer, 'setup.read', { subject })
    if (read.digest === undefined) continue
    const number = (last?.number ?? 0) + 1
    const version = {
      site: site.id,
      subject,
      number,
      atMs: Math.round(ports.clock.wallMs()),
      digest: read.digest,
    }
    const stored: Stored = { mesh, site: site.name, place: path, record: read.record }
    yield* repository.writeSetup(version, stored)
  }
}
