import test from 'ava'
import { basedOn } from '../../../../node/state/basis.ts'
import { must } from '../../../../protocols/outcome.ts'
import { formed } from '../monitoring/shops.ts'

test('a policy that builds on a replaced version is refused, by the peer and by the log', (t) => {
  const { ask, node, wait } = formed()
  const { agreement } = node.context
  const stale = { failure: { code: 'STALE' } }
  must(ask('policy.apply', { policy: { lasts: '20s' }, ifVersion: 0 }))
  t.like(ask('policy.apply', { policy: {}, ifVersion: 0 }), stale)
  const late = { kind: 'site-policy', text: '{}', atMs: 1, ...basedOn(agreement.site, 0) } as const
  t.like(
    wait((done) => agreement.proposeSite(late, done)),
    stale,
  )
})
