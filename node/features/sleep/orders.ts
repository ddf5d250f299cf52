/** `peer sleep` and `peer wake`: they begin a job in the log of the host's site. departure.ts and watch.ts carry it out. */
import { newUlid, type PeerId } from '../../../protocols/ids.ts'
import { PROPOSE_MS, REQUEST_MS } from '../../../protocols/limits.ts'
import { type Done, failed, must, ok } from '../../../protocols/outcome.ts'
import type { CallOfCb } from '../../rpc/operations.ts'
import { inTheWay } from '../../state/site-commands/sleep.ts'
import { isAsleep, openJobs, type SleepJob } from '../../state/sleep.ts'
import type { Context, HandlersCb } from '../../toolkit/context.ts'
import { connectedOf, findPeer, type FoundPeer, nameOfPeer } from '../../toolkit/lookup.ts'
import { caughtUp } from '../../toolkit/old/logs.ts'
import { foresee } from './departure.ts'
import { commit, recordOf } from './records.ts'
import { signalHere, wakeWithoutLog } from './signals.ts'
import { inheritCb } from '../hosts/heir.ts'

/** The host reads the log, asks its neighbours twice, and commits. */
const ORDER_MS = 2 * REQUEST_MS + 2 * PROPOSE_MS

type Order = CallOfCb<'peer.wake'>

export const SLEEP_ORDERS = {
  'peer.sleep'(context, call) {
    const { agreement, config, observation } = context
    const { step, test } = call.params
    const does = test ? 'test' : step === undefined ? 'sleep' : 'step'
    atSiteOf(context, call, (peer, read) => {
      if (!read.ok) return call.done(read)
      if (knownJob(context, peer.id, does, step) !== undefined) return order(context, call, peer, does, [])
      const busy = inTheWay(agreement.site.state, peer.id)
      if (busy !== undefined)
        return call.done(failed({ code: 'SLEEP_BUSY', peer: nameOfPeer(context, busy) }))
      const after = test ? ['wake it'] : []
      if (isAsleep(agreement.site.state, peer.id)) return order(context, call, peer, does, after)
      if (peer.id !== config.identity.peer)
        return passOn(context, call, peer, observation.liveness.reaches(peer.id) ? peer.id : undefined)
      foresee(context, does, (steps) =>
        steps.ok ? order(context, call, peer, does, [...steps.value, ...after]) : call.done(steps),
      )
    })
  },

  'peer.wake'(context, call) {
    atSiteOf(context, call, (peer, read) => {
      const steps = isSilent(context, peer.id) ? ['wake it'] : []
      if (read.ok || call.params.dryRun) return order(context, call, peer, 'wake', steps)
      if (call.params.step !== undefined) return call.done(read)
      wakeWithoutLog(context, peer.id, (job) =>
        call.done(ok({ job, peer: peer.name, site: peer.site, steps })),
      )
    })
  },

  'sleep.means'({ ports: { power } }, { params: { card }, done }) {
    const answer = (byPacket: boolean): void => done(ok({ byPacket, byHook: power.hasHook }))
    if (card === undefined) answer(false)
    else power.reaches(card, answer)
  },

  'sleep.signal': (context, { params, done }) =>
    signalHere(context, params.host, (fault) => done(ok({ fault }))),

  'sleep.back'(context, { done }) {
    context.observation.publishSoon()
    done(ok({ isReady: context.isReady() }))
  },

  'sleep.inherit': (context, { params, done }) => inheritCb(context, params, done),
} satisfies HandlersCb

/** `here` also gets whether this peer's copy of the site's log is current. */
function atSiteOf(
  context: Context,
  call: Order,
  here: (peer: FoundPeer, read: Parameters<Done<void>>[0]) => void,
): void {
  const { identity } = context.config
  const peer = must(findPeer(context, call.params.name === 'self' ? identity.peer : call.params.name))
  if (peer.siteId === identity.site) return caughtUp(context, 'site', (read) => here(peer, read))
  const connected = connectedOf(context, peer.siteId)
  const others = connected.filter(
    (id) => id !== peer.id && context.observation.liveness.stateOf(id) === 'alive',
  )
  passOn(context, call, peer, others[0] ?? connected[0])
}

function passOn({ rpc }: Context, call: Order, peer: FoundPeer, to: PeerId | undefined): void {
  if (to === undefined)
    call.done(failed({ code: 'PEER_UNREACHABLE', peer: peer.id, afterMs: 0, effect: 'none' }))
  else rpc.forward(to, { ...call, params: { ...call.params, name: `${peer.site}/${peer.name}` } }, ORDER_MS)
}

const isSilent = ({ config, observation }: Context, host: PeerId): boolean =>
  host !== config.identity.peer && observation.liveness.stateOf(host) !== 'alive'

/** A command that is typed again follows the job of the first. */
function knownJob(
  context: Context,
  host: PeerId,
  does: SleepJob['does'],
  step: string | undefined,
): string | undefined {
  const record = recordOf(context, host)
  return (record?.jobs.find(({ id }) => id === step) ?? openJobs(record).find((job) => job.does === does))?.id
}

function order(
  context: Context,
  { params, done }: Order,
  peer: FoundPeer,
  does: SleepJob['does'],
  steps: string[],
): void {
  const { clock, dice } = context.ports
  const answer = (job: string): void => done(ok({ job, peer: peer.name, site: peer.site, steps }))
  const known = params.dryRun ? '' : knownJob(context, peer.id, does, params.step)
  if (known !== undefined) return answer(known)
  const job = { id: params.step ?? newUlid(clock.wallMs(), dice), does, why: params.why ?? '' }
  commit(
    context,
    { kind: 'sleep-order', host: peer.id, job, isSilent: isSilent(context, peer.id) },
    (outcome) => (outcome.ok ? answer(job.id) : done(outcome)),
  )
}
