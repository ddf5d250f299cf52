/** The one wait of the lab. It waits for a condition, and its limit grows with the load, so a slow machine causes no failure. */
import { availableParallelism, loadavg } from 'node:os'
import { setTimeout as sleep } from 'node:timers/promises'

/** Several times the longest wait on an idle machine: that for a takeover by force, before which a host has to be silent for 33 s. */
const PATIENCE_MS = 150_000
/** A look that takes longer was a command that had its own limit, or a machine that was suspended. */
const LOOK_MS_MAX = 10_000
const PAUSE_MS = { first: 40, last: 1_000 }
/** Beyond this many processes for each CPU the limit grows no further. */
const RIVALS_MAX = 8

const rivals = (): number => Math.min(Math.max(1, (loadavg()[0] ?? 0) / availableParallelism()), RIVALS_MAX)

export async function patiently(what: string, holds: () => Promise<boolean> | boolean): Promise<void> {
  const startedMs = performance.now()
  for (let waitedMs = 0, pauseMs = PAUSE_MS.first; waitedMs < PATIENCE_MS;) {
    const lookedMs = performance.now()
    if (await holds()) return
    await sleep(pauseMs)
    waitedMs += Math.min(performance.now() - lookedMs, LOOK_MS_MAX) / rivals()
    pauseMs = Math.min(pauseMs * 1.3, PAUSE_MS.last)
  }
  throw new Error(`waited ${((performance.now() - startedMs) / 1_000).toFixed(0)} s for ${what}`)
}
