/** What a child process inherits from a process that has a store open. */
import { spawnSync } from 'node:child_process'
import { writeFileSync } from 'node:fs'
import { join } from 'node:path'
import test from 'ava'
import { runProgram } from '../../node/base/program.ts'
import { closingOthers } from '../../protocols/descriptors.ts'
import { runToEnd } from '../../storage/files/workers/subprocess.ts'
import { openHistory } from '../../storage/level/history-store.ts'
import { must } from '../../protocols/outcome.ts'
import { folderOf } from '../storage/folder.ts'

test('a program inherits no file of LevelDB', async (t) => {
  const folder = await folderOf(t)
  const store = must(await openHistory(join(folder, 'store')))
  t.teardown(() => store.close())
  t.true(spawnSync('ls', ['-l', '/proc/self/fd']).stdout.includes(folder))
  const { status, stdout } = await runToEnd(['ls', '-l', '/proc/self/fd'], {})
  t.is(status, 0)
  t.false(stdout.includes(folder))
})

test('a program keeps the descriptors, arguments and environment that it is given', (t) => {
  const env = { LANG: 'xx_XX.UTF-8' }
  const run = (program: string, ...args: string[]) =>
    spawnSync(...closingOthers(program, args, { env, stdio: ['pipe', 'pipe', 'pipe', 'pipe'] })).output.join(
      '|',
    )
  t.is(run('env'), '|LANG=xx_XX.UTF-8\n||')
  t.is(run('sh', '-c', 'echo "$1" >&3', 'sh', '-e $x;'), '|||-e $x;\n')
})

test('a program that cannot start is still explained', async (t) => {
  const script = join(await folderOf(t), 'script')
  await t.throwsAsync(runProgram([script]), { message: /does not exist/ })
  writeFileSync(script, '#!/bin/sh\r\n', { mode: 0o755 })
  await t.throwsAsync(runProgram([script]), { message: /carriage return/ })
})
