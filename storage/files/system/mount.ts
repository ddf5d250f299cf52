/** A file system that may be missing, or hang, while the peer goes on (node/drivers/common/pools.ts). */
export type Mount = {
  /** The name of the pool on this file system. */
  readonly name?: string
  /** Whether the pool is no longer configured, so that the store copies out the data that it still needs. */
  readonly isLeaving?: boolean
  readonly isAway: boolean
  /** Runs `work`, but fails with IO as soon as the file system is unavailable. Work that has begun is not cancelled. */
  guard<T>(work: () => Promise<T>): Promise<T>
  /**
   * Works like `guard`, for calls that may be numerous. Their concurrency is limited, because each call that hangs
   * occupies a thread.
   */
  read<T>(work: () => Promise<T>): Promise<T>
}

/** The mount of the data folder, which is always available. */
export const ALWAYS_THERE: Mount = { isAway: false, guard: (work) => work(), read: (work) => work() }
