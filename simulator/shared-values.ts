/**
 * One copy in memory of what all peers of a simulation hold alike. In a mesh of n peers each has a record of every other one:
 * with a copy for each, 2,048 peers would need several GB for those alone.
 *
 *   bytes     the newest value of each key in any store of a world
 *   decoded   what is read from the same bytes: records of known peers, reports that are sent to all, the mesh's state.
 *             The state is changed in place, so each peer gets objects of its own, except for its peers and sites.
 *             What is shared is frozen: a change would reach other peers, and throws.
 *   passed    the receiver of a probe or a Raft message gets the object that was encoded, and does not decode the frame
 */
import { shareDecoded } from '../protocols/codec.ts'
import { message as membership } from '../protocols/membership/messages.ts'
import { message as raft } from '../protocols/raft/messages.ts'
import { digest, sample } from '../protocols/telemetry/messages.ts'
import { knownPeer } from '../storage/records.ts'
import { type MeshState, meshState } from '../node/state/mesh.ts'
import type { World } from './world.ts'

type Pairs = Map<string, Uint8Array>
const newest = new WeakMap<World, Pairs>()

/** The value, or an equal one that another host has stored under the same key. */
export function sharedBytes(world: World, key: string, value: Uint8Array): Uint8Array {
  let pairs = newest.get(world)
  if (pairs === undefined) newest.set(world, (pairs = new Map()))
  const known = pairs.get(key)
  if (known !== undefined && Buffer.compare(known, value) === 0) return known
  pairs.set(key, value)
  return value
}

/** Whether each reader gets objects of its own, by the name of the codec. */
const SHARED: ReadonlyMap<string, boolean> = new Map([
  [knownPeer.name, false],
  [digest.name, false],
  [sample.name, false],
  [meshState.name, true],
])
/** By the memory in which the frame is, because each reader has a view of its own; then by codec and place. */
const decoded = new WeakMap<ArrayBufferLike, Map<string, unknown>>()

/**
 * Codecs whose messages reach the receiver without being decoded, which saves time because most frames are theirs. That is safe:
 * no peer writes into these frames, and none of their fields depends on the feature level.
 */
const PASSED: ReadonlySet<string> = new Set([membership.name, raft.name])
type Passed = { readonly frame: Uint8Array; readonly value: unknown }
let newestEncoded: Passed | undefined
let arriving: Passed | undefined

/** A frame on its way: `bytes` that the sender cannot change any more. `arrive` is called before the receiver decodes them. */
export function inFlight(frame: Uint8Array): { readonly bytes: Uint8Array; readonly arrive: () => void } {
  const passed = newestEncoded?.frame === frame ? newestEncoded : undefined
  newestEncoded = undefined
  return { bytes: passed?.frame ?? new Uint8Array(frame), arrive: () => void (arriving = passed) }
}

shareDecoded({
  encoded: (name, frame, value) => void (newestEncoded = PASSED.has(name) ? { frame, value } : undefined),
  decoded: <T>(name: string, frame: Uint8Array, decode: () => T): T =>
    arriving?.frame === frame ? (arriving.value as T) : sharedValue(name, frame, decode),
})

function sharedValue<T>(name: string, frame: Uint8Array, decode: () => T): T {
  const changes = SHARED.get(name)
  if (changes === undefined) return decode()
  let values = decoded.get(frame.buffer)
  if (values === undefined) decoded.set(frame.buffer, (values = new Map()))
  const place = `${name} ${frame.byteOffset} ${frame.length}`
  if (!values.has(place)) values.set(place, changes ? decode() : frozen(decode()))
  const value = values.get(place) as T
  if (!changes) return value
  const { peers, sites, ...rest } = value as MeshState
  const own = { ...(ownObjects(rest) as object), peers: frozen(peers), sites: frozen(sites) }
  return own as T
}

/** Copies objects and lists of objects, and shares everything else. */
function ownObjects(value: unknown): unknown {
  if (typeof value !== 'object' || value === null || value instanceof Uint8Array) return value
  if (Array.isArray(value))
    return value.some((each) => typeof each === 'object') ? value.map(ownObjects) : Object.freeze(value)
  const copy: Record<string, unknown> = { ...value }
  for (const name in copy) if (typeof copy[name] === 'object') copy[name] = ownObjects(copy[name])
  return copy
}

function frozen<T>(value: T): T {
  // The bytes in it are views, which cannot be frozen.
  if (typeof value !== 'object' || value === null || value instanceof Uint8Array) return value
  if (Object.isFrozen(value)) return value
  for (const each of Object.values(value)) frozen(each)
  return Object.freeze(value)
}
