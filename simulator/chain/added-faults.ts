/**
 * Makes variants of saved scripts, each with one more fault after one of its steps. A mend that only fits the script
 * which found the bug seldom survives that.
 */
import { printStep, readScript, type Step } from './script.ts'

export type SavedScript = { readonly name: string; readonly seed: number; readonly script: readonly Step[] }

/** Reads a saved script. A line `# seed N` names the seed whose delays the script needs. */
export const savedScript = (name: string, text: string): SavedScript => ({
  name,
  seed: Number(/^# seed (\d+)/m.exec(text)?.[1] ?? 1),
  script: readScript(text),
})

/**
 * The times between a step of a saved script and the fault that is added after it. With the shortest, the fault strikes
 * while the step's command is still at work.
 */
const DELAYS_MS = [2_000, 150, 6_000]

const ADDED: readonly ((host: string, stepMs: number, atMs: number) => Step[])[] = [
  (host, _, atMs) => [{ atMs, host, fault: 'kill', forMs: 1_000 }],
  (host, _, atMs) => [{ atMs, host, fault: 'power-cut', forMs: 5_000 }],
  // A neighbouring host is cut off during the script's step, and the site's log is then recovered from that host's
  // copy.
  (host, stepMs, atMs) => [
    { atMs: stepMs - 1, host: neighbourOf(host), fault: 'cable', forMs: atMs - stepMs },
    { atMs, host: neighbourOf(host), fault: 'site-log-recovered', forMs: 5_000 },
  ],
]

/** Returns how many variants of the saved scripts are needed for every step to be followed once by each kind of fault. */
export const variantCount = (saved: readonly SavedScript[]): number =>
  ADDED.length * saved.flatMap(({ script }) => script).length

/**
 * Returns the variant (a saved script with one added fault) with this number, from 1 on. Numbers beyond `variantCount`
 * repeat the faults with other delays.
 */
export function variantOf(saved: readonly SavedScript[], number: number): SavedScript {
  const steps = saved.flatMap((each) => each.script.map((step) => ({ ...each, step })))
  const at = (number - 1) % steps.length
  const round = Math.floor((number - 1) / steps.length)
  const { name, script, seed, step } = steps[at] as (typeof steps)[number]
  const delayMs = DELAYS_MS[Math.floor(round / ADDED.length) % DELAYS_MS.length] ?? 0
  // The fault strikes the first host of a simulated shop site (harbour, hill or cove) that the script's step names, or
  // else that any step of the script names.
  const host = /\b(harbour|hill|cove)-\d/.exec([step, ...script].map(printStep).join())?.[0] ?? step.host
  const added = ADDED[(at + round) % ADDED.length]?.(host, step.atMs, step.atMs + delayMs) ?? []
  return { name, seed, script: [...script, ...added].toSorted((a, b) => a.atMs - b.atMs) }
}

function neighbourOf(host: string): string {
  if (!/^(harbour|hill)/.test(host)) return host
  return host.replace(/\d$/, host.endsWith('1') ? '2' : '1')
}
