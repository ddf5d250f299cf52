/**
 * Records test/fixtures/logs/COMMIT.json.br: `node test/upgrade/record-logs.ts COMMIT [SEEDS] [CHECKOUT]`. All that runs is code of that
 * commit: its simulator, its operators and its state machines. A file that is there is never written again.
 *
 * Simulated peers check a command before they propose it, so their logs have few refusals. Each log is therefore also applied
 * disturbed: at another level, with smaller hosts, and with entries that are lost, late or repeated. COMMIT-random.json.br has
 * commands that no simulated operator gives (random-commands.ts).
 */
import { existsSync, writeFileSync } from 'node:fs'
import { join } from 'node:path'
import { brotliCompressSync, constants } from 'node:zlib'
import { MESH as MESH_TODAY } from '../../node/state/mesh-machine.ts'
import { recovered } from '../../node/state/recovery.ts'
import { SITE as SITE_TODAY } from '../../node/state/site-machine.ts'
import { World } from '../../simulator/world.ts'
import type { Random } from '../../simulator/random.ts'
import type { runSeed as RunSeed } from '../../simulator/scenario.ts'
import type { scenarioNamed as ScenarioNamed } from '../../simulator/scenarios.ts'
import {
  applied,
  type Command,
  type Log,
  LOGS_FOLDER,
  type Machines,
  startOf,
} from '../node/state/recorded-logs.ts'
import { GENERATION, PEERS, randomCommand } from './random-commands.ts'
import { FIRST, FOURTH, released, SECOND, THIRD } from './released.ts'

const [commit = '', seeds = '40', root = released(commit)] = process.argv.slice(2)
const load = async <T>(file: string): Promise<T> => (await import(join(root, file))) as T
const machineFile = (group: string): string =>
  commit === FIRST ? 'node/agreement.ts' : `node/state/${group}-machine.ts`
const { MESH } = await load<Machines>(machineFile('mesh'))
const { SITE } = await load<Machines>(machineFile('site'))
const { FEATURE_LEVEL } = await load<{ FEATURE_LEVEL: number }>('protocols/features.ts')
const { runSeed } = await load<{ runSeed: typeof RunSeed }>('simulator/scenario.ts')
const { scenarioNamed } = await load<{ scenarioNamed: typeof ScenarioNamed }>('simulator/scenarios.ts')

/** Copies, because `watch` replaces the `apply` of the originals. */
const machines: Machines = { MESH: { ...MESH }, SITE: { ...SITE } }
/** How many of the seeds each scenario gets. They are few, because an integration test applies every entry. */
const SHARES = sharesOf(commit)
/** What a host may commit in place of its capacity; each makes one check of capacity refuse. */
const SMALL_HOSTS = [
  { memoryMiB: 600 },
  { cpus: 0 },
  { diskBytes: 2 ** 19 },
  { driver: 'none' },
  { driver: 'probing', labels: { rack: '2' } },
  { labels: { rack: '1' } },
]

/** For the kinds of commands; those that the commit lacks are left out. */
const TODAY = { MESH: MESH_TODAY, SITE: SITE_TODAY }
const RANDOM_ENTRIES = 50
/** These give a VM other disks or another host. They are drawn more often, because most of them are refused. */
const TRANSITIONS = ['vm-restore', 'vm-failover', 'pair-set', 'pair-take', 'vm-move', 'vm-take', 'vm-left']

let from = ''
let seen: Log[] = []

/** Releases differ in their scenarios. */
function sharesOf(release: string): Readonly<Record<string, number>> {
  if (release === FIRST) return { 'role/recover-from-minority': 0.025, restore: 0.025 }
  if ([SECOND, THIRD, FOURTH].includes(release))
    return { split: 0.025, points: 0.025, failover: 0.05, volumes: 0.025, fleets: 0.025 }
  return { failover: 0.025, 'site-failover': 0.025, addresses: 0.025, fleets: 0.025, restore: 0.025 }
}

/** Notes what every member applies. A state that was changed in another way, as by a recovery, starts a new log. */
function watch(group: keyof Machines, watched: Machines[keyof Machines]): void {
  const machine = machines[group]
  const logs = new WeakMap<object, { log: Log; state: string }>()
  const encoded = (state: object): string => Buffer.from(machine.state.encode(state)).toString('base64')
  // The state machines of the first release are not told their level.
  watched.apply = (state, command, given, nowMs) => {
    const level = commit === FIRST ? FEATURE_LEVEL : given
    const start = encoded(state)
    const known = logs.get(state)
    const log = known?.state === start ? known.log : { group, from, start, entries: [] }
    if (log !== known?.log) seen.push(log)
    const entry = applied(machine, state, { command: structuredClone(command), level, nowMs })
    log.entries.push(entry)
    logs.set(state, { log, state: encoded(state) })
    return JSON.parse(entry.answer) as ReturnType<typeof machine.apply>
  }
}

