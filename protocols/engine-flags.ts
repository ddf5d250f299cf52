/**
 * A peer starts with flags of V8 that save memory (node/godwit.js). Two of them cost a fast transfer up to 40 % of its speed: without the
 * baseline compiler its code is interpreted for longer, and its buffers trigger one full collection after the other. So they are lifted
 * while bulk flows, over the network or through the store alone.
 */
import { setFlagsFromString } from 'node:v8'

const PERIOD_MS = 10_000

/**
 * A flag is lifted from when so many bytes have flowed in one period, until the end of a period with fewer.
 *
 * V8 considers a function for the baseline compiler at about its eighth call, and then not before its 3,000th. So that compiler must be
 * on from the first chunk, or the code that runs once for each chunk is interpreted for most of a GiB.
 *
 * V8 counts buffers against the room that it gives a heap to grow. Left to itself it would mark the whole heap for about every 10 MiB of
 * them, which takes more CPU than zstd.
 */
const FLAGS = [
  { lean: '--no-sparkplug', fast: '--sparkplug', fromBytes: 128 * 1024 },
  { lean: '--heap-growing-percent=10', fast: '--heap-growing-percent=300', fromBytes: 8 * 1024 ** 2 },
] as const

const isLean = FLAGS.every(({ lean }) => process.execArgv.includes(lean))
const lifted = new Set<(typeof FLAGS)[number]>()
let counted = 0
let period: NodeJS.Timeout | undefined

export function noteBulk(bytes: number): void {
  if (!isLean) return
  counted += bytes
  period ??= setTimeout(endPeriod, PERIOD_MS).unref()
  if (lifted.size === FLAGS.length) return
  for (const flag of FLAGS) {
    if (counted < flag.fromBytes || lifted.has(flag)) continue
    lifted.add(flag)
    setFlagsFromString(flag.fast)
  }
}

function endPeriod(): void {
  for (const flag of lifted) {
    if (counted >= flag.fromBytes) continue
    lifted.delete(flag)
    setFlagsFromString(flag.lean)
  }
  counted = 0
  period = lifted.size > 0 ? period?.refresh() : undefined
}
