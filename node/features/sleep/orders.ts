/**
 * Handles `peer sleep` and `peer wake`, which start a job in the log of the host's site. departure.ts and watch.ts
 * carry the job out.
 */
import { newUlid, type PeerId } from '../../../protocols/ids.ts'
import { PROPOSE_MS, REQUEST_MS } from '../../../protocols/limits.ts'
import { must, refuse } from '../../../protocols/outcome.ts'
import { attempt, type Routine, suspend } from '../../base/routine.ts'
import type { Answer, CallOf } from '../../rpc/operations.ts'
import { inTheWay } from '../../state/site-commands/sleep.ts'
import { isAsleep, openJobs, type SleepJob } from '../../state/sleep.ts'
import { passTo, withParams } from '../../toolkit/forwarding.ts'
import { catchUp } from '../../toolkit/logs.ts'
import { connectedOf, findPeer, type FoundPeer, nameOfPeer } from '../../toolkit/lookup.ts'
import { takeSoleCopy } from '../hosts/heir.ts'
import { foresee } from './departure.ts'
import { commit, recordOf } from './records.ts'
import { signalHere, wakeWithoutLog } from './signals.ts'
import type { Context, Handlers } from './context.ts'
import { hostState } from '../../observation/host-status.ts'

/**
 * The timeout of a forwarded `peer sleep` or `peer wake`, in which the host reads the log, asks its neighbours twice,
 * and commits.
 */
const ORDER_MS = 2 * REQUEST_MS + 2 * PROPOSE_MS

type Order = CallOf<'peer.wake'>

export const SLEEP_ORDERS = {
  *'peer.sleep'(context, call) {
    const { agreement, config, observation } = context
    const { step, test } = call.params
    const kindOfSleep = step === undefined ? 'sleep' : 'step'
    const does = test ? 'test' : kindOfSleep
    const peer = yield* atSiteOfHost(context, call)
    yield* catchUp(context, 'site')
    if (knownJob(context, peer.id, does, step) !== undefined)
      return yield* order(context, call, peer, does, [])
    const busy = inTheWay(agreement.site.state, peer.id)
    if (busy !== undefined) refuse({ code: 'SLEEP_BUSY', peer: nameOfPeer(context, busy) })
    const after = test ? ['wake it'] : []
    if (isAsleep(agreement.site.state, peer.id)) return yield* order(context, call, peer, does, after)
    if (peer.id !== config.identity.peer)
      return yield* passOn(context, call, peer, observation.liveness.reaches(peer.id) ? peer.id : undefined)
    const steps = yield* foresee(context, does)
    return yield* order(context, call, peer, does, [...steps, ...after])
  },

  *'peer.wake'(context, call) {
    const peer = yield* atSiteOfHost(context, call)
    const read = yield* attempt(catchUp(context, 'site'))
    const steps = isSilent(context, peer.id) ? ['wake it'] : []
    if (read.ok || call.params.dryRun) return yield* order(context, call, peer, 'wake', steps)
    if (call.params.step !== undefined) refuse(read.failure)
    const { job } = yield* wakeWithoutLog(context, peer.id)
    return { job, peer: peer.name, site: peer.site, steps }
  },

  *'sleep.means'({ ports: { power } }, { params: { card } }) {
    const byPacket = card !== undefined && (yield* suspend<boolean>((resume) => power.reaches(card, resume)))
    return { byPacket, byHook: power.hasHook }
  },

  *'sleep.signal'(context, { params }) {
    return { fault: yield* signalHere(context, params.host) }
  },

  'sleep.back'(context) {
    context.observation.publishSoon()
    return { isReady: context.isReady() }
  },

  'sleep.inherit': (context, { params }) => takeSoleCopy(context, params),
} satisfies Handlers

/**
 * Finds the host that an order names, and forwards the order to that host's site. Returns only if this peer belongs to
 * that site.
 */
function* atSiteOfHost(context: Context, call: Order): Routine<FoundPeer> {
  const { identity } = context.config
  const peer = must(findPeer(context, call.params.name === 'self' ? identity.peer : call.params.name))
  if (peer.siteId === identity.site) return peer
  const connected = connectedOf(context, peer.siteId)
  const other = connected.find((id) => id !== peer.id && context.observation.liveness.stateOf(id) === 'alive')
  return yield* passOn(context, call, peer, other ?? connected[0])
}

function* passOn(context: Context, call: Order, peer: FoundPeer, to: PeerId | undefined): Routine<never> {
  if (to === undefined) refuse({ code: 'PEER_UNREACHABLE', peer: peer.id, afterMs: 0, effect: 'none' })
  return yield* passTo(context, to, withParams(call, { name: `${peer.site}/${peer.name}` }), ORDER_MS)
}

const isSilent = (context: Context, host: PeerId): boolean => hostState(context, host) !== 'alive'

/** Returns the id of an existing job for the same order, so that a repeated command follows the first command's job. */
function knownJob(
  context: Context,
  host: PeerId,
  does: SleepJob['does'],
  step: string | undefined,
): string | undefined {
  const record = recordOf(context, host)
  return (record?.jobs.find(({ id }) => id === step) ?? openJobs(record).find((job) => job.does === does))?.id
}

function* order(
  context: Context,
  { params }: Order,
  peer: FoundPeer,
  does: SleepJob['does'],
  steps: string[],
): Routine<Answer<'peer.wake'>> {
  const { clock, dice } = context.ports
  const answer = { peer: peer.name, site: peer.site, steps }
  const known = knownJob(context, peer.id, does, params.step)
  if (known !== undefined) return { job: params.dryRun ? '' : known, ...answer }
  const job = { id: params.step ?? newUlid(clock.wallMs(), dice), does, why: params.why ?? '' }
  const command = { kind: 'sleep-order', host: peer.id, job, isSilent: isSilent(context, peer.id) } as const
  if (params.dryRun) {
    must(context.agreement.site.rehearse({ ...command, atMs: Math.floor(clock.wallMs()) }))
    return { job: '', ...answer }
  }
  yield* commit(context, command)
  return { job: job.id, ...answer }
}
