/** Has Spin check the model of the lease between sites, with all of its rules and without each of them. */
import { execFile } from 'node:child_process'
import { copyFileSync, mkdtempSync, rmSync } from 'node:fs'
import { tmpdir } from 'node:os'
import { join } from 'node:path'
import { promisify } from 'node:util'
import test from 'ava'

const run = promisify(execFile)
const RULES = 11
const TAKEOVER = 12

/** Returns the report of an exhaustive search. Spin writes the verifier as C source into its working folder. */
async function verify(fault: number): Promise<string> {
  const cwd = mkdtempSync(join(tmpdir(), 'godwit-model-'))
  try {
    copyFileSync(join(import.meta.dirname, 'site-lease.pml'), join(cwd, 'model.pml'))
    await run('spin', ['-a', `-DFAULT=${fault}`, 'model.pml'], { cwd })
    // Optimising takes longer than a search that ends at its first error.
    await run('gcc', [fault === 0 ? '-O1' : '-O0', '-DSAFETY', '-o', 'pan', 'pan.c'], { cwd })
    return (await run('./pan', ['-m2000000'], { cwd })).stdout
  } finally {
    rmSync(cwd, { recursive: true })
  }
}

test.serial('the VM never runs at both sites', async (t) => {
  const report = await verify(0)
  t.regex(report, /errors: 0\n/)
  t.notRegex(report, /too small|not completed/, 'the search has to be exhaustive')
  t.log(/\d+ states, stored/.exec(report)?.[0])
})

test.serial('a takeover can happen', async (t) => {
  t.regex(await verify(TAKEOVER), /assertion violated/)
})

for (let fault = 1; fault <= RULES; fault++)
  test.serial(`the VM can run at both sites without rule ${fault}`, async (t) => {
    t.regex(await verify(fault), /assertion violated/)
  })
