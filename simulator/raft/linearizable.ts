/**
 * Searches for an order of the operations on one register that explains all their answers, each operation at one
 * instant between its call and its return (Herlihy and Wing). The search is Wing and Gong's with Lowe's just-in-time
 * linearization: it places an operation only when its own return requires it, or that of an operation that depends on
 * it.
 *
 * Each value is written once. So an operation without an answer whose value was never seen can be left out: no answer
 * depends on it.
 */
import type { Done } from './history.ts'

/** A possible value of the register, with the pending operations that the search has linearized so far. */
type World = { readonly value: number; readonly placed: ReadonlySet<Done> }

/** The most candidate states that the linearizability search tracks. With more, it ends without a verdict. */
const WORLDS_MAX = 4_096

export type Verdict = 'ok' | 'violation' | 'unknown'

/**
 * Checks whether a register's history is linearizable.
 * @returns The verdict, with the first operation whose return no order explains, if there is one.
 */
export function linearizable(operations: readonly Done[]): { verdict: Verdict; at?: Done } {
  const seen = new Set(operations.map(({ found }) => found))
  const written = ({ operation }: Done): number | undefined =>
    operation.kind === 'put' ? operation.value : operation.kind === 'cas' ? operation.to : undefined
  const relevant = operations.filter((each) => each.returnedUs < Infinity || seen.has(written(each) ?? -1))
  const events = relevant
    .flatMap((done) => [
      { atUs: done.calledUs, isCall: true, done },
      ...(done.returnedUs < Infinity ? [{ atUs: done.returnedUs, isCall: false, done }] : []),
    ])
    // At the same instant, calls are sorted before returns, so that the two operations count as overlapping.
    .sort((a, b) => a.atUs - b.atUs || Number(b.isCall) - Number(a.isCall))
  const open = new Set<Done>()
  let worlds: World[] = [{ value: 0, placed: new Set() }]
  for (const { isCall, done } of events) {
    if (isCall) {
      open.add(done)
      continue
    }
    const next = new Map<string, World>()
    for (const world of worlds) placedWith(world, done, open, next)
    open.delete(done)
    if (next.size === 0) return { verdict: 'violation', at: done }
    if (next.size > WORLDS_MAX) return { verdict: 'unknown' }
    worlds = [...next.values()].map(({ value, placed }) => ({
      value,
      placed: new Set([...placed].filter((each) => each !== done)),
    }))
  }
  return { verdict: 'ok' }
}

/**
 * Adds to `found` all states that can be reached from `world` by linearizing pending operations until `wanted` is
 * linearized.
 */
function placedWith(world: World, wanted: Done, open: ReadonlySet<Done>, found: Map<string, World>): void {
  if (found.size > WORLDS_MAX) return
  if (world.placed.has(wanted)) {
    found.set(nameOf(world, open), world)
    return
  }
  for (const done of open) {
    if (world.placed.has(done)) continue
    const value = after(done, world.value)
    if (value === undefined) continue
    const next = { value, placed: new Set([...world.placed, done]) }
    placedWith(next, wanted, open, found)
  }
}

/** Returns the register's value after an operation, or undefined if the operation's answer contradicts `value`. */
function after({ operation, found, returnedUs }: Done, value: number): number | undefined {
  if (returnedUs < Infinity && found !== undefined && found !== value) return undefined
  if (operation.kind === 'get') return value
  if (operation.kind === 'put') return operation.value
  return operation.from === value ? operation.to : value
}

function nameOf({ value, placed }: World, open: ReadonlySet<Done>): string {
  let name = `${value}`
  let at = 0
  for (const done of open) {
    if (placed.has(done)) name += ` ${at}`
    at++
  }
  return name
}
