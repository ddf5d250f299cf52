import { spawnSync } from 'node:child_process'
import { constants } from 'node:fs'
import test from 'ava'

const IMPORT = `import { exit } from '${import.meta.resolve('../../protocols/exit.ts')}'`
const OPTIONS = { encoding: 'utf8', timeout: 60_000, killSignal: 'SIGKILL' } as const

/** Gives V8's threads functions to compile, and then leaves them no memory. With `process.exit` most runs hang. */
const STARVED_COMPILER = `${IMPORT}
const body = (n) => 'if (a < 0) {' + 'a = a * 3 + a.b;'.repeat(3000) + '}; for (let i = 0; i < 100; i++) a += ' + n
const functions = Array.from({ length: 40 }, (_, n) => new Function('a', body(n)))
for (const each of functions) each(1)
process.on('exit', () => {
  process.stdout.write('listener')
  for (const each of functions) for (let i = 0; i < 300; i++) each(i)
  globalThis.kept = Buffer.allocUnsafeSlow(2 ** 30)
})
exit(3)`

test('a process ends with its status while a compiler thread waits for a garbage collection', (t) => {
  for (let run = 0; run < 3; run++) {
    const ended = spawnSync(process.execPath, ['--max-semi-space-size=2', '-e', STARVED_COMPILER], OPTIONS)
    t.like(ended, { status: 3, stdout: 'listener', stderr: '' })
  }
})

test('the next command of a script finds its pipes blocking', (t) => {
  const program = `${IMPORT}; process.stdin.pause(); process.stdout.write(''); exit(0)`
  const script = `: | { "$0" -e "$1"; cat /proc/self/fdinfo/0 /proc/self/fdinfo/1; } | sed -n 's/^flags://p'`
  const { stdout } = spawnSync('sh', ['-c', script, process.execPath, program], OPTIONS)
  const flags = stdout.trim().split('\n')
  t.deepEqual(
    flags.map((octal) => Number.parseInt(octal, 8) & constants.O_NONBLOCK),
    [0, 0],
  )
})
