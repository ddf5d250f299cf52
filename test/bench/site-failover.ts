/** Three sites with a VM that has `failover: site`: how long a takeover takes, what it loses, and what the lease costs in traffic. */
import { randomInt } from 'node:crypto'
import { setImmediate, setTimeout as sleep } from 'node:timers/promises'
import { SITE_LEASE_RENEW_MS } from '../../protocols/limits.ts'
import { runSeed } from '../../simulator/scenario.ts'
import { siteFailover as scenario } from '../../simulator/scenarios/site-failover/scenario.ts'
import {
  FROZEN_MS,
  LINK,
  type Loss,
  LOST_MS_MAX,
  RPO_MS,
  type Takeover,
  ThreeSites,
  VM,
} from '../faults/failover/three-sites.ts'
import { keepLogs } from '../faults/kept-logs.ts'
import { type Bench, lower, median, type Options, type Row, row } from './bench.ts'
import { leaseTraffic } from './site-failover/lease-traffic.ts'

const NONE = { must: 0, aim: 0 }
/** The trials repeat this order, so that each of the two sites is lost in both ways. */
const LOSSES: readonly Loss['how'][] = ['powered off', 'cut off', 'cut off', 'powered off']

type Measured = { readonly rows: Row[]; readonly note: string }

/** These cases share one lab. The lease is measured first, while the mesh has no history to catch up on. */
const LAB_CASES = { lease: leaseTraffic, real: takeovers }

export const siteFailover: Bench = async (options) => {
  // A case may be followed by its argument, as in `simulated:1234`.
  const isWanted = (name: string): boolean => name.startsWith(options.only?.split(':')[0] ?? '')
  const labCases = Object.entries(LAB_CASES).filter(([name]) => isWanted(name))
  const isImpossible = labCases.length > 0 && process.getuid?.() !== 0
  const results = labCases.length === 0 || isImpossible ? [] : await inSites(labCases, options)
  if (isWanted('simulated')) results.push(await seeds(options))
  const rows = results.flatMap((each) => each.rows)
  const note = results.map((each) => each.note).join(' ')
  if (!isImpossible) return { rows, note }
  return { rows, note: `The real sites need root, for namespaces and disks. ${note}`, impossible: true }
}

async function inSites(
  cases: readonly [string, (sites: ThreeSites, options: Options) => Promise<Measured>][],
  options: Options,
): Promise<Measured[]> {
  const sites = await ThreeSites.open()
  const link = `${sites.lab.link}, ${LINK.rateMbit} Mbit/s, ${LINK.rttMs} ms round trip`
  const results: Measured[] = [{ rows: [], note: `Three sites in namespaces on one machine (${link}).` }]
  let isFine = false
  try {
    for (const [name, measure] of cases) {
      options.print(name)
      const { note, rows } = await measure(sites, options)
      results.push({ rows, note: `${name}: ${note}` })
    }
    isFine = results.every(({ rows }) => rows.every(({ holds }) => holds))
    return results
  } finally {
    if (!isFine) options.print(`logs: ${keepLogs(sites.mesh)}`)
    await sites.close()
  }
}

