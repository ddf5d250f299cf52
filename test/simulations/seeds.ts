/** Runs seeds of a scenario one after the other, in this process: more threads would each load and compile the simulator again. */
import type { ExecutionContext } from 'ava'
import { runHere } from '../../simulator/batch.ts'
import { PEERS } from '../../simulator/peers.ts'
import { LONG } from '../tier.ts'

type Job = Parameters<typeof PEERS.run>[0]

type Seeds = Omit<Job, 'firstSeed'> & {
  readonly firstSeed?: number
  /** The seeds that run without `GODWIT_LONG=1`; the first by default. */
  readonly kept?: readonly number[]
}

/**
 * Each seed must hold.
 * @returns The moments that no seed reached.
 */
export function seedsHold(
  t: ExecutionContext,
  { firstSeed = 1, kept = [firstSeed], ...job }: Seeds,
): readonly string[] {
  t.timeout(300_000)
  const batch = Array.from({ length: job.seeds }, (_, index) => firstSeed + index)
  const seeds = LONG ? [...new Set([...batch, ...kept])] : kept
  const all = { ...job, firstSeed, seeds: seeds.length }
  const reports = seeds.map((seed) => runHere(PEERS, all, seed))
  t.deepEqual(
    reports.flatMap(({ ok, seed, trace, why }) => (ok ? [] : [`seed ${seed}: ${why}\n${trace.join('\n')}`])),
    [],
  )
  const { cpuMs, missing, virtualMs } = PEERS.total(all, reports, 0)
  t.log(`${virtualMs / 1_000} virtual s in ${cpuMs / 1_000} s of CPU`)
  return missing
}

/** Each seed must hold, and the whole batch must reach every moment of the scenario. */
export function seedsReachAll(t: ExecutionContext, seeds: Seeds): void {
  const missing = seedsHold(t, seeds)
  if (LONG || seeds.seeds === 1) t.deepEqual(missing, [])
}
