/** The named scenarios of the simulated cores, and the setup of one seed. */
import { type RaftScenario, setupFor } from './scenario.ts'
import { JEPSEN } from './scenarios/jepsen.ts'
import { PARTIAL } from './scenarios/partial.ts'
import { UPGRADE } from './scenarios/upgrade.ts'
import { WAN } from './scenarios/wan.ts'
import { drawn, type Setup } from './setup.ts'

export const SCENARIOS: readonly RaftScenario[] = [...JEPSEN, ...PARTIAL, ...UPGRADE, ...WAN]

/** Default length of a seed with random faults. */
const MINUTES = 2

export const scenarioNamed = (name: string): RaftScenario | undefined =>
  SCENARIOS.find((each) => each.name === name)

/** Returns the setup for a seed of the named scenario, or a setup with random faults if no scenario is named. */
export function setupOf(scenario: string | undefined, seed: number, minutes: number | undefined): Setup {
  const named = scenario === undefined ? undefined : scenarioNamed(scenario)
  return named === undefined ? drawn(seed, minutes ?? MINUTES) : setupFor(named, seed)
}
