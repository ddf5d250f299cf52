/** Runs a search of the planner inside a routine. Between two slices the peer answers heartbeats and requests. */
import { type Routine, sleep } from '../../base/routine.ts'
import type { Search } from '../../placement/planner/work.ts'

export function* runSearch<T>(search: Search<T>): Routine<T> {
  for (;;) {
    yield* sleep(0)
    const slice = search.next()
    if (slice.done === true) return slice.value
  }
}
