/**
 * Chooses the chunks to request of an image from outside: the first missing ones that connected peers have, as many as
 * fit the window. webtorrent's own picker examines every piece for every block; with a window it examines few, and the
 * incomplete chunks fit into memory.
 *
 * Invariant: a requested chunk stays requested until it is complete, because its pieces are stored nowhere else. A
 * requested chunk that no peer has any more does not count against the window, as long as all requests fit in twice the
 * window.
 */
export type WindowState = {
  readonly chunks: number
  readonly isHere: (chunk: number) => boolean
  /** The chunks that are requested and not yet complete. */
  readonly requested: ReadonlySet<number>
  /** Returns whether the connected peers have all pieces of the chunk. */
  readonly isAvailable: (chunk: number) => boolean
  /** The number of chunks to keep requested at once, at least 1. */
  readonly window: number
  /** All chunks before this one are complete. */
  readonly from: number
}

/** Returns further chunks to request, in ascending order. */
export function nextChunks({ chunks, isHere, requested, isAvailable, window, from }: WindowState): number[] {
  let inProgress = 0
  for (const chunk of requested) if (isAvailable(chunk)) inProgress++
  const room = Math.min(window - inProgress, 2 * window - requested.size)
  const next: number[] = []
  for (let chunk = from; chunk < chunks && next.length < room; chunk++)
    if (!isHere(chunk) && !requested.has(chunk) && isAvailable(chunk)) next.push(chunk)
  return next
}
