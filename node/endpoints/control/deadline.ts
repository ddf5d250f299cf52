/** Limits the time to wait for a promise. The underlying work is not cancelled. */
export function within<T>(limitMs: number, work: Promise<T>, late: () => T): Promise<T> {
  return new Promise((resolve, reject) => {
    const timer = setTimeout(() => resolve(late()), limitMs)
    void work.then(resolve, reject).finally(() => clearTimeout(timer))
  })
}
