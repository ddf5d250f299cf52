/** Causes merges, waits for their states, and counts them. It learns of them from `disks.json`, which a peer writes at each state. */
import { statSync } from 'node:fs'
import { join } from 'node:path'
import { setTimeout as sleep } from 'node:timers/promises'
import { layerName } from '../../../node/drivers/qemu/disks/files/layers.ts'
import type { Guest } from './guest.ts'
import { type Host, layersIn } from './host.ts'
import { patiently } from './patience.ts'
import { dataMiB, MIB } from './sectors.ts'
import type { World } from './world.ts'
import { drawWrite, noise } from './writes.ts'

const STATES = ['frozen', 'hashed', 'taken', 'merged'] as const
type State = (typeof STATES)[number]

/** A state may last for a few milliseconds only. */
const LOOK_MS = 4
const COUNT_MS = 200
/** The lab does not wait longer for a merge whose base is shared, which may rightly never go on. */
const STANDSTILL_MS = 20_000
/** In one merge. */
const READS_MAX = 30
/** A peer looks at its overlays every 5 s when a merge takes 32 MiB, and in proportion more often below that. */
const PEER_LOOK_MS_PER_MIB = 5_000 / 32
/** A merge that has not begun after so many looks of the peer is not coming: its base is shared, or the machine is slow. */
const PEER_LOOKS = 6

type Merges = {
  /** How many have begun. */
  readonly begun: number
  /** Of the one in progress. */
  readonly state: State
  /** It changes with each state, and whenever a step has dropped blocks from the frozen overlay. */
  readonly progress: string
}

function mergesOf(host: Host, guest: Guest): Merges {
  const folder = host.folderOf(guest.id)
  const all = layersIn(folder)
  const begun = all.reduce((sum, layers) => sum + (layers?.number ?? 0), 0)
  const slot = all.findIndex((layers) => layers !== undefined && layers.state !== 'merged')
  const { number = 0, state = 'merged' } = all[slot] ?? {}
  const frozen = statSync(join(folder?.path ?? '', layerName(slot, number)), { throwIfNoEntry: false })
  return { begun, state, progress: `${state} ${frozen?.mtimeMs}` }
}

/** Waits until a merge has gone on from where it is now, or has ended. */
async function nextProgress(host: Host, guest: Guest): Promise<void> {
  const { progress, state } = mergesOf(host, guest)
  const endMs = Date.now() + STANDSTILL_MS
  if (state === 'merged') return
  while (mergesOf(host, guest).progress === progress && Date.now() < endMs) await sleep(LOOK_MS)
  await checkMergeGoesOn(host, guest, progress)
}

/** @throws Error if a merge stays at this progress. Only a merge that is `hashed` may wait, because its base may be shared. */
function checkMergeGoesOn(host: Host, guest: Guest, progress: string): Promise<void> {
  return patiently(`the merge of ${guest.name} at ${host.name} to go on`, () => {
    const now = mergesOf(host, guest)
    return now.progress !== progress || now.state === 'merged' || now.state === 'hashed'
  })
}

export const isMerging = (host: Host, guest: Guest): boolean => mergesOf(host, guest).state !== 'merged'

/** Has the guest write enough for a merge: mostly noise, and then zeros and scattered blocks on top of it. */
export async function writeForMerge({ dice, tier }: World, guest: Guest): Promise<void> {
  const { disks } = guest
  const disk = dice.pick([0, ...disks.keys()])
  const stamps = disks[disk] ?? new Uint32Array()
  // A base that other disks share is copied for a merge, and only once the overlay has half of its size.
  const mib = Math.max(tier.mergeMiB * (1.1 + dice() / 2), dataMiB([stamps]) * 0.55)
  const count = Math.min(stamps.length - MIB, Math.ceil(mib * MIB))
  const room = stamps.length - MIB - count
  // The first merge of a disk is special if it makes the base longer.
  const isFirst = mergesOf(guest.host, guest).begun === 0
  const sector = MIB + (dice.chance(isFirst ? 0.8 : 0.2) ? room : dice.below(room / 8) * 8)
  await guest.write(noise({ disk, sector, count }))
  for (let more = guest.isContainer ? 0 : dice.below(3); more > 0; more--)
    await guest.write(drawWrite(dice, disks, 0.5))
}

