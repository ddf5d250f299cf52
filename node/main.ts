/** The entry point: connects the CLI to the streams, the signals and the clock of the process. */
import { homedir } from 'node:os'
import { waitForSlowAddresses } from '../protocols/web/address-attempts.ts'
import { IS_CLIENT } from './base/version.ts'
import type { Io } from './cli/invocation.ts'
import { makePrivate } from './cli/private-output.ts'
import { runCli } from './cli/program.ts'
import { exitWith, outputClosed, watchStreams } from './cli/streams.ts'

waitForSlowAddresses()

const io: Io = {
  out: (text) => void process.stdout.write(text),
  err: (text) => void process.stderr.write(text),
  readAll,
  readLine,
  stdinTty: process.stdin.isTTY,
  stdoutTty: process.stdout.isTTY,
  stderrTty: process.stderr.isTTY,
  columns: process.stderr.columns ?? 80,
  env: { ...process.env, HOME: homedir() },
  cwd: process.cwd(),
  isClient: IS_CLIENT,
  nowMs: () => Date.now(),
  sleep: (ms) => new Promise((resolve) => setTimeout(resolve, ms)),
  onInterrupt(run) {
    process.on('SIGINT', run)
    return () => process.off('SIGINT', run)
  },
  keepPrivate(stream) {
    if (!makePrivate(stream === 'out' ? 1 : 2))
      io.err(
        'warning: the file for this secret is on a file system without permissions, so others may read it\n',
      )
  },
  outputClosed,
  stopped: () =>
    new Promise((resolve) => {
      for (const signal of ['SIGTERM', 'SIGINT', 'SIGHUP'] as const) process.once(signal, resolve)
    }),
}

/** Input lines that have arrived but were not yet asked for, as when the operator pastes several. */
const pasted: string[] = []

watchStreams()
await exitWith(await runCli(process.argv.slice(2), io))

async function readAll(bytesMax: number): Promise<Uint8Array | undefined> {
  const parts: Buffer[] = []
  let length = 0
  for await (const part of process.stdin) {
    length += (part as Buffer).length
    if (length > bytesMax) return undefined
    parts.push(part as Buffer)
  }
  return Buffer.concat(parts)
}

async function readLine(): Promise<string> {
  const next = pasted.shift()
  if (next !== undefined) return next
  const { createInterface } = await import('node:readline')
  const lines = createInterface({ input: process.stdin })
  await new Promise<void>((resolve) => {
    lines.on('line', (line) => {
      pasted.push(line)
      // Wait a tick, because further lines of the same read follow at once.
      setImmediate(resolve)
    })
    lines.once('close', resolve)
  })
  lines.close()
  return pasted.shift() ?? ''
}
