/** The examples of docs/guides/simulator.md, as an operator copies them. */
import { readFileSync } from 'node:fs'
import { join } from 'node:path'
import test from 'ava'
import { readOf, timesOf } from './support.ts'

const page = readFileSync(join(import.meta.dirname, '../../../docs/guides/simulator.md'), 'utf8')
const fenced = (language: string): string[] =>
  [...page.matchAll(new RegExp(`^\`\`\`${language}.*?\n(.*?)^\`\`\``, 'gms'))].map(([, text = '']) => text)

test('every network of the page is valid, with the tables beside it', (t) => {
  const [sites = '', roundTrips = ''] = fenced('csv')
  const tables = { 'sites.csv': sites, 'round-trips.csv': roundTrips }
  const [forty, , mixed, pasted] = fenced('yaml').map((text) => readOf(text, tables))
  t.is(forty?.plan.sites.length, 40)
  t.is(mixed?.plan.sites.length, 5)
  t.deepEqual(
    mixed?.plan.lines.map(({ sites: on }) => on),
    [['kiel-ost', 'husum']],
  )
  t.deepEqual(pasted && timesOf(pasted.plan), { 'hq kiel-ost': 24, 'hq husum': 31, 'kiel-ost husum': 12 })
  t.deepEqual(timesOf(readOf('sites: sites.csv\nlinks: round-trips.csv', tables).plan)['hq kiel-ost'], 24)
})
