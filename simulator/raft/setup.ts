/**
 * The setup of a simulation: its hosts and groups, the behaviour of network and disks, and the faults with their
 * times. `drawn` makes one from a seed (swarm testing: each seed has its own subset of faults, each with its own rate;
 * ranges after TigerBeetle's VOPR). The whole run follows from this value, so a failing one can be shrunk and run
 * again.
 */
import {
  ELECTION_TICKS,
  HEARTBEAT_TICKS,
  LOG_ENTRIES_KEPT,
  SNAPSHOT_EVERY_ENTRIES,
  TICK_MS,
} from '../../protocols/limits.ts'
import type { RaftConfig } from '../../protocols/raft/types.ts'
import { random, type Random } from '../random.ts'
import { FAULTS, type FaultName } from './faults.ts'
import type { DiskRates } from './disk.ts'
import type { NetworkRates } from './network.ts'

type PlannedFault = {
  readonly atUs: number
  readonly fault: FaultName
  /** The fault's own random seed, so that the fault stays the same when earlier faults are left out. */
  readonly dice: number
}

type GroupSetup = {
  readonly name: string
  /** Hosts that found the group, as voters. */
  readonly founders: readonly number[]
  /** The hosts that membership changes may add to the group. */
  readonly spares: readonly number[]
  readonly clients: number
}

export type Setup = {
  readonly seed: number
  /** The scenario that runs beside the faults, if any (scenarios.ts). */
  readonly scenario?: string
  readonly hosts: number
  readonly groups: readonly GroupSetup[]
  readonly tickUs: number
  readonly timing: Pick<RaftConfig, 'electionTicks' | 'heartbeatTicks'>
  readonly bounds: Pick<RaftConfig, 'entriesKept' | 'snapshotPartBytes' | 'maxInflightMsgs'>
  /** A member makes a snapshot after this many applied entries. */
  readonly snapshotEvery: number
  readonly network: NetworkRates
  readonly disk: DiskRates
  readonly clients: {
    /** The mean time between an answer and the client's next operation. */
    readonly thinkUs: number
    readonly keys: number
    readonly reads: number
    /** Whether clients retry an unanswered write within their session. */
    readonly retries: boolean
  }
  /** Whether leaders measure their links, and propose matching Raft timeouts for the group. */
  readonly adaptive?: boolean
  /** Whether every message passes through the codec. Otherwise only messages between hosts of different versions do. */
  readonly codec: boolean
  /** All hosts start with the previous version. */
  readonly olderAtFirst?: boolean
  readonly faults: readonly PlannedFault[]
  /** The virtual time at which faults end. Afterwards every group must recover. */
  readonly safetyUs: number
}

/** The heartbeat interval and election timeout of a group until it has agreed on other values. */
export const PRODUCT_TIMING = { heartbeatTicks: HEARTBEAT_TICKS, electionTicks: ELECTION_TICKS }

/** A millisecond and a second in µs, the unit of all times in a setup. */
const MS = 1_000
const SECOND = 1_000_000

export function drawn(seed: number, minutes: number): Setup {
  const dice = random(seed, 'setup')
  const safetyUs = Math.round(minutes * 60 * SECOND)
  const founders = dice.pick([1, 2, 3, 3, 3, 4, 5, 5, 5, 7])
  const hosts = founders + dice.pick([0, 1, 2, 3, 4])
  const all = Array.from({ length: hosts }, (_, n) => n)
  const sites = dice.pick([0, 0, 1, 2, 3])
  const groups: GroupSetup[] = [
    { name: 'mesh', founders: all.slice(0, founders), spares: all, clients: 1 + dice.below(4) },
    ...Array.from({ length: sites }, (_, n): GroupSetup => {
      const voters = dice.shuffle(all).slice(0, dice.pick([1, 1, 3]))
      return { name: `site/s${n}`, founders: voters.sort((a, b) => a - b), spares: all, clients: 1 }
    }),
  ]
  const network = drawnNetwork(dice)
  const disk = { minUs: dice.pick([50, 500, 5 * MS]), meanUs: dice.pick([100, MS, 10 * MS, 50 * MS]) }
  const tickUs = TICK_MS * MS
  // An election takes two round trips and two writes. With shorter timeouts no leader would ever be elected.
  const electionUs = 3 * (2 * (network.delay.minUs + 2 * network.delay.meanUs) + disk.minUs + 2 * disk.meanUs)
  const electionTicks = Math.max(dice.pick([8, 20, 50, 100]), Math.ceil(electionUs / tickUs))
  const heartbeatTicks = Math.max(1, Math.floor(electionTicks / dice.pick([4, 5, 10])))
  const world: Setup = {
    seed,
    hosts,
    groups,
    tickUs,
    timing: { heartbeatTicks, electionTicks },
    bounds: {
      entriesKept: dice.pick([0, 3, 20, 200]),
      snapshotPartBytes: dice.pick([16, 64, 4_096]),
      maxInflightMsgs: dice.pick([1, 3, 64]),
    },
    snapshotEvery: dice.pick([5, 40, 300, 100_000]),
    network,
    disk,
    clients: {
      thinkUs: dice.pick([20, 100, 300, 1_000]) * MS,
      keys: 1 + dice.below(4),
      reads: dice.pick([0.2, 0.5, 0.8]),
      retries: dice.chance(0.6),
    },
    codec: dice.chance(0.15),
    faults: drawnFaults(dice, safetyUs),
    safetyUs,
  }
  // The versions are drawn from a separate random stream, so that the rest of the seed's setup stays the same.
  const isUpgraded = world.faults.some(({ fault }) => fault === 'upgrade')
  return { ...world, olderAtFirst: isUpgraded && random(seed, 'versions').chance(0.6) }
}

