import test from 'ava'
import { pageOf } from '../../../../node/endpoints/status/vm-pages.ts'
import type { VmView } from '../../../../node/rpc/views.ts'
import { must, ok } from '../../../../protocols/outcome.ts'
import { specNamed } from '../../../../simulator/operators.ts'
import { Mesh } from '../../mesh.ts'

test('the links of pages lead through every VM of a mesh once', async (t) => {
  const mesh = new Mesh([
    { name: 'aa', peers: 1 },
    { name: 'aa-b', peers: 1 },
  ])
  mesh.ask('aa-b-1', 'image.import', { name: 'base', path: 'base.raw', format: 'raw' })
  mesh.run(2_000)
  for (const host of ['aa-1', 'aa-b-1'])
    for (const name of ['web', 'db', 'app'])
      mesh.value(host, 'vm.create', { spec: specNamed(name), start: false, dryRun: false })
  const list = (params: object) => Promise.resolve(mesh.answer<VmView[]>('aa-1', 'vm.list', params))
  mesh.run(10_000)
  // The route has always ignored other parameters.
  const { items: all } = must(await pageOf({ _: '1' }, list))
  t.is(all.length, 6)
  for (const limit of [1, 2, 6, 7]) {
    const seen = []
    for (let link: string | undefined = `?limit=${limit}>`; link !== undefined;) {
      const query: URLSearchParams = new URLSearchParams(/\?(.*)>/.exec(link)?.[1])
      const page = must(await pageOf(Object.fromEntries(query), list))
      seen.push(...page.items.map(({ id }) => id))
      link = page.link
    }
    t.deepEqual(
      seen,
      all.map(({ id }) => id),
    )
  }
})

const TWINS = ['db', 'db', 'web'].map((name) => ({ site: 'aa', name }))
const twins = () => Promise.resolve(ok(TWINS))

test('two VMs of one name are on one page', async (t) => {
  t.deepEqual(must(await pageOf({ limit: '1' }, twins)).items, TWINS.slice(0, 2))
})

test('a wrong parameter is named', async (t) => {
  t.like(await pageOf({ after: 'web' }, twins), { failure: { code: 'USAGE', why: 'after: write site/name' } })
  t.like(await pageOf({ limit: '0' }, twins), { failure: { code: 'USAGE' } })
})
