/**
 * Keeps a single copy in memory of the data that is the same on all simulated peers. In a mesh of n peers each has a
 * record of every other peer: with a copy for each, 2,048 peers would need several GB for these records alone.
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

/** Returns an equal value that another host has stored under the same key, or `value` itself if there is none. */
export function sharedBytes(world: World, key: string, value: Uint8Array): Uint8Array {
  let pairs = newest.get(world)
  if (pairs === undefined) newest.set(world, (pairs = new Map()))
  const known = pairs.get(key)
  if (known !== undefined && Buffer.compare(known, value) === 0) return known
  pairs.set(key, value)
  return value
}

/**
 * The names of the codecs whose decoded values are shared. The flag is true if each reader needs mutable objects of its
 * own.
 */
const SHARED: ReadonlyMap<string, boolean> = new Map([
  [knownPeer.name, false],
  [digest.name, false],
  [sample.name, false],
  [meshState.name, true],
])
/**
 * The cache of decoded values. The outer key is the frame's underlying buffer, because each reader has its own view of
 * it. The inner key is the codec's name with the frame's offset and length.
 */
const decoded = new WeakMap<ArrayBufferLike, Map<string, unknown>>()

/**
 * Codecs whose messages reach the receiver without being decoded, which saves time because most frames use these
 * codecs. That is safe: no peer writes into these frames, and none of their fields depends on the feature level.
 */
const PASSED: ReadonlySet<string> = new Set([membership.name, raft.name])
type Passed = { readonly frame: Uint8Array; readonly value: unknown }
let newestEncoded: Passed | undefined
let arriving: Passed | undefined

/**
 * Prepares a frame for delivery, and returns `bytes` that the sender cannot change. Call `arrive` just before the
 * receiver decodes the bytes.
 */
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
  // Byte arrays are skipped, because typed arrays cannot be frozen.
  if (typeof value !== 'object' || value === null || value instanceof Uint8Array) return value
  if (Object.isFrozen(value)) return value
  for (const each of Object.values(value)) frozen(each)
  return Object.freeze(value)
}
