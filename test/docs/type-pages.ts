/** Checks or records the output of some pages: `npm run docs:type -- [--record | --renew] PAGE...`. It needs root. */
import { parseArgs } from 'node:util'
import { type Mode, typedPages, typeInSandbox } from './lab/sandbox.ts'
import { nameOf } from './written-pages.ts'

const { positionals, values } = parseArgs({
  allowPositionals: true,
  options: { record: { type: 'boolean' }, renew: { type: 'boolean' } },
})

let mode: Mode = 'check'
if (values.record === true) mode = 'record'
if (values.renew === true) mode = 'renew'

const all = typedPages()
for (const name of positionals.length > 0 ? positionals : all) {
  const page = all.find((each) => each === name || nameOf(each) === name)
  if (page === undefined) console.error(`${name} is not a page with a console block`)
  if (page === undefined || !(await typeInSandbox(page, mode, console.log))) process.exitCode = 1
}
