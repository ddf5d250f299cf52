/**
 * Keeps the state of a super-seeding source: its receivers, the chunks that each receiver holds or was shown, and the
 * number of holders of each chunk. This file makes no decisions.
 */
import type { Dice } from '../../protocols/clock.ts'
import type { PeerId } from '../../protocols/ids.ts'
import { hashOf } from '../../protocols/rendezvous.ts'
import { isSet, set } from '../../protocols/swarm/have-map.ts'

/** The peers of one site that download from a super-seeding source, and that exchange chunks at no cost. */
export type Site = {
  readonly name: string
  readonly receivers: Set<Receiver>
  /** One bit for each chunk that a receiver of this site holds. */
  readonly held: Uint8Array
  missing: number
  /** Whether the site lacks much of the image and receives it only slowly from other sites. */
  isBehind: boolean
  readonly rate: Rate
  /** The rate at which the site gains chunks that this source did not announce to it. */
  readonly exchangeRate: Rate
  /** The recent maximum of `rate`. */
  bestPerMs: number
}

/** A smoothed rate in chunks per millisecond. */
export type Rate = { count: number; perMs: number }

export type Receiver = {
  readonly key: number
  /** The rendezvous hash of the receiver's peer id (chunk-shares.ts). */
  readonly hash: number
  readonly site: Site
  readonly held: Uint8Array
  /**
   * The chunks that were announced to the receiver and that it does not have yet, each with the time of its
   * announcement.
   */
  readonly shown: Map<number, number>
  /** The chunks that were announced to the receiver (`shown`) and that it has requested. */
  readonly requested: Set<number>
  /** The chunks that were announced to the receiver but that it did not request, because it gets them from other peers. */
  readonly declined: Set<number>
  missing: number
  /** Whether the receiver has reported which chunks it does not need. */
  hasReported: boolean
  isSilent: boolean
  /** Whether the receiver fetches by blocks, and so works on many chunks at once. */
  usesBlocks: boolean
  readonly joinedMs: number
  lastMessageMs: number
  lastGainMs: number
  /** The number of chunks that the receiver has gained since it joined. */
  gains: number
  /** The longest recent interval between two chunks that the receiver gained. */
  longestGapMs: number
  /** The shortest time from announcing a chunk until the receiver reported having it. */
  delayMs: number
  /**
   * The time from the receiver's joining to its first message, which is not queued behind any chunk. It is 0 until that
   * message arrives.
   */
  rttMs: number
  readonly rate: Rate
}

export type SuperSeeding = {
  readonly chunks: number
  readonly chunkBytes: number
  readonly dice: Dice
  readonly startedMs: number
  readonly receivers: Map<number, Receiver>
  readonly sites: Map<string, Site>
  /**
   * The number of receivers that hold each chunk. A receiver that left with the whole image still counts, but a silent
   * receiver does not.
   */
  readonly holders: Uint16Array
  /** The number of responsive receivers to which each chunk is announced. `shownCount` is the sum over all chunks. */
  readonly shownTo: Uint16Array
  shownCount: number
  /**
   * The chunks that may be fresh, which means that no receiver holds them or was shown them. Each entry is checked when
   * it is picked.
   */
  readonly fresh: number[]
  /**
   * The chunks still to be announced that a silent receiver had, or that other peers hold. They may come from
   * elsewhere, so they are announced after the chunks in `fresh`.
   */
  readonly deferred: number[]
  /** One bit for each chunk that is in `fresh` or `deferred`. */
  readonly isListed: Uint8Array
  /** One bit for each chunk that a peer other than the receivers holds or has held. */
  readonly elsewhere: Uint8Array
  /** One bit for each chunk that this source turned out not to hold. */
  readonly lost: Uint8Array
  measuredMs: number
  /** The shortest time that any receiver took from joining to its first chunk, or Infinity until a receiver has a chunk. */
  fastestFirstMs: number
}

/** Creates the state of a super-seeding source. `indexes` are the chunks that are not all zeros. */
export function startSuperSeeding(
  { chunks, chunkBytes }: { readonly chunks: number; readonly chunkBytes: number },
  indexes: readonly number[],
  dice: Dice,
  nowMs: number,
): SuperSeeding {
  const seeding: SuperSeeding = {
    chunks,
    chunkBytes,
    dice,
    startedMs: nowMs,
    receivers: new Map(),
    sites: new Map(),
    holders: new Uint16Array(chunks),
    shownTo: new Uint16Array(chunks),
    shownCount: 0,
    fresh: [],
    deferred: [],
    isListed: new Uint8Array(Math.ceil(chunks / 8)),
    elsewhere: new Uint8Array(Math.ceil(chunks / 8)),
    lost: new Uint8Array(Math.ceil(chunks / 8)),
    measuredMs: nowMs,
    fastestFirstMs: Infinity,
  }
  for (const index of indexes) listFresh(seeding, index, seeding.fresh)
  return seeding
}

