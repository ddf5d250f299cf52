/**
 * Loads the test files of the process that imports this. By `require`, because AVA takes tests only in the turn of the
 * event loop in which the first is declared.
 */
import { createRequire, flushCompileCache, registerHooks } from 'node:module'
import { setPriority } from 'node:os'
import { join, relative } from 'node:path'
import { fileURLToPath } from 'node:url'
import { inspect } from 'node:util'
import test from 'ava'
import type { Tier } from '../tier-table.ts'
import { filesOf } from './files.ts'
import { declareFor } from './titled.ts'

const root = join(import.meta.dirname, '../..')
const titled = new URL('titled.ts', import.meta.url).href

// Tests with measurements and deadlines go first.
setPriority(5)

registerHooks({
  resolve: (name, context, next) =>
    name === 'ava' && context.parentURL !== titled
      ? { url: titled, shortCircuit: true }
      : next(name, context),
})

const require = createRequire(import.meta.url)
const tier = process.env['GODWIT_TIER'] as Tier
for (const file of filesOf(relative(root, fileURLToPath(test.meta.file)), tier)) {
  declareFor(file)
  try {
    require(join(root, file))
  } catch (error) {
    // AVA would end the process without a word about the file, and would run none of the other files.
    test(`${file} loads in a shared process`, (t) => t.fail(inspect(error)))
  }
}
// On a fresh clone the processes beside this one need not compile the same modules.
flushCompileCache()
