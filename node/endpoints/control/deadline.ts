/** Bounds the wait for a promise. The work behind it goes on. */
export function within<T>(limitMs: number, work: Promise<T>, late: () => T): Promise<T> {
  return new Promise((resolve, reject) => {
    const timer = setTimeout(() => resolve(late()), limitMs)
    void work.then(resolve, reject).finally(() => clearTimeout(timer))
  })
}
