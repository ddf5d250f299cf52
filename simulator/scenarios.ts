/**
 * All scenarios, in the order of `--help`.
 *
 * These scenarios overlap with `chain`, and each has something that `chain` lacks:
 *
 *   live                         a fault aimed at each phase of a move, and the check that moves leave nothing behind
 *   split                        cuts and recoveries aimed at a move in progress
 *   role/recover-from-minority   the loss of most voters during constant moves, and how soon a write without a quorum is refused
 *   restore                      data folders that are put back from a backup, and refused until `peer replace`
 *   failover                     clocks that drift by 10 %, and restored logs and data folders under armed VMs
 *   leases                       late messages, restores and recoveries aimed at each rule of the lease inside a site
 *   leases-day                   the check that upgrades, short crashes, elections and WAN cuts freeze no armed guest
 *   site-failover                late and lost messages aimed at each rule of the lease between sites, and the bound on lost writes
 *   fleets                       checks of quotas, of local changes, and that a queued command runs once
 *   addresses                    a network that runs out of addresses during recoveries
 *   follow                       a comparison of every entry that a follower receives, under constant compaction
 */
import type { Scenario } from './scenario.ts'
import { failover } from './scenarios/failover.ts'
import { leases } from './scenarios/failover/leases.ts'
import { quietDay } from './scenarios/failover/quiet-day.ts'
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
  quietDay,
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