/** Each trial loses the site that has taken the VM over in the trial before. */
async function takeovers(sites: ThreeSites, { print, quick }: Options): Promise<Measured> {
  const count = quick ? 2 : 20
  const trials: (Takeover & Pick<Loss, 'how'>)[] = []
  const rule = `--replica hill --rpo ${RPO_MS / 1_000}s --failover site`
  await sites.type(sites.peer('crane'), `vm protect ${VM} ${rule}`)
  let roles = await sites.armed()
  for (let trial = 0; trial < count; trial++) {
    const how = LOSSES[trial % LOSSES.length] as Loss['how']
    if (trial === 0 || !quick) await sites.writePastMerge(roles)
    // A replica has just arrived. The wait lets the losses meet replicas of all ages.
    if (!quick) await sleep(randomInt(RPO_MS / 2))
    const loss = await sites.lose(roles, how, (trial / count) * SITE_LEASE_RENEW_MS)
    await sites.takenOver(loss)
    print(`${loss.holder.site} runs it after ${(sites.measure(loss).firstTickMs / 1_000).toFixed(1)} s`)
    roles = await sites.bringBack(loss)
    const { firstTickMs, isDoubleRun, lastTickMs, lostMs } = sites.measure(loss)
    trials.push({ firstTickMs, how, isDoubleRun, lastTickMs, lostMs })
    const [first, last, lost] = [firstTickMs, lastTickMs, lostMs].map((ms) => (ms / 1_000).toFixed(1))
    const times = `last tick after ${last} s, first tick at ${loss.holder.site} after ${first} s`
    print(`${loss.host.site} ${how}: ${times}, ${lost} s lost${isDoubleRun ? ', DOUBLE RUN' : ''}`)
  }
  const firstTicks = trials.map(({ firstTickMs }) => firstTickMs / 1_000)
  const freezes = trials.filter(({ how }) => how === 'cut off').map(({ lastTickMs }) => lastTickMs / 1_000)
  const losses = trials.map(({ lostMs }) => lostMs / 1_000)
  const lostMax = LOST_MS_MAX / 1_000
  const name = `real, ${count} trials`
  const cuts = `real, ${freezes.length} cut off`
  const earliest = { case: `${cuts}, earliest`, metric: 'frozen_s', value: Math.min(...freezes), unit: 's' }
  const rows = [
    lower(`${name}, longest`, 'first_tick_s', Math.max(...firstTicks), 's', { must: 50, aim: 42 }),
    lower(`${name}, median`, 'first_tick_s', median(firstTicks), 's', { must: 50, aim: 42 }),
    lower(name, 'double_runs', trials.filter(({ isDoubleRun }) => isDoubleRun).length, 'trials', NONE),
    lower(name, 'losses_over_bound', losses.filter((lost) => lost > lostMax).length, 'trials', NONE),
    lower(`${name}, longest`, 'lost_s', Math.max(...losses), 's', { must: lostMax }),
    lower(`${cuts}, latest`, 'frozen_s', Math.max(...freezes), 's', { must: FROZEN_MS.most / 1_000 }),
    row({ ...earliest, better: 'higher', must: FROZEN_MS.least / 1_000 }),
  ]
  const note =
    `the rpo is ${RPO_MS / 1_000} s. The guest runs under TCG, and writes past a merge before ${quick ? 'the first' : 'each'} loss. ` +
    'Half of the losses are power cuts. ' +
    'The losses are spread evenly over the time between two renewals. frozen_s is the last tick after a cut.'
  return { rows, note }
}

async function seeds({ only, print, quick }: Options): Promise<Measured> {
  const count = quick ? 5 : 300
  const given = only?.split(':')[1]
  if (given !== undefined && !/^\d+$/.test(given)) throw new Error(`the first seed is no number: ${given}`)
  const first = given === undefined ? randomInt(1_000_000, 1_000_000_000) : Number(given)
  print(`first seed ${first}`)
  const failures: string[] = []
  let taken = 0
  for (let seed = first; seed < first + count; seed++) {
    const { counts, ok, why } = runSeed(scenario, { seed, peers: scenario.peers }, () => 0)
    taken += counts['takeovers'] ?? 0
    if (!ok) {
      failures.push(why)
      print(`seed ${seed}: ${why}`)
    }
    // A signal such as Ctrl-C is handled only between two seeds.
    await setImmediate()
  }
  const broken = (rule: string): number => failures.filter((why) => why.startsWith(rule)).length
  const doubleRuns = broken('one owner')
  const losses = broken('bounded loss')
  const name = `simulated, ${count} seeds`
  const rows = [
    lower(name, 'double_runs', doubleRuns, 'seeds', NONE),
    lower(name, 'losses_over_bound', losses, 'seeds', NONE),
    // A seed that fails for another reason ends early, and so proves nothing about the two rows above.
    lower(name, 'other_failures', failures.length - doubleRuns - losses, 'seeds', NONE),
  ]
  return { rows, note: `simulated: ${taken} takeovers; --case simulated:${first} repeats these seeds.` }
}
