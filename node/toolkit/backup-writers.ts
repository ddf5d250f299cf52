/**
 * Says which peer writes the backups of a rule. That is the peer which the rule names, or a *stand-in* while that peer is
 * lost: another host of its site with which it has shared the repository (node/features/backups/sharing.ts).
 *
 * No log records a stand-in. Each host takes the first one by id that answers, so all choose the same. If two write
 * at once, the only cost is a further backup, because the repository says what is due.
 */
import { PROTECTED_SITES } from '../../protocols/features.ts'
import type { PeerId } from '../../protocols/ids.ts'
import { attempt, type Routine } from '../base/routine.ts'
import { isLimited } from '../state/access/site-rights.ts'
import { peersOfSite } from '../state/mesh.ts'
import type { BackupRule } from '../vm/spec/spec-protection.ts'
import { ask } from './ask.ts'
import type { Context } from './context.ts'
import { memory } from './feature.ts'
import { canAsk, findHosts, findPeer, type FoundHost, meansPeer } from './lookup.ts'

type Rule = Pick<BackupRule, 'to' | 'via'>

/** The time for which a writer must be silent before a stand-in is sought. A restarting peer is back sooner. */
const LOST_MS = 60_000
/** The time for which the choice of a stand-in holds. */
const CHOICE_MS = 60_000

const choices = memory(() => new Map<string, { peer: PeerId | undefined; untilMs: number }>())
const keyOf = ({ to, via }: Rule): string => `${via} ${to}`

/** Returns the writer that a rule names, if it is removed or silent, and its site may have stand-ins. */
export function lostWriter(context: Context, { via }: Rule): FoundHost | undefined {
  const { level, state } = context.agreement.mesh
  const { liveness } = context.observation
  const present = findPeer(context, via)
  const isSilent = (id: PeerId): boolean => !liveness.isAsleep(id) && (liveness.goneMs(id) ?? 0) >= LOST_MS
  if (level < PROTECTED_SITES || (present.ok && !isSilent(present.value.id))) return undefined
  const hosts = findHosts(context, via)
  return hosts.ok && !isLimited(state, hosts.value[0].siteId) ? hosts.value[0] : undefined
}

/** Returns the stand-in for the writer of a rule, or undefined if it needs none or has none. */
export function* findStandIn(context: Context, rule: Rule): Routine<PeerId | undefined> {
  const { agreement, ports } = context
  const lost = lostWriter(context, rule)
  if (lost === undefined) return void choices(context).delete(keyOf(rule))
  const choice = choices(context).get(keyOf(rule)) ?? { peer: undefined, untilMs: 0 }
  if (ports.clock.nowMs() < choice.untilMs) return choice.peer
  choice.untilMs = ports.clock.nowMs() + CHOICE_MS
  choices(context).set(keyOf(rule), choice)
  for (const peer of peersOfSite(agreement.mesh.state, lost.siteId).toSorted()) {
    if (peer === lost.id || !canAsk(context, peer)) continue
    const asked = yield* attempt(ask(context, peer, 'backup.stands-in', { path: rule.to, writer: lost.id }))
    if (!asked.ok || !asked.value.standsIn) continue
    if (peer !== choice.peer) {
      const standIn = agreement.mesh.state.peers[peer]?.name ?? peer
      ports.events.record('backup-taken-over', { place: rule.to, writer: rule.via, standIn })
    }
    return (choice.peer = peer)
  }
  return (choice.peer = undefined)
}

/** Whether the peer is the writer that a rule names, or the stand-in that this host has chosen. */
export const writesFor = (context: Context, rule: Rule, peer: PeerId): boolean =>
  meansPeer(context, rule.via, peer) ||
  (choices(context).get(keyOf(rule))?.peer === peer && lostWriter(context, rule) !== undefined)
