/** `npm audit --omit=dev` checks the packages that package-lock.json does not mark as `dev`. */
import { join } from 'node:path'
import test from 'ava'
import { importedBy } from '../../node/packaging/application.ts'
import { PROJECT, readJson } from '../../node/packaging/project.ts'

type Manifest = { readonly dependencies?: Record<string, string> }
type Lock = { readonly packages: Record<string, { readonly version: string; readonly dev?: true }> }

const { dependencies = {} } = readJson<Manifest>(join(PROJECT, 'node/packaging/runtime/package.json'))

test('the runtime workspace lists exactly the packages that the product imports', (t) => {
  t.deepEqual(Object.keys(dependencies).sort(), importedBy(PROJECT))
})

test('the audit sees each of them, in the version that the sources load', (t) => {
  const { packages } = readJson<Lock>(join(PROJECT, 'package-lock.json'))
  for (const [name, version] of Object.entries(dependencies))
    t.like(packages[`node_modules/${name}`], { version, dev: undefined }, name)
})

test('an install from a git URL does not fetch them a second time', (t) => {
  t.is(readJson<Manifest>(join(PROJECT, 'package.json')).dependencies, undefined)
})
