/** Causes merges, waits for their states, and counts them. It learns of them from `disks.json`, which a peer writes at each state. */
import { setTimeout as sleep } from 'node:timers/promises'
import type { Guest } from './guest.ts'
import { type Host, layersIn } from './host.ts'
import { dataMiB, MIB } from './sectors.ts'
import type { World } from './world.ts'
import { drawWrite, noise } from './writes.ts'

const STATES = ['frozen', 'hashed', 'taken', 'merged'] as const
type State = (typeof STATES)[number]

/** A state may last for a few milliseconds only. */
const LOOK_MS = 4
const COUNT_MS = 200
/** A peer looks at its overlays every 5 s when a merge takes 32 MiB, and in proportion more often below that. */
const PEER_LOOK_MS_PER_MIB = 5_000 / 32
/** A merge that has not begun after so many looks of the peer is not coming: its base is shared, or the machine is slow. */
const PEER_LOOKS = 6

/** The number of all merges that have begun for this guest at this host, and the state of the one in progress. */
function mergesOf(host: Host, guest: Guest): { begun: number; state: State } {
  const all = layersIn(host.folderOf(guest.id)).filter((layers) => layers !== undefined)
  const begun = all.reduce((sum, { number }) => sum + number, 0)
  return { begun, state: all.find(({ state }) => state !== 'merged')?.state ?? 'merged' }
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
  const sector = MIB + (dice.chance(0.3) ? room : dice.below(room / 8) * 8)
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
    if (Date.now() > endMs + (hasBegun ? 60_000 : 0)) return hasBegun
    await sleep(LOOK_MS)
  }
}

/** What a step calls just before its command or its fault. If the step is to begin during a merge, it returns during one. */
export async function perhapsInMerge(world: World, guest: Guest, at = guest.host): Promise<void> {
  if (world.merging !== 'wanted') return
  const state = world.dice.pick(['frozen', 'frozen', 'hashed', 'taken', 'taken'] as const)
  await mergeUntil(world, guest, state, at)
  if (state === 'taken') await sleep(world.dice.pick([0, 0, world.dice.below(60)]))
  world.merging = isMerging(at, guest) ? 'begun' : 'no'
  world.mergingHost = at
  world.note(`the merge of ${guest.name} at ${at.name} is ${mergesOf(at, guest).state}`)
}

/**
 * Has the guest read all its disks at many instants of one merge. The peer is stopped during each read, so that the instant lasts.
 * A read may need the peer, which therefore goes on after a second in any case.
 */
export async function readThroughMerge(world: World, guest: Guest): Promise<void> {
  const { host } = guest
  const signal = (name: NodeJS.Signals): void => void host.peer.process?.kill(name)
  await mergeUntil(world, guest, 'frozen')
  for (let reads = 0; reads < 60 && isMerging(host, guest); reads++) {
    // A container gets its orders through the peer.
    if (!guest.isContainer) signal('SIGSTOP')
    const timer = setTimeout(() => signal('SIGCONT'), 1_000)
    const { state } = mergesOf(host, guest)
    await guest.check(`while its merge is ${state}`).finally(() => {
      clearTimeout(timer)
      signal('SIGCONT')
    })
    if (state !== 'merged') world.tally.readsInMerges++
    if (state !== 'merged') world.merging = 'begun'
    await sleep(world.dice.below((state === 'taken' ? 5 : 15) * world.tier.mergeMiB))
  }
  await guest.check('after a merge')
}

/** Counts the merges of all guests and standbys until it is disposed of. */
export function countMerges({ hosts, tally }: World): Disposable {
  const numbers = new Map<string, number>()
  const timer = setInterval(() => {
    for (const folder of hosts.flatMap((host) => host.diskFolders()))
      for (const [slot, layers] of layersIn(folder).entries()) {
        const [key, number] = [`${folder.path} ${slot}`, layers?.number ?? 0]
        // Disks that are seen for the first time may have had their merges under another name.
        tally.merges += Math.max(0, number - (numbers.get(key) ?? number))
        numbers.set(key, number)
      }
  }, COUNT_MS)
  return { [Symbol.dispose]: () => clearInterval(timer) }
}
