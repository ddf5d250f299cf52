/** Commands about the hosts of a site, and the peers that keep its log. */
import { PAIRS, SITE_COPIES } from '../../../protocols/features.ts'
import { peerId } from '../../../protocols/ids.ts'
import { SITE_PEERS_MAX } from '../../../protocols/limits.ts'
import { failed, ok } from '../../../protocols/outcome.ts'
import { COPIES } from '../../../protocols/roles/copies.ts'
import { list, optional } from '../../../protocols/shape.ts'
import { siteRow } from '../commands.ts'
import { itself, OPERATOR, VOTER } from '../proposers.ts'
import { generation, heard } from '../recovery.ts'
import { hostFields } from '../site.ts'

export const HOSTS = {
  /** A host commits its capacity. Placement never exceeds it. */
  'host-commit': siteRow(hostFields)({
    by: itself('id'),
    uncommitted: 'applied',
    apply({ hosts }, host) {
      if (hosts[host.id] === undefined && Object.keys(hosts).length >= SITE_PEERS_MAX)
        return failed({ code: 'RATE_LIMITED', what: { say: 'hosts-of-site' }, retryAfterMs: 0 })
      hosts[host.id] = host
      return ok(undefined)
    },
  }),

  /** A removed peer takes no VMs. It keeps its VMs and grants, and still has to present the grants after a recovery. */
  'host-leave': siteRow({ host: peerId })({
    by: VOTER,
    uncommitted: 'dropped',
    apply({ hosts, sleep }, { host }) {
      delete hosts[host]
      delete sleep?.[host]
      return ok(undefined)
    },
  }),

  /** After a recovery: the host has presented all its grants. */
  presented: siteRow({ host: peerId, generation })({
    by: itself('host'),
    uncommitted: 'dropped',
    apply: (state, command) => ok(heard(state, command.host, command.generation)),
  }),

  /** Peers of other sites that keep a copy of this log (protocols/roles/copies.ts). */
  copies: siteRow({ peers: list(peerId, COPIES) })({
    level: SITE_COPIES,
    by: VOTER,
    uncommitted: 'applied',
    apply: (state, { peers }) => ok(void (state.copies = peers)),
  }),

  /** The site's witness in another site, or none. */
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
