/** Shrinks the script of a failing seed: leaves out steps, then keys of specs, as long as the same rule is broken. */
import type { Finding } from './chain.ts'
import { printStep, type Step } from './script.ts'

/** The most attempts to shrink a script. Each attempt is a whole run, which takes a second or a few. */
const TRIES_MAX = 150

export async function shrink(
  script: readonly Step[],
  finding: Finding,
  run: (script: readonly Step[]) => Promise<readonly Finding[]>,
): Promise<{ script: readonly Step[]; finding: Finding; tries: number }> {
  const best = { script, finding, tries: 0 }
  const attempt = async (smaller: readonly Step[]): Promise<boolean> => {
    if (best.tries >= TRIES_MAX) return false
    best.tries++
    const found = (await run(smaller)).find((each) => kindOf(each) === kindOf(finding))
    if (found !== undefined)
      Object.assign(best, { script: smaller.filter(({ atMs }) => atMs <= found.atMs), finding: found })
    return found !== undefined
  }
  // The first attempt keeps only the faults and the script's steps that mention the affected VM, because most broken
  // rules need no more to be reproduced.
  const name = finding.subject.split('/').at(-1) ?? ''
  const before = script.filter(({ atMs }) => atMs <= finding.atMs)
  if (!(await attempt(before.filter((step) => 'fault' in step || printStep(step).includes(name)))))
    await attempt(before)
  for (let size = best.script.length >> 1; size >= 1; size >>= 1)
    for (let end = best.script.length; end > 0; end = Math.min(end - size, best.script.length))
      await attempt(best.script.toSpliced(Math.max(0, end - size), Math.min(size, end)))
  for (const [at, step] of best.script.entries()) {
    if ('fault' in step || step.stdin === undefined) continue
    let document = JSON.parse(step.stdin) as Record<string, unknown>
    for (const key of Object.keys(document)) {
      const { [key]: _, ...rest } = document
      if (await attempt(best.script.toSpliced(at, 1, { ...step, stdin: JSON.stringify(rest) })))
        document = rest
    }
  }
  return best
}

/**
 * Returns a key that identifies a finding across runs: its rule and the start of its text, without the numbers in which
 * two runs differ.
 */
const kindOf = ({ rule, what }: Finding): string => `${rule} ${what.replaceAll(/\d/g, '').slice(0, 12)}`
