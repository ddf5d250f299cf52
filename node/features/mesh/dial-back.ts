/**
 * Asks other peers whether they can connect to this one, for an operator. Only connected peers of the mesh are asked, and they
 * are given only the addresses that this peer announces (protocols/reach/messages.ts).
 */
import { readable } from '../../../protocols/features.ts'
import type { PeerId } from '../../../protocols/ids.ts'
import type { Outcome } from '../../../protocols/outcome.ts'
import { ADDRESSES_MAX, PROTOCOL, reachAnswer, reachAsk } from '../../../protocols/reach/messages.ts'
import { parallel, type Routine, suspend } from '../../base/routine.ts'
import type { DialBack } from '../../rpc/views.ts'
import type { Handlers } from './context.ts'

/**
 * The most peers that are asked to dial back. One peer of each other site comes first, because those peers are outside
 * this peer's firewall. A peer behind a path that drops large packets comes before them, so that `doctor` names it.
 */
const ASKED_MAX = 4
/** The timeout of a dial-back request. The other peer dials for up to 3 s, and may answer over a slow link. */
const ANSWER_MS = 7_000

export const DIAL_BACKS = {
  *'peer.dial-backs'({ agreement, config, observation, ports }) {
    const { peers, sites } = agreement.mesh.state
    const { transport } = ports
    const connected = observation.liveness.reached(0).flatMap((id) => peers[id] ?? [])
    const firsts = new Set([...Map.groupBy(connected, ({ site }) => site).values()].map(([first]) => first))
    const isNarrow = (peer: PeerId): boolean => transport.dropsLargePackets?.(peer) === true
    const rank = (peer: (typeof connected)[number]): number => {
      if (isNarrow(peer.id)) return -1
      return (peer.site === config.identity.site ? 2 : 0) + (firsts.has(peer) ? 0 : 1)
    }
    const asked = connected.toSorted((a, b) => rank(a) - rank(b)).slice(0, ASKED_MAX)
    // Relay addresses are not tested, because they reach this peer in any case.
    const own = transport.addresses().filter((address) => !address.includes('/p2p-circuit'))
    const addresses = own.slice(0, ADDRESSES_MAX)
    return yield* parallel(asked, function* ({ id, name, site }): Routine<DialBack> {
      const outcome = yield* suspend<Outcome<Uint8Array>>((resume) =>
        transport.request(id, PROTOCOL, reachAsk.encode({ addresses }), ANSWER_MS, resume),
      )
      const answer = outcome.ok ? readable(reachAnswer, outcome.value) : undefined
      return {
        peer: name,
        site: sites[site]?.name ?? site,
        reached: answer?.dialled ?? null,
        addresses: addresses.map((address) => address.replace(/\/p2p\/.*/, '')),
        ...((isNarrow(id) || answer?.dropsLargePackets === true) && { dropsLargePackets: true }),
      }
    })
  },
} satisfies Handlers