/**
 * Causes a merge, and returns when it has reached a state.
 *
 * @param at The guest's host, or its standby. @returns Whether the merge has begun.
 */
export async function mergeUntil(
  world: World,
  guest: Guest,
  state: State,
  at = guest.host,
): Promise<boolean> {
  const before = mergesOf(at, guest).begun
  await writeForMerge(world, guest)
  const endMs = Date.now() + PEER_LOOKS * PEER_LOOK_MS_PER_MIB * world.tier.mergeMiB
  for (let now = mergesOf(at, guest); ; now = mergesOf(at, guest)) {
    const hasBegun = now.begun > before
    if (hasBegun && STATES.indexOf(now.state) >= STATES.indexOf(state)) return true
    if (Date.now() > endMs + (hasBegun ? 3 * STANDSTILL_MS : 0)) {
      await checkMergeGoesOn(at, guest, now.progress)
      return hasBegun
    }
    await sleep(LOOK_MS)
  }
}

/** What a step calls just before its command or its fault. If the step is to begin during a merge, it returns during one. */
export async function perhapsInMerge(world: World, guest: Guest, at = guest.host): Promise<void> {
  if (world.merging !== 'wanted') return
  const state = world.dice.pick(['frozen', 'frozen', 'hashed', 'taken', 'taken'] as const)
  await mergeUntil(world, guest, state, at)
  // Half of these get past the first step, which has changed the base.
  if (state === 'taken' && world.dice.chance(0.5)) await nextProgress(at, guest)
  world.merging = isMerging(at, guest) ? 'begun' : 'no'
  world.mergingHost = at
  world.note(`the merge of ${guest.name} at ${at.name} is ${mergesOf(at, guest).state}`)
}

/**
 * Has the guest read all its disks at the states and steps of one merge. It leaves some of them out, because QEMU caches the tables of
 * an overlay at a read, and would then not see what the next step does to them.
 */
export async function readThroughMerge(world: World, guest: Guest): Promise<void> {
  const { dice } = world
  const { host } = guest
  const first = dice.pick(['frozen', 'taken', 'taken'] as const)
  await mergeUntil(world, guest, first)
  if (first === 'taken') await nextProgress(host, guest)
  for (let looks = 0; looks < READS_MAX && isMerging(host, guest); looks++) {
    if (looks === 0 || dice.chance(0.6)) await readAtThisInstant(world, guest)
    await nextProgress(host, guest)
  }
  await guest.check('after a merge')
}

/** The peer is stopped so that the instant lasts. A read may need the peer, which therefore goes on after a second in any case. */
async function readAtThisInstant(world: World, guest: Guest): Promise<void> {
  const signal = (name: NodeJS.Signals): void => void guest.host.peer.process?.kill(name)
  // A container gets its orders through the peer.
  if (!guest.isContainer) signal('SIGSTOP')
  const timer = setTimeout(() => signal('SIGCONT'), 1_000)
  const { state } = mergesOf(guest.host, guest)
  try {
    await guest.check(`while its merge is ${state}`)
  } finally {
    clearTimeout(timer)
    signal('SIGCONT')
  }
  if (state === 'merged') return
  world.tally.readsInMerges++
  world.merging = 'begun'
}

/** Counts the merges of all guests and standbys until it is disposed of. */
export function countMerges({ hosts, tally }: World): Disposable {
  const numbers = new Map<string, number>()
  const timer = setInterval(() => {
    for (const folder of hosts.flatMap((host) => host.diskFolders()))
      for (const [slot, layers] of layersIn(folder).entries()) {
        const key = `${folder.path} ${slot}`
        const number = layers?.number ?? 0
        // Disks that are seen for the first time may have had their merges under another name.
        tally.merges += Math.max(0, number - (numbers.get(key) ?? number))
        numbers.set(key, number)
      }
  }, COUNT_MS)
  return { [Symbol.dispose]: () => clearInterval(timer) }
}
