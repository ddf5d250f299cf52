/** Columns of `vm explain` and `peer label`. */
import type { Answer } from '../../rpc/operations.ts'
import type { HostVerdict } from '../../rpc/operations/placement.ts'
import { fullName, list, view, type Views } from './column.ts'

const verdictOf = ({ isChosen, score }: HostVerdict): string =>
  isChosen ? 'chosen' : score === null ? 'excluded' : 'possible'

export const PLACEMENT_RULES: Views = {
  'host-verdict': view<HostVerdict>(
    ({ host, site }) => `${site}/${host}`,
    [
      { key: 'host', value: (v) => v.host, text: (v) => (v.isPresent ? `${v.host} *` : v.host) },
      { key: 'verdict', value: verdictOf },
      { key: 'score', right: true, value: (v) => v.score },
      {
        key: 'why',
        value: (v) =>
          v.refusal || v.parts.map(({ of, points }) => `${of}: ${points > 0 ? '+' : ''}${points}`).join('; '),
      },
    ],
  ),
  'peer-labels': view<Answer<'peer.label'>>(fullName, [
    'name',
    'site',
    { key: 'labels', value: (v) => list(Object.entries(v.labels).map((each) => each.join('='))) },
  ]),
}
