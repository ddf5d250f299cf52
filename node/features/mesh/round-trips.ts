/**
 * Handles `round-trips`, which shows the measured round-trip times between sites. Each peer is asked for its times to
 * the peers that it is connected to. For two sites, the lowest time and the highest packet loss of all pairs of their
 * peers count.
 */
import type { PeerId } from '../../../protocols/ids.ts'
import { compare } from '../../base/collections.ts'
import type { Answer } from '../../rpc/operations.ts'
import type { RoundTripView } from '../../rpc/views.ts'
import { askPeers } from '../../toolkit/ask-peers.ts'
import { showLinks } from './show-links.ts'
import type { Handlers } from './context.ts'

type Measured = Answer<'round-trips.read'>['peers'][string]

export const ROUND_TRIPS = {
  /** Returns this peer's measurements to another peer. */
  'round-trips.read'({ observation, ports }) {
    const { transport } = ports
    const peers = observation.liveness.reached().flatMap((peer): [PeerId, Measured][] => {
      const loss = transport.packetLoss(peer)
      const rttMs = transport.rttMs(peer)
      return rttMs === undefined ? [] : [[peer, { rttMs, ...(loss !== undefined && { loss }) }]]
    })
    return { peers: Object.fromEntries(peers) }
  },

  *'round-trips'(context) {
    const { answers } = yield* askPeers(context, 'round-trips.read', {})
    const { peers, sites } = context.agreement.mesh.state
    const siteOf = (peer: PeerId): string => sites[peers[peer]?.site ?? '']?.name ?? ''
    const pairs = new Map<string, RoundTripView>()
    for (const [peer, answer] of answers)
      for (const [other, { loss, rttMs }] of Object.entries(answer.peers)) {
        const [from, to] = inOrder(siteOf(peer), siteOf(other))
        if (from === '' || from === to) continue
        const known = pairs.get(`${from} ${to}`)
        const losses = [known?.loss, loss].filter((each) => typeof each === 'number')
        pairs.set(`${from} ${to}`, {
          from,
          to,
          ms: Math.min(rttMs, known?.ms ?? Infinity),
          loss: losses.length === 0 ? null : Math.max(...losses),
        })
      }
    // If no peer has answered for a pair of sites, the values that the sites have published are used.
    for (const { a, b, loss, rttMs } of showLinks(context)) {
      const [from, to] = inOrder(a, b)
      if (rttMs !== null && !pairs.has(`${from} ${to}`))
        pairs.set(`${from} ${to}`, { from, to, ms: rttMs, loss })
    }
    const shown = [...pairs.values()].map((pair) => ({ ...pair, ms: Math.round(pair.ms * 10) / 10 }))
    return shown.toSorted((a, b) => compare(a.from, b.from) || compare(a.to, b.to))
  },
} satisfies Handlers

const inOrder = (a: string, b: string): [string, string] => (a < b ? [a, b] : [b, a])
