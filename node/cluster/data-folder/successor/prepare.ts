/** `godwit recover`: makes a new data folder the successor of a lost trusted site, from the logs of the peers that call. */
import { setTimeout as sleep } from 'node:timers/promises'
import { failureOf } from '../../../../protocols/errors.ts'
import { newPrivateKey, peerIdOf } from '../../../../protocols/libp2p/identity.ts'
import { listenForCallers } from '../../../../protocols/libp2p/strangers.ts'
import { failed, ok, type Outcome, refuse } from '../../../../protocols/outcome.ts'
import type { Purpose } from '../../../../protocols/signatures.ts'
import type { Claim } from '../../../../protocols/successor/messages.ts'
import type { Config } from '../../../base/config/config.ts'
import { Runner } from '../../../base/routine.ts'
import { systemClock } from '../../../base/system-clock.ts'
import { listed } from '../../../base/text.ts'
import { dice } from '../dice.ts'
import { addressesOf, settle, withFolder } from '../init.ts'
import { privateKeyOf } from '../open.ts'
import { webListenerOf } from '../web-listener.ts'
import { CallerLogs } from './caller-logs.ts'
import { planSuccessor, type Succession, type SuccessorOrder } from './first-logs.ts'
import { haveAllCalled, shortId } from './review.ts'

/** What the command does while the data folder is made. */
export type Owner = {
  /** The longest wait for sites that have not called. */
  readonly waitMs: number
  sign(purpose: Purpose, claim: Claim): Promise<string>
  /** Called when the successor listens, and whenever another peer has sent its log. */
  progress(callers: number): void
  /** Shows the result, and returns whether the data folder is to be written. */
  confirm(view: Succession): Promise<boolean>
}

const LOOK_MS = 200

/** Returns undefined if the owner has not confirmed. Nothing but the peer's key is written before that. */
export const becomeSuccessor = (
  config: Config,
  order: Omit<SuccessorOrder, 'addresses' | 'peer' | 'peerName'>,
  owner: Owner,
): Promise<Outcome<Succession | undefined>> =>
  withFolder(config, undefined, async ({ store }) => {
    const privateKey = privateKeyOf(config.dataDir, newPrivateKey)
    const peer = peerIdOf(privateKey)
    const callers = new CallerLogs({
      ...order,
      self: peer,
      sign: (claim, done) =>
        void owner.sign('log', claim).then(
          (signature) => done(ok(signature)),
          (error: unknown) => done(failed(failureOf(error))),
        ),
    })
    await collect(callers, { ...config, privateKey, siteName: order.siteName }, owner)
    const self = { peer, peerName: config.name, addresses: addressesOf(config, peer) }
    const plan = planSuccessor(callers, { ...order, ...self }, Date.now(), dice)
    if (!(await owner.confirm(plan.view))) return ok(undefined)
    const settled = await settle(store, plan.identity, plan.opsWith(await owner.sign('recovery', plan.claim)))
    return settled.ok ? ok(plan.view) : settled
  })

type Listener = Pick<Config, 'listen' | 'webSocket'> & {
  readonly privateKey: Uint8Array
  readonly siteName: string
}

/** Listens until every site that any caller knows has called, or the time is over. */
async function collect(
  callers: CallerLogs,
  { listen, privateKey, siteName, webSocket }: Listener,
  owner: Owner,
): Promise<void> {
  const runner = new Runner(systemClock())
  const web = await webListenerOf(webSocket)
  let close: (() => Promise<void>) | undefined
  try {
    close = await listenForCallers(privateKey, { listen, web }, (channel) =>
      runner.run(callers.answer(channel)),
    )
    const begunMs = performance.now()
    for (let told = -1; performance.now() < begunMs + owner.waitMs; await sleep(LOOK_MS)) {
      const versions = callers.versions()
      const count = versions.reduce((sum, { holders }) => sum + holders.length, 0)
      if (count !== told) owner.progress((told = count))
      if (haveAllCalled(versions, siteName, performance.now() - begunMs)) break
    }
  } finally {
    runner.stop()
    await close?.()
    await web?.close()
  }
  if (callers.versions().length > 0) return
  const faults = [...callers.faults].map(([peer, why]) => `${shortId(peer)}: ${why}`)
  refuse({ code: 'NO_CALLER', afterMs: owner.waitMs, listen: listen.join(', '), faults: listed(faults) })
}
