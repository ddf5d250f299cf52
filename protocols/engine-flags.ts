/**
 * Lifts V8's memory-saving flags during transfers. A peer starts with these flags (node/godwit.js). Two of them cost a
 * fast transfer up to 40 % of its speed: without the baseline compiler its code is interpreted for longer, and its
 * buffers trigger one full collection after the other. So they are lifted while bulk data flows, over the network or
 * through the store alone.
 */
import { setFlagsFromString } from 'node:v8'

const MIB = 1024 ** 2
const PERIOD_MS = 2_000

/**
 * A memory-saving flag of V8 is lifted once `fromBytes` bytes have flowed in one period, until the end of a period with
 * fewer.
 *
 * V8 considers a function for the baseline compiler at about its eighth call, and then not before its 3,000th. So that
 * compiler must be on from the first chunk, or the code that runs once for each chunk is interpreted for most of a GiB.
 *
 * V8 counts buffers against the room that it gives a heap to grow. Left to itself it marks the whole heap for about
 * every 10 MiB of them, which takes more CPU than zstd. Only work that leaves many buffers behind gets more room,
 * because the heap may then grow fourfold. At lower rates the room stays small, because the garbage of an
 * office that receives replicas all day would otherwise reach 100 MiB.
 */
const FLAGS = [
  { lean: '--no-sparkplug', fast: '--sparkplug', of: 'all', fromBytes: 128 * 1024 },
  { lean: '--heap-growing-percent=10', fast: '--heap-growing-percent=50', of: 'all', fromBytes: 2 * MIB },
  { lean: '--heap-growing-percent=10', fast: '--heap-growing-percent=0', of: 'all', fromBytes: 64 * MIB },
  {
    lean: '--heap-growing-percent=10',
    fast: '--heap-growing-percent=300',
    of: 'garbage',
    fromBytes: 32 * MIB,
  },
] as const

const isLean = FLAGS.every(({ lean }) => process.execArgv.includes(lean))
const lifted = new Set<(typeof FLAGS)[number]>()
const counted = { all: 0, garbage: 0 }
let period: NodeJS.Timeout | undefined

/** @param leavesGarbage The work leaves its buffers to the garbage collector, as the codecs of a move and the assembly of chunks do. */
export function noteBulk(bytes: number, { leavesGarbage = false } = {}): void {
  if (!isLean) return
  counted.all += bytes
  if (leavesGarbage) counted.garbage += bytes
  period ??= setTimeout(endPeriod, PERIOD_MS).unref()
  for (const flag of FLAGS) {
    if (counted[flag.of] < flag.fromBytes || lifted.has(flag)) continue
    lifted.add(flag)
    setFlagsFromString(flag.fast)
  }
}

function endPeriod(): void {
  const ended = [...lifted].filter((flag) => counted[flag.of] < flag.fromBytes)
  for (const flag of ended) {
    lifted.delete(flag)
    setFlagsFromString(flag.lean)
  }
  // Several rows of FLAGS set the same V8 flag, so the fast settings of the rows that are still active are applied again.
  if (ended.length > 0) for (const flag of lifted) setFlagsFromString(flag.fast)
  counted.all = 0
  counted.garbage = 0
  period = lifted.size > 0 ? period?.refresh() : undefined
}
