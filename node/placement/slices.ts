/** Runs a search of the planner in slices, between which the peer answers heartbeats and requests. */
import type { Clock, Timer } from '../../protocols/clock.ts'
import type { Search } from './planner/work.ts'

/** `done` is never called before this returns, nor after a cancel. */
export function inSlices<T>(
  clock: Pick<Clock, 'after'>,
  search: Search<T>,
  done: (result: T) => void,
): Timer {
  const slice = (): void => {
    const next = search.next()
    if (next.done === true) done(next.value)
    else timer = clock.after(0, slice)
  }
  let timer = clock.after(0, slice)
  return { cancel: () => timer.cancel() }
}
