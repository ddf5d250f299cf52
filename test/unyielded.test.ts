import { spawnSync } from 'node:child_process'
import { readFileSync } from 'node:fs'
import { join } from 'node:path'
import test from 'ava'

test('the check finds each forgotten yield*, and nothing else', (t) => {
  const cwd = join(import.meta.dirname, 'fixtures/unyielded')
  const { status, stderr } = spawnSync(process.execPath, ['../../unyielded.ts'], { cwd, encoding: 'utf8' })
  const marked = readFileSync(join(cwd, 'cases.ts'), 'utf8')
    .split('\n')
    .flatMap((line, at) => (line.endsWith('// forgotten') ? `cases.ts:${at + 1}` : []))
  t.deepEqual(stderr.match(/^\S+:\d+/gm), marked)
  t.is(status, 1)
})
