/** No test file is left out of all scripts, or run by two of them. */
import { globSync } from 'node:fs'
import { join } from 'node:path'
import test from 'ava'
import { faultsOf, filesIn } from './tier-table.ts'
import { filesOf, processes, sharing } from './together/files.ts'

test('every test file belongs to one tier, and every row of the table has a file', (t) => {
  const files = globSync('{protocols,storage,migration,node,simulator,test}/**/*.test.*', {
    cwd: join(import.meta.dirname, '..'),
    exclude: ['**/node_modules'],
  })
  t.deepEqual(faultsOf(files), [])
})

test('the longest row decides, and each mistake comes with its remedy', (t) => {
  const table = { quick: ['a/', 'a/b/{light,twice}'], integration: ['a/b/', 'a/b/twice'], long: ['gone/'] }
  const names = ['a/one', 'a/b/heavy', 'a/b/light', 'a/b/twice', 'ab/new']
  t.deepEqual(faultsOf([...names.map((name) => `test/${name}.test.ts`), 'node/stray.test.ts'], table), [
    'test/a/b/twice.test.ts belongs to quick and integration: keep one of its rows in test/tier-table.ts',
    'test/ab/new.test.ts belongs to no tier: add it or its folder to test/tier-table.ts',
    'node/stray.test.ts belongs to no tier: make it a .test.ts file in test/',
    'no test file is at test/gone/: remove it from test/tier-table.ts',
  ])
})

test('the quick tier has the architecture test and a real move', (t) => {
  const quick = filesIn('quick')
  for (const file of ['test/architecture.test.ts', 'test/e2e/move.test.ts'])
    t.true(quick.includes(file), file)
})

test('the shared processes of a tier together load each of its sharing files once', (t) => {
  for (const tier of ['quick', 'integration'] as const)
    t.deepEqual(
      processes()
        .flatMap((name) => filesOf(name, tier))
        .toSorted(),
      sharing(tier),
    )
})
