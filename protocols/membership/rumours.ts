/**
 * Rumours to pass on. The newest state of each member is sent a number of times that grows with the logarithm of the
 * mesh's size, and then no more. One rumour for each member bounds the memory.
 *
 * After a partition or a power failure a large mesh has a rumour about every other member, and each message takes a few
 * of them: so they wait in queues by how often they were sent. Each queue is a ring of slots, linked both ways, with a
 * head of its own.
 */
import { NO_SLOT, type Slot } from './roster.ts'

export type Rumours = {
  /** The kind of each member's rumour, by slot. `said` counts how often the rumour was sent. */
  readonly kinds: Uint8Array
  readonly said: Uint8Array
  /**
   * The links of the queues of rumours, indexed by each member's slot number. The heads of the queues come after the
   * last slot. The rumour that has waited longest follows its queue's head.
   */
  readonly next: Uint16Array
  readonly previous: Uint16Array
  /** How often a new rumour is sent. */
  readonly enough: number
  count: number
  /** The number of new rumours, which all members must hear. */
  urgent: number
}

const KIND = { none: 0, again: 1, new: 2 } as const
/** memberlist's multiplier: all of 10,000 members hear a rumour even if one message in twenty is lost. */
const TIMES = 4
const AGAIN_TIMES = 2

/** @param peers The number of peers, including this peer. */
export function newRumours(peers: number): Rumours {
  const enough = TIMES * Math.ceil(Math.log10(peers + 1))
  const next = new Uint16Array(peers + enough)
  for (let head = peers; head < next.length; head++) next[head] = head
  const kinds = new Uint8Array(peers)
  const said = new Uint8Array(peers)
  return { kinds, said, next, previous: next.slice(), enough, count: 0, urgent: 0 }
}

/**
 * Returns a copy of the rumours for a new roster.
 * @param moved Maps an old slot to its new slot.
 */
export function movedRumours(before: Rumours, peers: number, moved: (old: Slot) => Slot): Rumours {
  const rumours = newRumours(peers)
  for (const old of leastSaid(before, before.count, NO_SLOT)) {
    const slot = moved(old)
    if (slot !== NO_SLOT) put(rumours, slot, before.kinds[old] as number, before.said[old] as number)
  }
  return rumours
}

/**
 * Queues the rumour about a member. All members must hear a `new` rumour. `again` is a reminder for a member that has
 * missed it, and has no effect while the rumour is still being sent.
 */
export function spread(rumours: Rumours, slot: Slot, how: 'new' | 'again'): void {
  if (how === 'again' && rumours.kinds[slot] !== KIND.none) return
  forget(rumours, slot)
  put(rumours, slot, how === 'new' ? KIND.new : KIND.again, 0)
}

export function forget(rumours: Rumours, slot: Slot): void {
  const { kinds, next, previous } = rumours
  if (kinds[slot] === KIND.none) return
  rumours.count--
  if (kinds[slot] === KIND.new) rumours.urgent--
  kinds[slot] = KIND.none
  next[previous[slot] as number] = next[slot] as number
  previous[next[slot] as number] = previous[slot] as number
}

/** Appends a rumour to its queue, unless it was sent often enough. */
function put(rumours: Rumours, slot: Slot, kind: number, said: number): void {
  const { kinds, next, previous } = rumours
  if (said >= (kind === KIND.new ? rumours.enough : AGAIN_TIMES)) return
  rumours.count++
  if (kind === KIND.new) rumours.urgent++
  kinds[slot] = kind
  rumours.said[slot] = said
  const head = kinds.length + said
  const last = previous[head] as number
  next[last] = previous[head] = slot
  previous[slot] = last
  next[slot] = head
}

/**
 * Whether there is a new rumour about a member's state. Rumours that are only reminders wait for a message that is sent
 * anyway.
 */
export const pressing = (rumours: Rumours): boolean => rumours.urgent > 0

/** Returns up to `count` rumours that were sent least often, and counts them as sent to `receivers` peers. */
export function take(rumours: Rumours, count: number, receivers: number, except: Slot): Slot[] {
  const slots = leastSaid(rumours, count, except)
  for (const slot of slots) {
    const kind = rumours.kinds[slot] as number
    forget(rumours, slot)
    put(rumours, slot, kind, (rumours.said[slot] as number) + receivers)
  }
  return slots
}

function leastSaid({ count: all, kinds, next }: Rumours, count: number, except: Slot): Slot[] {
  const found: Slot[] = []
  const most = Math.min(all, count)
  for (let head = kinds.length; head < next.length && found.length < most; head++)
    for (let slot = next[head] as Slot; slot !== head && found.length < most; slot = next[slot] as Slot)
      if (slot !== except) found.push(slot)
  return found
}
