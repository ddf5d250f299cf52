/** What the owner types decides what a token gives. The peer refuses a request that leaves the choice out. */
import test from 'ava'
import { OPERATIONS } from '../../../../node/rpc/operations.ts'
import { Mesh } from '../../mesh.ts'

const mesh = new Mesh([1])
const create = (params: object) =>
  mesh.answer('aa-1', 'token.create', OPERATIONS['token.create'].params.parse(params) as object)

test.serial('a token for a new site needs a choice, unless the mesh limits all new sites', (t) => {
  t.like(create({ site: 'hill' }), { failure: { code: 'TRUST_UNDECIDED', site: 'hill' } })
  t.deepEqual(mesh.value('aa-1', 'token.list', {}), [])
  t.like(create({ site: 'hill', limited: false }), { value: { founds: 'trusted' } })
  t.like(create({ site: 'hill', limited: true }), { value: { founds: 'limited' } })
  t.like(create({}), { value: { founds: 'limited' } })
  t.like(create({ site: 'aa' }), { ok: true, value: { founds: undefined } })
  mesh.value('aa-1', 'site.limit', {})
  t.like(create({ site: 'hill' }), { value: { founds: 'limited' } })
})

test.serial('a site that cannot have its name is refused before a token is made', (t) => {
  for (const site of ['Hill', 'shop_1', 'my shop'])
    t.false(OPERATIONS['token.create'].params.safeParse({ site, limited: true }).success, site)
})

test.serial('a token for an operator needs its rights', (t) => {
  t.like(mesh.answer('aa-1', 'token.create-operator', { expiryMs: 60_000 }), { failure: { code: 'USAGE' } })
})
