/** Handles `peer address`, which tells this peer where another peer is. It needs no log, so it works while this peer is cut off. */
import type { PeerId } from '../../../protocols/ids.ts'
import { must, refuse } from '../../../protocols/outcome.ts'
import { attempt, poll, waitFor } from '../../base/routine.ts'
import { multiaddrOf, portIn } from '../../base/typed-address.ts'
import { peersOfSite, siteNamed } from '../../state/mesh.ts'
import { ask } from '../../toolkit/ask.ts'
import { findPeer, fullNameOf } from '../../toolkit/lookup.ts'
import { callSuccessor, dialSuccessor } from './calls.ts'
import type { Context, Handlers } from './context.ts'

/** The time that the other peer gets to answer. It covers a dial of all its addresses that was already in progress. */
const ANSWER_MS = 15_000

export const NEW_ADDRESS = {
  *'peer.address'(context, { params: { address: typed, dryRun, name } }) {
    const { config, knownPeers, ports } = context
    const peer = must(findPeer(context, onlyHostOf(context, name) ?? name))
    if (peer.id === config.identity.peer)
      refuse({
        code: 'USAGE',
        why: `${peer.name} is this peer; the command is for the peers that have lost it`,
        next: 'to publish another address, set announce in the configuration',
      })
    const address =
      multiaddrOf(typed, portIn(knownPeers.addressesOf(peer.id))) ??
      refuse({
        code: 'USAGE',
        why: `${typed} is not an address, such as 192.0.2.7, office.example.com:4710 or https://office.example.com`,
      })
    const result = { peer: fullNameOf(peer), address }
    if (dryRun) return { ...result, answers: 'unknown' }
    yield* waitFor((done) => knownPeers.addAddress(peer.id, address, done))
    ports.events.record('address-given', result)

    const untilMs = ports.clock.nowMs() + ANSWER_MS
    const isConnected = (): boolean => ports.transport.path(peer.id) === 'direct'
    const wasConnected = isConnected()
    do {
      yield* attempt(ask(context, peer.id, 'host.abilities', {}, { timeoutMs: ANSWER_MS }))
      if (yield* poll(1_000, isConnected))
        return { ...result, answers: 'peer', ...(wasConnected && { wasConnected }) }
      const called = yield* attempt(callSuccessor(context, [address]))
      if (called.ok && called.value !== undefined) {
        yield* dialSuccessor(context)
        return { ...result, answers: 'successor' }
      }
    } while (ports.clock.nowMs() < untilMs)
    return { ...result, answers: 'nobody' }
  },
} satisfies Handlers

/** Lets the name of a site with one host stand for that host, because people at a shop know the office only by that name. */
function onlyHostOf(context: Context, name: string): PeerId | undefined {
  const { state } = context.agreement.mesh
  const hosts = peersOfSite(state, siteNamed(state, name)?.id ?? '')
  return hosts.length === 1 && !findPeer(context, name).ok ? hosts[0] : undefined
}
