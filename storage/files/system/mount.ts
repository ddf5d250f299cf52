/** A file system that may be missing, or hang, while the peer goes on (node/drivers/common/pools.ts). */
export type Mount = {
  /** Of its pool. */
  readonly name?: string
  /** It is no longer configured, so the store copies out what it still needs. */
  readonly isLeaving?: boolean
  readonly isAway: boolean
  /** Settles as `work` does, or fails with IO once the file system is away. Work that has begun goes on. */
  guard<T>(work: () => Promise<T>): Promise<T>
  /** As `guard`, for a call of which there may be many. Only some run at once, because each that hangs keeps a thread. */
  read<T>(work: () => Promise<T>): Promise<T>
}

/** That of the data folder. */
export const ALWAYS_THERE: Mount = { isAway: false, guard: (work) => work(), read: (work) => work() }
