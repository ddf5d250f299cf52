/**
 * Measures how many times as long the work of a move takes on this host as on the reference: a 2 GHz Xeon without SHA instructions, which
 * compresses and hashes the sample below in REFERENCE_MS. A host is slower if its CPUs are, and if guests or other programs keep them busy.
 */
import { hash } from 'node:crypto'
import { zstdCompressSync } from 'node:zlib'
import { textOf } from './files.ts'

const REFERENCE_MS = 1.8
const TRIES = { everyMs: 100, most: 50 }
/**
 * The quickest tenth of the benchmark's runs shows the speed of a CPU. The other runs may have waited for a CPU, which
 * is counted separately.
 */
const QUICK_SHARE = 0.1
/** The main thread also waits for the peer's own threads. This factor is an estimate of that wait, which does not count as slowness. */
const OWN_CROWDING = 1.3

/** The kernel counts for how long a thread has run, and for how long it has waited for a CPU. */
type Scheduled = { readonly ranNs: number; readonly waitedNs: number }

/**
 * Starts measuring this host's slowness.
 * @returns A function that ends the measurement and returns the slowness since the start. It need not be called.
 */
export function watchSlowness(): () => number {
  const before = scheduled()
  // The sample compresses to half of its size.
  const sample = new Uint32Array(16 * 1024).map((_, at) => Math.imul(at, at ^ (at >> 5)) % 4_093)
  const times = [timeWork(sample)]
  const timer = setInterval(() => {
    if (times.push(timeWork(sample)) >= TRIES.most) clearInterval(timer)
  }, TRIES.everyMs).unref()
  return () => {
    clearInterval(timer)
    times.push(timeWork(sample), timeWork(sample))
    const { ranNs, waitedNs } = scheduled()
    return slownessOf(times, { ranNs: ranNs - before.ranNs, waitedNs: waitedNs - before.waitedNs })
  }
}

export function slownessOf(triesMs: readonly number[], { ranNs, waitedNs }: Scheduled): number {
  const quickMs = triesMs.toSorted((a, b) => a - b)[Math.floor(QUICK_SHARE * triesMs.length)] as number
  const crowding = ranNs > 0 ? Math.max(1, (ranNs + waitedNs) / ranNs / OWN_CROWDING) : 1
  return (crowding * quickMs) / REFERENCE_MS
}

/** Reads the times of the main thread. They are zero on a kernel that does not count them. */
function scheduled(): Scheduled {
  const [ranNs = 0, waitedNs = 0] = textOf('/proc/self/schedstat').split(' ').map(Number)
  return { ranNs, waitedNs }
}

function timeWork(sample: Uint32Array): number {
  const beganMs = performance.now()
  hash('sha256', sample)
  zstdCompressSync(sample, { chunkSize: sample.byteLength })
  return performance.now() - beganMs
}
