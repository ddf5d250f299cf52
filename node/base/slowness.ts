/**
 * Measures how many times as long the work of a move takes on this host as on the reference: a 2 GHz Xeon without SHA instructions, which
 * compresses and hashes the sample below in REFERENCE_MS while it works for a forecast. A host is slower if its CPUs are, and if guests or other programs keep them busy.
 */
import { hash } from 'node:crypto'
import { availableParallelism, cpus, loadavg } from 'node:os'
import { zstdCompressSync } from 'node:zlib'

const REFERENCE_MS = 1.8
/** A CPU is half as fast while the other thread of its core works. So the sample is timed now and then, and the median counts. */
const TRIES = { everyMs: 100, most: 50 }
/** A move keeps this many CPUs of a host busy. */
const WANTED_CPUS = 1.5

/** @returns Ends the measurement, with the result for the time since this call. It need not be called. */
export function watchSlowness(): () => number {
  const before = { ms: performance.now(), spareMs: spareMs() }
  // It compresses to a half, and is so small that the kernel seldom interrupts its work.
  const sample = new Uint32Array(16 * 1024).map((_, at) => Math.imul(at, at ^ (at >> 5)) % 4_093)
  const times = [timeWork(sample)]
  const timer = setInterval(() => {
    if (times.push(timeWork(sample)) >= TRIES.most) clearInterval(timer)
  }, TRIES.everyMs).unref()
  return () => {
    clearInterval(timer)
    times.push(timeWork(sample), timeWork(sample))
    const medianMs = times.toSorted((a, b) => a - b)[times.length >> 1] as number
    const spareCpus = (spareMs() - before.spareMs) / Math.max(1, performance.now() - before.ms)
    // Where no CPU is idle, the kernel still gives a move its share.
    const sharedCpus = (availableParallelism() * WANTED_CPUS) / (WANTED_CPUS + (loadavg()[0] ?? 0))
    const crowding = Math.max(1, WANTED_CPUS / Math.max(spareCpus, sharedCpus))
    return (crowding * medianMs) / REFERENCE_MS
  }
}

/** The time that the CPUs were idle, or worked for this process. */
function spareMs(): number {
  const { system, user } = process.cpuUsage()
  return cpus().reduce((sum, { times }) => sum + times.idle, (system + user) / 1_000)
}

function timeWork(sample: Uint32Array): number {
  const beganMs = performance.now()
  hash('sha256', sample)
  zstdCompressSync(sample, { chunkSize: sample.byteLength })
  return performance.now() - beganMs
}
