/** Types the commands of each page in a lab of its own, and compares their output. It needs root. `npm run test:docs`. */
import test from 'ava'
import { PAGE_MS_MAX, typedPages, typeInSandbox } from './lab/sandbox.ts'

const long = process.env['GODWIT_LONG'] === '1' ? test.serial : test.serial.skip

for (const page of typedPages())
  long(`the commands of ${page} print what it shows`, async (t) => {
    t.timeout(PAGE_MS_MAX)
    t.true(await typeInSandbox(page, 'check', t.log))
  })
