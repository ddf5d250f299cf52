/** Commits changes to a host's sleep record in the site's log. */
import type { PeerId } from '../../../protocols/ids.ts'
import { STEP_TEXT_MAX } from '../../../protocols/limits.ts'
import type { Routine } from '../../base/routine.ts'
import type { SiteCommand } from '../../state/site-machine.ts'
import { openJobs, type SleepRecord } from '../../state/sleep.ts'
import { recordEnd } from '../../toolkit/jobs/jobs.ts'
import { sleepView } from '../../toolkit/jobs/sleep-view.ts'
import { proposeSite, tryToCatchUp } from '../../toolkit/logs.ts'
import { nameOfPeer } from '../../toolkit/lookup.ts'
import type { Context } from './context.ts'

type Untimed<C> = C extends { kind: `sleep-${string}` } ? Omit<C, 'atMs'> : never
type Command = Untimed<SiteCommand>
export type Change = Omit<Extract<Command, { kind: 'sleep-step' }>, 'host' | 'kind' | 'turn' | 'why'> & {
  readonly why?: string
}

export const recordOf = ({ agreement }: Context, host: PeerId): SleepRecord | undefined =>
  agreement.site.state.sleep?.[host]

/** Commits one step of a sleep or wake. Fails unless the record's version is still `turn`. */
export function* commitStep(context: Context, host: PeerId, turn: number, change: Change): Routine {
  const why = (change.why ?? '').slice(0, STEP_TEXT_MAX)
  yield* commit(context, { kind: 'sleep-step', host, turn, ...change, why })
}

/**
 * Commits a sleep command, and waits until this peer has applied it. The peer whose entry changes the host's state or
 * ends a job records that in its journal.
 */
export function* commit(context: Context, command: Command): Routine {
  const { agreement, config, ports } = context
  const { host } = command
  const atMs = Math.floor(ports.clock.wallMs())
  const before = recordOf(context, host)?.state
  yield* proposeSite(context, { ...command, atMs })
  if (agreement.site.role !== 'leader') yield* tryToCatchUp(context, 'site')
  const record = recordOf(context, host)
  if (record === undefined) return
  const peer = { peer: host, name: nameOfPeer(context, host), site: config.identity.siteName }
  const state = record.sinceMs === atMs ? record.state : undefined
  if (state === 'asleep') ports.events.record('peer-asleep', peer)
  if (state === 'waking')
    ports.events.record('peer-waking', { ...peer, why: openJobs(record)[0]?.why || ASKED })
  if (state === 'awake' && before !== 'leaving') ports.events.record('peer-awake', peer)
  for (const job of record.jobs)
    if (job.end?.atMs === atMs) recordEnd(ports.events, sleepView(context, host, record, job))
}

const ASKED = 'an operator has asked for it'

/** Cancels a sleep or wake job. Returns false if `id` is not an open job of that kind. */
export function* cancelSleepJob(context: Context, id: string): Routine<boolean> {
  const records = Object.entries(context.agreement.site.state.sleep ?? {})
  const [host] = records.find(([, record]) => openJobs(record).some((job) => job.id === id)) ?? []
  if (host !== undefined) yield* commit(context, { kind: 'sleep-cancel', host, id })
  return host !== undefined
}
