/**
 * Fakes the calls to a successor (protocols/successor/messages.ts), and runs `godwit recover` on a simulated host with
 * the product's own collection of logs and its own plan.
 */
import { sign } from 'node:crypto'
import { Runner } from '../../node/base/routine.ts'
import { CallerLogs } from '../../node/cluster/data-folder/successor/caller-logs.ts'
import {
  planSuccessor,
  type Succession,
  type SuccessorOrder,
} from '../../node/cluster/data-folder/successor/first-logs.ts'
import { failed, ok } from '../../protocols/outcome.ts'
import { type Purpose, signedBytes } from '../../protocols/signatures.ts'
import { type Claim, PROTOCOL, type Strangers, withoutPeer } from '../../protocols/successor/messages.ts'
import type { Channel } from '../../protocols/transport.ts'
import { SimChannel } from './channel.ts'
import type { SimHost } from '../host.ts'
import type { SimNetwork, SimPeer } from './network.ts'
import { KEY, SIGNER } from '../upgrades.ts'
import type { World } from '../world.ts'

/** A key with its public half, as signatures name it. */
export type SimKey = { readonly secret: Parameters<typeof sign>[2]; readonly key: string }

/** The handlers of the hosts on which `godwit recover` is waiting. Such a host answers any caller. */
const waiting = new WeakMap<SimPeer, (channel: Channel) => void>()

export function simStrangers(network: SimNetwork, own: SimPeer): Strangers {
  const uncapped = () => ({ up: () => [], down: () => [], carried: { sentBytes: 0, receivedBytes: 0 } })
  const handlerAt = (there: SimPeer): ((channel: Channel) => void) | undefined =>
    waiting.get(there) ?? there.transport.channelHandler(PROTOCOL, own.id)
  return {
    call(addresses, done) {
      const fail = (): void => done(failed({ code: 'PEER_UNREACHABLE', peer: 'a successor', afterMs: 0 }))
      const address = addresses.map(withoutPeer).find((each) => {
        const there = network.peerAt(each)
        return there !== undefined && there !== own && !own.transport.allows(there.id)
      })
      const found = network.peerAt(address ?? '')
      if (address === undefined || found === undefined) return void own.life.clock.after(0, fail)
      network.dial(
        own,
        found.id,
        (there) => handlerAt(there) !== undefined,
        (connection, there) => {
          if (connection === undefined || there === undefined) return fail()
          const [channel, listener] = SimChannel.pair(connection, 'connections', uncapped(), uncapped())
          there.life.run(() => handlerAt(there)?.(listener))
          done(ok({ channel, address }))
        },
      )
    },
  }
}

export type SimRecovery = Partial<Pick<SuccessorOrder, 'from' | 'limit' | 'siteName' | 'without'>> & {
  readonly waitMs: number
  /** The key of the owner. By default it is the key of the file SIGNING_KEY. */
  readonly signer?: SimKey
}

export const signedBy = ({ key, secret }: SimKey, purpose: Purpose, claim: Claim): string =>
  `${key}:${sign(null, signedBytes(purpose, claim), secret).toString('base64')}`

/**
 * Simulates `godwit recover --yes` on a host that has joined no mesh. `done` gets what the owner would confirm, or
 * undefined if no caller has sent a log. The host's peer is not started.
 */
export function recoverOn(
  world: World,
  host: SimHost,
  { signer = { secret: KEY, key: SIGNER }, waitMs, ...corrections }: SimRecovery,
  done: (view: Succession | undefined) => void,
): void {
  const own = host.plug()
  const { id: peer, name: peerName, site: siteName } = host.terms
  const { key } = signer
  const callers = new CallerLogs({
    self: peer,
    siteName,
    key,
    sign: (claim, signed) => signed(ok(signedBy(signer, 'log', claim))),
  })
  const runner = new Runner(own.life.clock)
  waiting.set(own, (channel) => runner.run(callers.answer(channel)))
  world.after(waitMs, () => {
    waiting.delete(own)
    if (callers.versions().length === 0) return done(undefined)
    const order = { peer, peerName, siteName, key, addresses: [], limit: [], without: [], ...corrections }
    const plan = planSuccessor(callers, order, own.life.clock.wallMs(), world.random(`recover ${peerName}`))
    world.record(`host ${peerName} takes over the mesh with the recovery key`)
    host.identity = plan.identity
    host.store.write(plan.opsWith(signedBy(signer, 'recovery', plan.claim)), true, () => {
      host.store = host.store.reopen()
      done(plan.view)
    })
  })
}
