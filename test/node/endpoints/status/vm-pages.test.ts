import test from 'ava'
import { pageOf } from '../../../../node/endpoints/status/vm-pages.ts'
import { must } from '../../../../protocols/outcome.ts'

const VMS = ['aa/db', 'aa/web', 'aa/web', 'aa-b/app', 'bb/db'].map((address, id) => {
  const [site = '', name = ''] = address.split('/')
  return { id, site, name }
})

test('the links of pages lead through every VM once, also through two of one name', (t) => {
  for (const limit of [1, 2, 5, 6]) {
    const seen = []
    for (let link: string | undefined = `?limit=${limit}>`; link !== undefined;) {
      const query = new URLSearchParams(/\?(.*)>/.exec(link)?.[1])
      const page = must(pageOf(VMS, Object.fromEntries(query)))
      seen.push(...page.items)
      link = page.link
    }
    t.deepEqual(seen, VMS)
  }
})

test('without a limit all are listed, whatever else is asked', (t) => {
  t.deepEqual(must(pageOf(VMS, { _: '1' })), { items: VMS })
})

test('a wrong parameter is named', (t) => {
  t.like(pageOf(VMS, { after: 'web' }), { failure: { code: 'USAGE', why: 'after: write site/name' } })
  t.like(pageOf(VMS, { limit: '0' }), { failure: { code: 'USAGE' } })
})
