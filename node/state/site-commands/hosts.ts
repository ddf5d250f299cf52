/** Commands about the hosts of a site, and the peers that keep its log. */
import { PAIRS, PLACEMENT, SITE_COPIES, FLEETS } from '../../../protocols/features.ts'
import { invitationFields } from '../access/signers.ts'
import { peerId } from '../../../protocols/ids.ts'
import { LABELS_MAX, SITE_PEERS_MAX, SITE_VMS_MAX } from '../../../protocols/limits.ts'
import { failed, ok } from '../../../protocols/outcome.ts'
import { COPIES } from '../../../protocols/roles/copies.ts'
import { list, optional, text } from '../../../protocols/shape.ts'
import { siteRow } from '../commands.ts'
import { itself, OPERATOR, VOTER } from '../access/proposers.ts'
import { generation, heard } from '../recovery.ts'
import { hostFields } from '../site.ts'

export const HOSTS = {
  /** Records a host's capacity, which placement never exceeds. */
  'host-commit': siteRow(hostFields)({
    by: itself('id'),
    uncommitted: 'applied',
    apply({ configuredLabels = {}, hosts, invitations }, host) {
      if (hosts[host.id] === undefined && Object.keys(hosts).length >= SITE_PEERS_MAX)
        return failed({ code: 'RATE_LIMITED', what: { say: 'hosts-of-site' }, retryAfterMs: 0 })
      delete invitations?.[host.id]
      const before = configuredLabels[host.id]
      const present = hosts[host.id]?.labels ?? {}
      hosts[host.id] =
        before === undefined ? host : { ...host, labels: reconfigured(present, before, host.labels) }
      if (before !== undefined) configuredLabels[host.id] = host.labels
      return ok(undefined)
    },
  }),

  /**
   * Changes a host's labels for an operator. If this command and the host's configuration both set a key, the later
   * change wins.
   */
  'host-label': siteRow({ host: peerId, set: hostFields.labels, remove: list(text(63), LABELS_MAX) })({
    level: PLACEMENT,
    by: OPERATOR,
    uncommitted: 'applied',
    apply(state, command) {
      const host = state.hosts[command.host]
      if (host === undefined) return failed({ code: 'NOT_FOUND', what: 'peer', name: command.host })
      const labels = relabelled(host.labels, command)
      if (Object.keys(labels).length > LABELS_MAX)
        return failed({ code: 'RATE_LIMITED', what: { say: 'labels-of-host' }, retryAfterMs: 0 })
      state.configuredLabels ??= {}
      state.configuredLabels[host.id] ??= host.labels
      host.labels = labels
      return ok(undefined)
    },
  }),

  /**
   * Deletes the host record of a removed peer, so that it gets no more VMs. The peer keeps its VMs and its records that
   * it may run them (grants), and still has to report those records after a recovery of the log.
   */
  'host-leave': siteRow({ host: peerId })({
    by: VOTER,
    uncommitted: 'dropped',
    apply({ configuredLabels, hosts, sleep }, { host }) {
      delete hosts[host]
      delete sleep?.[host]
      delete configuredLabels?.[host]
      return ok(undefined)
    },
  }),

  /** Invites a peer or a VM into a site that demands signed requests. */
  invite: siteRow({
    id: text(64),
    nowMs: invitationFields.untilMs,
    ...invitationFields,
  })({
    level: FLEETS,
    by: OPERATOR,
    uncommitted: 'applied',
    apply(state, { id, nowMs, ...invitation }) {
      // Expired invitations (advance permissions to enter this site) are dropped only for VMs, whose ids have a hyphen.
      // A host may be in transit for weeks between its join and its first start.
      const kept = Object.entries(state.invitations ?? {}).filter(
        ([key, { untilMs }]) => key !== id && (nowMs <= untilMs || !key.includes('-')),
      )
      state.invitations = Object.fromEntries([...kept.slice(1 - SITE_VMS_MAX), [id, invitation]])
      return ok(undefined)
    },
  }),

  /** Records that a host has reported all its grants after a recovery of the site's log. */
  presented: siteRow({ host: peerId, generation })({
    by: itself('host'),
    uncommitted: 'dropped',
    apply: (state, command) => ok(heard(state, command.host, command.generation)),
  }),

  /** Sets the peers of other sites that keep a copy of this log (protocols/roles/copies.ts). */
  copies: siteRow({ peers: list(peerId, COPIES) })({
    level: SITE_COPIES,
    by: VOTER,
    uncommitted: 'applied',
    apply: (state, { peers }) => ok(void (state.copies = peers)),
  }),

  /** Sets the site's witness at another site. Without `peer`, it removes the witness. */
  'site-witness': siteRow({ peer: optional(peerId) })({
    level: PAIRS,
    by: OPERATOR,
    uncommitted: 'applied',
    apply(state, { peer }) {
      if (peer === undefined) delete state.witness
      else state.witness = peer
      return ok(undefined)
    },
  }),
}

type Labels = Readonly<Record<string, string>>

export const relabelled = (
  labels: Labels,
  { remove, set }: { set: Labels; remove: readonly string[] },
): Labels =>
  Object.fromEntries(Object.entries({ ...labels, ...set }).filter(([key]) => !remove.includes(key)))

/**
 * Applies the changes between two configurations to a host's labels. Labels beyond LABELS_MAX are dropped instead of
 * refused, because the host's capacity must still be committed.
 */
function reconfigured(present: Labels, before: Labels, after: Labels): Labels {
  const set = Object.fromEntries(Object.entries(after).filter(([key, value]) => before[key] !== value))
  const remove = Object.keys(before).filter((key) => !Object.hasOwn(after, key))
  const all = Object.entries(relabelled(present, { set, remove }))
  return Object.fromEntries(all.sort(([a], [b]) => (a < b ? -1 : 1)).slice(0, LABELS_MAX))
}
