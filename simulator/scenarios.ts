/** All scenarios, in the order of `--help`. */
import { leasesMonth } from './leases/month.ts'
import { leases } from './leases/scenario.ts'
import type { Scenario } from './scenario.ts'
import { failover } from './scenarios/failover.ts'
import { fleets } from './scenarios/fleets.ts'
import { follow } from './scenarios/follow.ts'
import { links } from './scenarios/links.ts'
import { live } from './scenarios/live.ts'
import { mesh } from './scenarios/mesh.ts'
import { split } from './scenarios/split.ts'
import { quiet } from './scenarios/quiet.ts'
import { recover } from './scenarios/recover.ts'
import { restore } from './scenarios/restore.ts'
import { ROLES } from './scenarios/roles.ts'
import { scale } from './scenarios/scale.ts'
import { siteFailover } from './scenarios/site-failover/scenario.ts'
import { sleep } from './scenarios/sleep.ts'
import { addresses } from './scenarios/addresses.ts'

export const SCENARIOS: readonly Scenario[] = [
  mesh,
  links,
  live,
  failover,
  siteFailover,
  leases,
  leasesMonth,
  recover,
  follow,
  restore,
  split,
  addresses,
  fleets,
  quiet,
  sleep,
  scale,
  ...ROLES,
]

export const scenarioNamed = (name: string): Scenario | undefined =>
  SCENARIOS.find((each) => each.name === name)