/** Returns a fault-free setup with one group, on which scenarios are based. */
export function still(seed: number, voters: number): Setup {
  const founders = Array.from({ length: voters }, (_, n) => n)
  return {
    seed,
    hosts: voters,
    groups: [{ name: 'mesh', founders, spares: founders, clients: 3 }],
    tickUs: TICK_MS * MS,
    timing: { heartbeatTicks: 10, electionTicks: 50 },
    bounds: { entriesKept: 50, snapshotPartBytes: 4_096, maxInflightMsgs: 64 },
    snapshotEvery: 200,
    network: {
      model: 'datagrams',
      delay: { minUs: MS, meanUs: 2 * MS },
      loss: 0,
      duplicate: 0,
      replay: 0,
      replayUs: SECOND,
      ordered: true,
    },
    disk: { minUs: 500, meanUs: 2 * MS },
    clients: { thinkUs: 100 * MS, keys: 3, reads: 0.5, retries: false },
    codec: false,
    faults: [],
    safetyUs: 50 * SECOND,
  }
}

/**
 * One mesh group and many sites with one voter each, without faults, with the product's timing. The speed benchmark
 * runs it.
 */
export function healthy(seed: number, voters: number, sites: number, seconds: number): Setup {
  const base = still(seed, voters)
  return {
    ...base,
    hosts: voters + sites,
    groups: [
      ...base.groups.map((group) => ({ ...group, clients: 1 })),
      ...Array.from({ length: sites }, (_, n): GroupSetup => {
        return { name: `site/s${n}`, founders: [voters + n], spares: [], clients: 1 }
      }),
    ],
    timing: PRODUCT_TIMING,
    bounds: { entriesKept: LOG_ENTRIES_KEPT },
    snapshotEvery: SNAPSHOT_EVERY_ENTRIES,
    network: { ...base.network, delay: { minUs: 20 * MS, meanUs: 5 * MS } },
    clients: { thinkUs: 10 * SECOND, keys: 10, reads: 0.5, retries: true },
    safetyUs: seconds * SECOND,
  }
}

function drawnNetwork(dice: Random): NetworkRates {
  const some = (most: number): number => (dice.chance(0.5) ? 0 : most * dice() * dice())
  return {
    model: dice.chance(0.2) ? 'streams' : 'datagrams',
    delay: { minUs: dice.pick([100, MS, 10 * MS, 30 * MS]), meanUs: dice.pick([100, MS, 10 * MS, 50 * MS]) },
    loss: some(0.3),
    duplicate: some(0.5),
    replay: some(0.1),
    replayUs: dice.pick([1, 5, 30]) * SECOND,
    ordered: dice.chance(0.2),
  }
}

/** Plans random faults until `safetyUs`. A seed uses about 60 % of the kinds of fault, each at a rate of its own. */
function drawnFaults(dice: Random, safetyUs: number): PlannedFault[] {
  const planned: PlannedFault[] = []
  for (const { name, everySeconds } of FAULTS) {
    if (dice.chance(0.4)) continue
    const [least, most] = everySeconds
    const meanUs = SECOND * least * (most / least) ** dice()
    for (let atUs = 0; ;) {
      atUs += Math.round(meanUs * -Math.log(1 - dice()))
      if (atUs >= safetyUs) break
      planned.push({ atUs, fault: name, dice: dice.below(2 ** 31) })
    }
  }
  return planned.sort((a, b) => a.atUs - b.atUs || a.dice - b.dice)
}
