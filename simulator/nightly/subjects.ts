/**
 * The simulations of a nightly run: the `chain` scenario (a retail chain's sites), every scenario of whole peers, and
 * the Raft cores under random faults and in each scenario.
 */
import { type Thread, runHere } from '../batch.ts'
import { CHAIN, printFinding } from '../chain/kind.ts'
import { PEERS } from '../peers.ts'
import { CORES } from '../raft/cores.ts'
import { runSetup } from '../raft/run.ts'
import { SCENARIOS as RAFT_SCENARIOS, setupOf } from '../raft/scenarios.ts'
import { shrink } from '../raft/shrink.ts'
import { SCENARIOS } from '../scenarios.ts'
import { fewestPeers } from './fewest-peers.ts'

type Outcome = {
  /** The reason why the seed failed, or an empty string if it passed. */
  readonly why: string
  readonly hash: string
  readonly cpuMs: number
  /** How often the run reached each of the situations that its scenario is meant to cover. */
  readonly moments: Readonly<Record<string, number>>
}

export type Subject = {
  readonly name: string
  /** The command that repeats a seed. */
  again(seed: number): string
  run(thread: Thread, seed: number): Promise<Outcome>
  /** The smallest case found that fails in the same way, and the command that repeats it. Blocks this thread. */
  shrink(seed: number, why: string): Smaller
}

export type Smaller = { readonly what: string; readonly again: string; readonly setup?: object }

const wholePeers: readonly Subject[] = SCENARIOS.map(({ name, peers }) => {
  const job = { scenario: name, peers, firstSeed: 1, seeds: 1 }
  const again = (seed: number, count = peers): string =>
    `npm run simulate -- ${name} --peers ${count} --seed ${seed}`
  return {
    name,
    again,
    run: (thread, seed) => thread.run(PEERS, job, seed),
    shrink(seed, why) {
      const attempt = (count: number): string => runHere(PEERS, { ...job, peers: count }, seed).why
      const count = fewestPeers(peers, why, attempt)
      return { what: `${count} of ${peers} peers`, again: again(seed, count) }
    },
  }
})

const cores: readonly Subject[] = [undefined, ...RAFT_SCENARIOS.filter(({ isLong }) => isLong !== true)].map(
  (scenario) => {
    const which = scenario === undefined ? {} : { scenario: scenario.name }
    const flag = scenario === undefined ? '' : ` --scenario ${scenario.name}`
    const again = (seed: number): string => `npm run simulate -- raft${flag} --seed ${seed}`
    return {
      name: scenario === undefined ? 'raft' : `raft ${scenario.name}`,
      again,
      async run(thread, seed) {
        const report = await thread.run(CORES, { ...which, firstSeed: 1, seeds: 1 }, seed)
        return { ...report, moments: {} }
      },
      shrink(seed, why) {
        const { setup, tries } = shrink(
          setupOf(scenario?.name, seed, undefined),
          why,
          (each) => runSetup(each, () => 0).report,
        )
        const what = `${setup.hosts} hosts and ${setup.faults.length} faults, in ${tries} runs`
        return { what, again: 'npm run simulate -- raft --setup FILE', setup }
      },
    }
  },
)

const chain: Subject = {
  name: 'chain',
  again: (seed) => `npm run simulate -- chain --seed ${seed} --no-shrink`,
  async run(thread, seed) {
    const { cpuMs, findings, hash } = await thread.run(CHAIN, { shops: 3, firstSeed: 1, seeds: 1 }, seed)
    return { why: findings.map(printFinding).join('; '), hash, cpuMs, moments: {} }
  },
  shrink: (seed) => ({
    what: 'the script that this prints',
    again: `npm run simulate -- chain --seed ${seed}`,
  }),
}

export const SUBJECTS: readonly Subject[] = [chain, ...wholePeers, ...cores]
