/**
 * The types that all kinds of simulation share, such as the simulations of whole peers, of a chain of retail shops, and
 * of the Raft cores alone.
 */

/** The seeds to run. */
export type Range = {
  readonly firstSeed: number
  readonly seeds: number
  /** With one thread, seeds run in the calling thread and block it. */
  readonly threads?: number
}

/** The part of a seed's report that every kind has. */
export type Report = { readonly seed: number; readonly ok: boolean; readonly hash: string }

/**
 * A kind of simulation: how to run one seed, sum up many, and print both. `Ran` is a promise if the simulation types
 * real command lines.
 */
export type Kind<Job, Seed extends Report, Total, Ran = Seed> = {
  readonly name: string
  /**
   * Runs one seed.
   * @param cpuMs Returns the CPU time that this thread has used so far. A simulation reads no real clock itself.
   */
  run(job: Job, seed: number, cpuMs: () => number): Ran
  total(job: Job, reports: readonly Seed[], wallMs: number): Total
  seedText(report: Seed): string
  totalText(total: Total): string
}
