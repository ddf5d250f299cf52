/** Runs asynchronous work on a list with a limited number of calls in progress. */

/** Enough calls to hide the round trips to a bucket or a site, and few enough for a peer to accept from one command. */
const AT_ONCE = 8

/**
 * Maps the items with `count` calls in progress. After a failure no further call begins, and the other calls end first.
 * It throws the error of the earliest item that has failed, so every run reports the same error.
 */
export async function mapAtOnce<T, R>(
  items: Iterable<T>,
  run: (item: T) => Promise<R>,
  count = AT_ONCE,
): Promise<R[]> {
  const calls: Promise<R>[] = []
  // The loops share this iterator. A loop that fails closes it, which ends the other loops.
  const rest = Iterator.from(items).map((item) => calls.push(run(item)) - 1)
  const loops = Array.from({ length: count }, async () => {
    for (const at of rest) await calls[at]
  })
  await Promise.allSettled(loops)
  const results = await Promise.all(calls)
  await Promise.all(loops)
  return results
}