export function addReceiver(
  seeding: SuperSeeding,
  {
    key,
    peer,
    site: siteName,
  }: { readonly key: number; readonly peer: PeerId; readonly site: string | undefined },
  nowMs: number,
): Receiver {
  const bits = (): Uint8Array => new Uint8Array(Math.ceil(seeding.chunks / 8))
  // A receiver without a known site counts as its own site. The name cannot collide, because site names do not contain
  // `:`.
  const name = siteName ?? `:${key}`
  let site = seeding.sites.get(name)
  if (site === undefined) {
    site = {
      name,
      receivers: new Set(),
      held: bits(),
      missing: seeding.chunks,
      isBehind: false,
      rate: { count: 0, perMs: 0 },
      exchangeRate: { count: 0, perMs: 0 },
      bestPerMs: 0,
    }
    seeding.sites.set(name, site)
  }
  const receiver: Receiver = {
    key,
    hash: hashOf(peer),
    site,
    held: bits(),
    shown: new Map(),
    requested: new Set(),
    declined: new Set(),
    missing: seeding.chunks,
    hasReported: false,
    gains: 0,
    isSilent: false,
    usesBlocks: false,
    joinedMs: nowMs,
    lastMessageMs: nowMs,
    lastGainMs: nowMs,
    longestGapMs: 0,
    delayMs: Infinity,
    rttMs: 0,
    rate: { count: 0, perMs: 0 },
  }
  if (seeding.receivers.size === 1) for (const other of seeding.receivers.values()) withdraw(seeding, other)
  site.receivers.add(receiver)
  seeding.receivers.set(key, receiver)
  return receiver
}

/**
 * Takes back the chunks that were announced to a receiver but that it did not request, so that other receivers can get
 * them. It is called when a second receiver joins.
 */
function withdraw(seeding: SuperSeeding, receiver: Receiver): void {
  const { shown, requested, isSilent } = receiver
  for (const index of shown.keys()) {
    if (requested.has(index)) continue
    unmarkShown(seeding, receiver, index)
    if (!isSilent && isUnseen(seeding, index)) listFresh(seeding, index, seeding.fresh)
  }
}

/** Records that a receiver holds a chunk. Returns true if the chunk is new to the receiver's site. */
export function addGain(seeding: SuperSeeding, receiver: Receiver, index: number, nowMs: number): boolean {
  if (index >= seeding.chunks || isSet(receiver.held, index)) return false
  set(receiver.held, index)
  receiver.missing--
  count(seeding.holders, index, 1)
  const shownMs = receiver.shown.get(index)
  if (shownMs !== undefined) {
    receiver.shown.delete(index)
    receiver.requested.delete(index)
    countShown(seeding, index, -1)
    receiver.rate.count++
    if (receiver.hasReported) receiver.delayMs = Math.min(receiver.delayMs, Math.max(1, nowMs - shownMs))
  }
  const { site } = receiver
  if (isSet(site.held, index)) return false
  set(site.held, index)
  site.missing--
  if (shownMs === undefined) site.exchangeRate.count++
  return true
}

export function removeReceiver(seeding: SuperSeeding, receiver: Receiver): void {
  const { site } = receiver
  seeding.receivers.delete(receiver.key)
  site.receivers.delete(receiver)
  if (site.receivers.size === 0) seeding.sites.delete(site.name)
  // A receiver that left with the whole image can still send it to others.
  if (receiver.missing > 0 && !receiver.isSilent) setResponsive(seeding, receiver, false)
}

/** Stops announcing a chunk that this source turned out not to hold. */
export function removeChunk(seeding: SuperSeeding, index: number): void {
  set(seeding.lost, index)
  for (const receiver of seeding.receivers.values()) unmarkShown(seeding, receiver, index)
}

/**
 * Marks a receiver as responsive or silent, and adds the chunks that it holds or that were announced to it to the
 * counts for each chunk, or removes them.
 */
export function setResponsive(seeding: SuperSeeding, receiver: Receiver, isResponsive: boolean): void {
  const by = isResponsive ? 1 : -1
  receiver.isSilent = !isResponsive
  for (const index of receiver.shown.keys()) countShown(seeding, index, by)
  for (let index = 0; index < seeding.chunks; index++) {
    const held = isSet(receiver.held, index)
    if (held) count(seeding.holders, index, by)
    if (!isResponsive && (held || receiver.shown.has(index)) && isUnseen(seeding, index))
      listFresh(seeding, index, seeding.deferred)
  }
  recountSite(seeding, receiver.site)
}

function recountSite(seeding: SuperSeeding, site: Site): void {
  site.held.fill(0)
  for (const { held, isSilent } of site.receivers) {
    if (isSilent) continue
    for (let at = 0; at < held.length; at++) site.held[at] = (site.held[at] as number) | (held[at] as number)
  }
  site.missing = 0
  for (let index = 0; index < seeding.chunks; index++) if (!isSet(site.held, index)) site.missing++
}

export function markShown(seeding: SuperSeeding, receiver: Receiver, index: number, nowMs: number): void {
  if (receiver.shown.has(index)) return
  receiver.shown.set(index, nowMs)
  countShown(seeding, index, 1)
}

/** Removes a chunk from the chunks announced to the receiver, which is then not expected to fetch it. */
export function unmarkShown(seeding: SuperSeeding, { shown, isSilent }: Receiver, index: number): void {
  if (shown.delete(index) && !isSilent) countShown(seeding, index, -1)
}

function countShown(seeding: SuperSeeding, index: number, by: number): void {
  count(seeding.shownTo, index, by)
  seeding.shownCount += by
}

export const isUnseen = ({ holders, shownTo }: SuperSeeding, index: number): boolean =>
  holders[index] === 0 && shownTo[index] === 0

function listFresh({ isListed }: SuperSeeding, index: number, list: number[]): void {
  if (isSet(isListed, index)) return
  set(isListed, index)
  list.push(index)
}

const count = (of: Uint16Array, index: number, by: number): void => {
  of[index] = (of[index] as number) + by
}