/** Most members apply the same entries. */
function distinct(logs: readonly Log[]): Log[] {
  const known = new Set<string>()
  return logs
    .toSorted((a, b) => b.entries.length - a.entries.length)
    .filter(({ entries }) => {
      const before = known.size
      for (const { digest } of entries) known.add(digest)
      return known.size > before
    })
}

function disturbed(log: Log, dice: Random): Log {
  const machine = machines[log.group]
  const state = startOf(machine, log)
  const level = dice.chance(0.5) ? FEATURE_LEVEL : dice.below(FEATURE_LEVEL)
  const entries = log.entries.flatMap(({ command, nowMs }) => {
    const commands = dice.chance(0.04) ? [] : [varied(command, dice)]
    if (dice.chance(0.25)) commands.push(dice.pick(log.entries).command)
    return commands
      .filter((each) => isReadable(log, each, level))
      .map((each) => applied(machine, state, { command: each, level, nowMs }))
  })
  return { ...log, from: `${log.from}, disturbed`, entries }
}

function varied(command: Command, dice: Random): Command {
  if (command.kind === 'host-commit' && dice.chance(0.4)) return { ...command, ...dice.pick(SMALL_HOSTS) }
  if (typeof command['spec'] !== 'string' || !dice.chance(0.2)) return command
  const more = dice.pick([{ labels: { rack: '1' } }, { cpus: 40 }, { disks: [{ sizeMiB: 2 ** 30 }] }])
  return { ...command, spec: JSON.stringify({ ...(JSON.parse(command['spec']) as object), ...more }) }
}

function isReadable({ group }: Log, command: Command, level: number): boolean {
  // The first release refused a spec with volumes before it proposed anything.
  if (commit === FIRST && String(command['spec']).includes('"volume"')) return false
  try {
    machines[group].command.encode(command)
    machines[group].command.encode(command, level)
    return true
  } catch {
    return false
  }
}

function simulated(): Log[] {
  watch('MESH', MESH)
  watch('SITE', SITE)
  const logs: Log[] = []
  for (const [name, share] of Object.entries(SHARES)) {
    const scenario = scenarioNamed(name)
    if (scenario === undefined) throw new Error(`${commit} has no scenario ${name}`)
    for (let seed = 1; seed <= Number(seeds) * share; seed++) {
      from = `${name} ${seed}`
      seen = []
      const { why } = runSeed(scenario, { seed, peers: scenario.peers }, () => 0)
      const dice = new World(seed).random('disturbances')
      logs.push(...distinct(seen).flatMap((log) => [log, disturbed(log, dice)]))
      console.log(`${from}: ${why || 'ok'}`)
    }
  }
  return logs
}

/** Every second log is recovered in its middle. */
function random(group: keyof Machines, seed: number): Log[] {
  const machine = machines[group]
  const dice = new World(seed).random(group)
  const level = dice.chance(0.7) ? FEATURE_LEVEL : dice.below(FEATURE_LEVEL)
  const state = machine.empty()
  const first =
    group === 'SITE'
      ? ['host-commit', 'host-commit', 'host-commit', 'vm-create']
      : ['admit', 'found', 'token-create', 'admit']
  const kinds = Object.keys(TODAY[group].rows).concat(
    group === 'SITE' ? [...TRANSITIONS, ...TRANSITIONS] : [],
  )
  return [first, []].map((opening, half) => {
    if (half === 1 && seed % 2 === 0) Object.assign(state, { recovery: recovered(GENERATION, PEERS) })
    const log = {
      group,
      from: `random ${seed}`,
      start: Buffer.from(machine.state.encode(state)).toString('base64'),
      entries: [],
    }
    const entries = [...opening, ...Array.from({ length: RANDOM_ENTRIES }, () => dice.pick(kinds))]
      .map((kind) => randomCommand(kind, dice))
      .filter((command) => isReadable(log, command, level))
      .map((all, nowMs) =>
        applied(machine, state, {
          command: machine.command.decode(machine.command.encode(all)),
          level,
          nowMs,
        }),
      )
    return { ...log, entries }
  })
}

function write(name: string, logs: () => Log[]): void {
  const file = join(LOGS_FOLDER, `${name}.json.br`)
  const params = { [constants.BROTLI_PARAM_QUALITY]: 9, [constants.BROTLI_PARAM_LGWIN]: 24 }
  if (!existsSync(file)) writeFileSync(file, brotliCompressSync(JSON.stringify(logs()), { params }))
}

write(`${commit}-random`, () =>
  Array.from({ length: Number(seeds) }, (_, seed) => [
    ...random('MESH', seed),
    ...random('SITE', seed),
  ]).flat(),
)
write(commit, simulated)
