/**
 * A peer starts with flags of V8 that save memory (node/godwit.js). Two of them cost a fast transfer up to 40 % of its speed: without the
 * baseline compiler its code is interpreted for longer, and its buffers trigger one full collection after the other. So they are lifted
 * while much bulk flows, over the network or through the store alone.
 */
import { setFlagsFromString } from 'node:v8'

const LEAN = ['--no-sparkplug', '--heap-growing-percent=10']
const FAST = ['--sparkplug', '--heap-growing-percent=0']
/** So many bytes in such a time count as much. */
const BUSY = { bytes: 32 * 1024 ** 2, ms: 10_000 }

const isLean = LEAN.every((flag) => process.execArgv.includes(flag))
let [counted, isFast] = [0, false]
let period: NodeJS.Timeout | undefined

export function noteBulk(bytes: number): void {
  if (!isLean) return
  counted += bytes
  period ??= setTimeout(endPeriod, BUSY.ms).unref()
  if (counted >= BUSY.bytes) use(true)
}

function endPeriod(): void {
  use(counted >= BUSY.bytes)
  counted = 0
  period = isFast ? period?.refresh() : undefined
}

function use(fast: boolean): void {
  if (fast !== isFast) setFlagsFromString((fast ? FAST : LEAN).join(' '))
  isFast = fast
}
