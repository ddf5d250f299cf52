/** Runs the programs that check a host's hardware. They answer as Monitoring Plugins do: with their exit status, and one line of text. */
import { setTimeout as sleep } from 'node:timers/promises'
import type { FailedCheck } from '../../../protocols/telemetry/messages.ts'
import { runForStatus } from '../../base/program.ts'
import { clean, shortened } from '../../base/text.ts'

/** The states for the exit statuses 0, 1 and 2. Any other result says nothing about the hardware. */
const STATES = ['ok', 'warning', 'critical'] as const
/** The timeout of a program that checks the host's hardware. A dying disk can block a program for minutes. */
const RUN_MS = 60_000
const OUTPUT_BYTES_MAX = 64 * 1024

type CheckResult = Omit<FailedCheck, 'state'> & { readonly state: FailedCheck['state'] | 'ok' }

/**
 * Runs each check in a loop until `close` is called.
 * @param onChange Called when a check's state changes. The initial state is `ok`.
 */
export function runHostChecks(
  programs: Readonly<Record<string, readonly string[]>>,
  pauseMs: number,
  onChange: (result: CheckResult) => void,
): { readonly failed: () => FailedCheck[]; readonly close: () => Promise<void> } {
  const closing = new AbortController()
  const { signal } = closing
  const results = new Map<string, CheckResult>()
  const loops = Object.entries(programs).map(async ([name, argv]) => {
    while (!signal.aborted) {
      const result = { name, ...(await check(argv, signal)) }
      if (signal.aborted) return
      if (result.state !== (results.get(name)?.state ?? 'ok')) onChange(result)
      results.set(name, result)
      await sleep(pauseMs, undefined, { signal }).catch(() => {})
    }
  })
  return {
    failed: () =>
      Object.keys(programs).flatMap((name) => {
        const result = results.get(name)
        return result === undefined || result.state === 'ok' ? [] : { ...result, state: result.state }
      }),
    async close() {
      closing.abort()
      await Promise.all(loops)
    },
  }
}

async function check(argv: readonly string[], signal: AbortSignal): Promise<Omit<CheckResult, 'name'>> {
  try {
    const terms = { timeoutMs: RUN_MS, outputBytesMax: OUTPUT_BYTES_MAX, hasOwnGroup: true, signal }
    const { output, status } = await runForStatus(argv, terms)
    // The performance data that a Monitoring Plugin prints after `|` is dropped.
    const [line = ''] = output.trim().split(/[|\r\n]/)
    const why = shortened(clean(line.trim()), 160) || `it ended with status ${status}`
    return { state: STATES[status] ?? 'unknown', why }
  } catch (error) {
    return { state: 'unknown', why: shortened((error as Error).message, 160) }
  }
}
