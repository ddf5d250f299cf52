/** One run: a mesh, steps from a shuffled deck until the time is up, and the last checks. It ends at the first thing that is wrong. */
import { writeFileSync } from 'node:fs'
import { random } from '../../../simulator/random.ts'
import { keepLogs } from '../kept-logs.ts'
import { shell } from './drive.ts'
import { checkSnapshots } from './exports.ts'
import type { Guest } from './guest.ts'
import { checkAll, createContainer, createVm } from './guests.ts'
import { type HostPlan, TIERS } from './layout.ts'
import { countMerges } from './merges.ts'
import { checkRoomComesBack } from './room.ts'
import { FAULTS, STEPS } from './steps/all.ts'
import { tryAllIsWell } from './steps/claims.ts'
import type { Step } from './steps/step.ts'
import { World } from './world.ts'

export type Run = {
  readonly seed: number
  readonly minutes: number
  readonly steps: number
  readonly thresholds: keyof typeof TIERS
  /** The name of each step, as often as it is to be met in one round. */
  readonly deck: readonly string[]
  readonly hosts: readonly HostPlan[]
}

type Print = (line: string) => void

/** Of the steps that take a VM or a container. */
const CONTAINER_SHARE = 0.25
const SIGNALS = ['SIGINT', 'SIGTERM'] as const

/** @returns Whether all was right. */
export async function runOnce(run: Run, print: Print): Promise<boolean> {
  const world = new World(TIERS[run.thresholds])
  print(`seed ${run.seed}, ${run.thresholds} thresholds`)
  for (const { fileSystems, hasNas, name, site, store } of run.hosts)
    print(
      `  ${site}/${name}: data folder on ${fileSystems.default}, pool on ${hasNas ? 'NFS 4.2' : fileSystems.bulk}, store ${store}`,
    )
  const summarize = (): void => world.tally.summary(Object.keys(STEPS)).forEach((line) => print(line))
  const interrupt = (): void => {
    print(`interrupted; logs: ${keepLogs(world.mesh)}`)
    summarize()
    void world.close().finally(() => process.exit(130))
  }
  for (const signal of SIGNALS) process.on(signal, interrupt)
  try {
    await world.open(run.hosts)
    using _ = countMerges(world)
    await takeSteps(world, run, print)
    await checkAll(world, 'at the end')
    await tryAllIsWell(world)
    for (const guest of world.guests) await checkSnapshots(world, guest)
    print(await checkRoomComesBack(world))
    world.checkPeers()
    return true
  } catch (error) {
    if (world.isClosing) return false
    world.note(`FAILED: ${(error as Error).stack}`)
    print(`FAILED: ${(error as Error).message}`)
    for (const host of world.hosts) host.lastWords().forEach((line) => print(`  ${host.name}: ${line}`))
    await describeHosts(world)
    print(`logs: ${keepLogs(world.mesh)}`)
    return false
  } finally {
    if (!world.isClosing) summarize()
    await world.close()
    for (const signal of SIGNALS) process.off(signal, interrupt)
  }
}

/**
 * Each round has every card once, and begins with one of each kind, so that a short run meets as many kinds as it can.
 * An even seed and the next one draw those from opposite ends of the same deck, so that two short runs complement each other.
 */
function* draw({ deck, seed }: Run): Generator<string> {
  const dice = random(Math.floor(seed / 2), 'deck')
  const repeats = deck.filter((name, index) => deck.indexOf(name) !== index)
  for (;;) {
    const kinds = dice.shuffle([...new Set(deck)])
    yield* [...(seed % 2 === 0 ? kinds : kinds.reverse()), ...dice.shuffle(repeats)]
  }
}

async function takeSteps(world: World, run: Run, print: Print): Promise<void> {
  const { tally, tier } = world
  const endMs = Date.now() + run.minutes * 60_000
  let number = 0
  for (const name of draw(run)) {
    if (++number > run.steps || Date.now() > endMs) return
    const step = STEPS[name] as Step
    const startedMs = Date.now()
    world.note(`step ${number}: ${name}`)
    world.dice = random(run.seed, `step ${number}`)
    world.dryRunDice = random(run.seed, `dry runs of step ${number}`)
    const wantsMerge = world.dice.chance(0.2) || tally.stepsInMerges < tier.mergingShare * number
    try {
      const guest = await guestFor(world, step)
      world.merging = wantsMerge ? 'wanted' : 'no'
      await takeStep(world, step, guest)
      const isInMerge = (world.merging as World['merging']) === 'begun'
      tally[name in FAULTS ? 'faults' : 'operations'].add(name)
      if (isInMerge) tally.stepsInMerges++
      const seconds = ((Date.now() - startedMs) / 1_000).toFixed(0)
      print(
        `ok ${String(number).padStart(4)}  ${name} (${guest.name}${isInMerge ? ', during a merge' : ''}; ${seconds} s)`,
      )
    } catch (cause) {
      throw new Error(`step ${number}, ${name}: ${(cause as Error).message}`, { cause })
    }
  }
}

async function takeStep(world: World, step: Step, guest: Guest): Promise<void> {
  await step.run(world, guest)
  world.mergingHost = undefined
  world.checkPeers()
  const unused = step.uses?.filter((method) => !world.tally.methods.has(method)) ?? []
  if (unused.length > 0) throw new Error(`its row says that it uses ${unused.join(', ')}, but no command has`)
}

async function guestFor(world: World, { takes }: Step): Promise<Guest> {
  const { dice } = world
  const isContainer = takes === 'container' || (takes === 'either' && dice.chance(CONTAINER_SHARE))
  const fitting = world.guests.filter((guest) => guest.isContainer === isContainer)
  if (fitting.length === 0)
    return isContainer ? createContainer(world, dice.pick(world.harbour)) : createVm(world)
  const guest = dice.pick(fitting)
  await guest.running()
  return guest
}

/** Writes what each host says of itself, and its files, beside its log. */
async function describeHosts(world: World): Promise<void> {
  for (const { drives, isUp, name, peer } of world.hosts) {
    const parts: string[] = []
    const commands = [
      'status',
      'vm list -o wide',
      'df',
      'events --limit 100',
      ...world.guests.map(({ id }) => `vm points ${id}`),
    ]
    for (const line of isUp ? commands : []) {
      const { err, out } = await world.mesh.godwit(peer, line.split(' '))
      parts.push(`$ godwit ${line}\n${out}${err}`)
    }
    const folders = `${drives.default.folder} ${drives.bulk.folder}`
    const files = [
      `df -m ${folders}`,
      `find ${folders} -type f -printf '%k KiB, %n links, inode %i: %p\\n'`,
      `find ${folders} -name disks.json -print -exec cat {} ';'`,
    ]
    parts.push(await shell(...files.map((line) => `${line} 2>&1 || :`)))
    writeFileSync(world.path(`${name}.txt`), parts.join('\n'))
  }
}
