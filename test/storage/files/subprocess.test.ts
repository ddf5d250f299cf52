import test from 'ava'
import { outputOf, runToEnd } from '../../../storage/files/workers/subprocess.ts'

test('a result has the status and both streams', async (t) => {
  const result = await runToEnd(['sh', '-c', 'cat; echo $LC_ALL >&2; exit 3'], { input: 'x' })
  t.like(result, { status: 3, stderr: 'C\n', killedFor: undefined })
  t.is(result.stdout.toString(), 'x')
})

test('a program that meets a limit has no status, so its partial output is not used', async (t) => {
  for (const [argv, terms, killedFor] of [
    [['sleep', '60'], { signal: AbortSignal.timeout(20) }, 'cancel'],
    [['sleep', '60'], { timeoutMs: 20 }, 'timeout'],
    [['sh', '-c', 'sleep 60 &'], { timeoutMs: 50, detached: true }, 'timeout'],
    [['echo', 'long'], { outputBytesMax: 2 }, 'output'],
  ] as const)
    t.like(await runToEnd(argv, terms), { status: null, killedFor })
})

test('a missing program is a result, too', async (t) => {
  t.is((await runToEnd(['/no/such/program'], {})).startError?.code, 'ENOENT')
  t.is(await outputOf(['/no/such/program'], 60_000), '')
})
