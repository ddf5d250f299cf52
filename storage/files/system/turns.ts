/** Lets an adapter run its asynchronous work one piece at a time. */

/** Returns a serial queue: each piece of work begins when the previous one has succeeded or failed. */
export function turns(): <T>(work: () => Promise<T>) => Promise<T> {
  let last: Promise<unknown> = Promise.resolve()
  return (work) => {
    const result = last.then(work)
    last = result.catch(() => {})
    return result
  }
}
