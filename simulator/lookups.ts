/**
 * How long a lookup in the DHT takes, as kad-dht does it (`npm run calibrate`): the peers closest to a key hold its records. One of
 * them knows the answer itself. Others ask the closest peers that they know, and end with the first answer if it is enough, or
 * else when all have answered.
 */
import type { PeerId } from '../protocols/ids.ts'
import type { SimNetwork } from './network.ts'
import type { SimTransport } from './transport.ts'

/** Peers that hold the records of a key (Kademlia's k). */
const HOLDERS = 20
/** Peers that are asked at once. */
const ASKED = 10
/** One agrees on the protocol, one carries the question. */
const ROUND_TRIPS = 2
/** A peer that knows more peers than this finds closer ones in the answers, and asks them as well. */
const KNOWN_AT_ONCE = 64
const ROUNDS = 2.6

export function lookupTime(
  network: SimNetwork,
  transport: SimTransport,
  key: string,
  isEnough: boolean,
): number {
  const { self } = transport
  const closest = (peers: Iterable<PeerId>, count: number): PeerId[] =>
    Array.from(peers, (peer) => [distance(key, network.peer(peer)?.port.index ?? 0), peer] as const)
      .sort(([a], [b]) => a - b)
      .slice(0, count)
      .map(([, peer]) => peer)
  const holders = new Set(closest(network.component(self), HOLDERS))
  if (isEnough && holders.has(self)) return 0
  const known = transport.connected()
  const asked = closest(known, isEnough ? ASKED : HOLDERS)
  const knowing = asked.filter((peer) => holders.has(peer))
  const answers = (isEnough && knowing.length > 0 ? knowing : asked).map(
    (peer) => ROUND_TRIPS * (transport.rttMs(peer) ?? 0),
  )
  if (answers.length === 0) return 0
  if (isEnough) return Math.min(...answers)
  return Math.max(...answers) * (known.length > KNOWN_AT_ONCE ? ROUNDS : 1)
}

/** In an order of each key's own. */
function distance(key: string, index: number): number {
  let hash = 0x811c9dc5 ^ index
  for (let at = 0; at < key.length; at++) hash = Math.imul(hash ^ key.charCodeAt(at), 0x01000193)
  hash = Math.imul(hash ^ (hash >>> 16), 0x85ebca6b)
  return (hash ^ (hash >>> 13)) >>> 0
}
