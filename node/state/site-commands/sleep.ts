/** The commands for hosts that sleep; node/state/sleep.ts has their states. */
import { PLACEMENT } from '../../../protocols/features.ts'
import { type PeerId, peerId, ulid } from '../../../protocols/ids.ts'
import { failed, ok } from '../../../protocols/outcome.ts'
import { boolean, integer, optional, record, text } from '../../../protocols/shape.ts'
import { siteRow } from '../commands.ts'
import { vmsNeeding } from '../inventory.ts'
import { wallMs } from '../plans.ts'
import { OPERATOR } from '../access/proposers.ts'
import type { SiteState } from '../site.ts'
import {
  openJobs,
  SLEEP_JOBS_KEPT,
  sleeper,
  type SleepJob,
  sleepOrder,
  type SleepRecord,
  sleepState,
  sleepText,
} from '../sleep.ts'

export const SLEEP_COMMANDS = {
  /**
   * Begins a job that puts a host to sleep or wakes it. `isSilent` means that the host does not answer, so a wake is
   * tried although the host has not gone to sleep.
   */
  'sleep-order': siteRow({ host: peerId, job: record(sleepOrder), isSilent: boolean, atMs: wallMs })({
    level: PLACEMENT,
    by: OPERATOR,
    uncommitted: 'applied',
    apply(state, { atMs, host, isSilent, job }) {
      if (state.hosts[host] === undefined) return failed({ code: 'NOT_FOUND', what: 'peer', name: host })
      const own: SleepRecord = state.sleep?.[host] ?? {
        state: 'awake',
        turn: 0,
        sinceMs: 0,
        isTested: false,
        jobs: [],
      }
      if (own.jobs.some(({ id }) => id === job.id)) return ok(undefined)
      const busy =
        openJobs(own).length >= SLEEP_JOBS_KEPT
          ? host
          : job.does === 'wake'
            ? undefined
            : inTheWay(state, host)
      if (busy !== undefined) return failed({ code: 'SLEEP_BUSY', peer: state.hosts[busy]?.name ?? busy })
      state.sleep = { ...state.sleep, [host]: own }
      const oldest = own.jobs.length < SLEEP_JOBS_KEPT ? undefined : own.jobs.find(({ end }) => end)
      own.jobs = [...own.jobs.filter((each) => each !== oldest), { ...job }]
      const next =
        job.does === 'wake' ? afterWake(own.state, isSilent) : own.state === 'awake' ? 'leaving' : 'asleep'
      if (next !== undefined) enter(own, next, atMs, job.why)
      return ok(undefined)
    },
  }),

  /**
   * Records the progress of a sleep or wake, as the host or the leader reports it. `isWoken` says whether the host
   * answered after a wake packet or hook.
   */
  'sleep-step': siteRow({
    host: peerId,
    turn: integer(0, 2 ** 52),
    to: sleepState,
    why: sleepText,
    atMs: wallMs,
    phase: optional(text(32)),
    sleeper: optional(sleeper),
    isWoken: optional(boolean),
  })({
    level: PLACEMENT,
    by: { role: 'voter', allows: ({ host }, { from, isVoter }) => isVoter || from === host },
    uncommitted: 'applied',
    apply(state, { atMs, host, isWoken, phase, to, turn, why, ...told }) {
      const own = state.sleep?.[host]
      if (own?.turn !== turn || (to === 'stopping' && vmsNeeding(state, host).length > 0))
        return failed({ code: 'SLEEP_BUSY', peer: state.hosts[host]?.name ?? host })
      if (phase !== undefined) return ok(void (own.phase = phase))
      if (told.sleeper !== undefined) own.sleeper = told.sleeper
      if (isWoken !== undefined) own.isTested = isWoken
      if (isWoken === false)
        for (const job of openJobs(own))
          if (to === 'missing' || job.does === 'test') job.end = { how: 'unwoken', why, atMs }
      enter(own, to, atMs, why)
      return ok(undefined)
    },
  }),

  /** Cancels a sleep or wake job. It is refused once the host is stopping. */
  'sleep-cancel': siteRow({ host: peerId, id: ulid, atMs: wallMs })({
    level: PLACEMENT,
    by: OPERATOR,
    uncommitted: 'applied',
    apply(state, { atMs, host, id }) {
      const own = state.sleep?.[host]
      const job = openJobs(own).find((each) => each.id === id)
      if (own === undefined || job === undefined) return ok(undefined)
      if (own.state === 'stopping')
        return failed({ code: 'SLEEP_BUSY', peer: state.hosts[host]?.name ?? host })
      job.end = { how: 'cancelled', why: '', atMs }
      if (own.state !== 'missing') enter(own, own.state === 'leaving' ? 'awake' : 'asleep', atMs, '')
      return ok(undefined)
    },
  }),
}

/**
 * Returns the host whose sleep or wake in progress keeps `host` from going to sleep. Two hosts that left together would
 * each count on the other.
 */
export function inTheWay({ sleep = {} }: SiteState, host: PeerId): PeerId | undefined {
  const own = sleep[host]?.state ?? 'awake'
  if (own !== 'awake') return own === 'asleep' ? undefined : host
  return Object.entries(sleep).find(([, { state }]) => state === 'leaving' || state === 'stopping')?.[0]
}

function afterWake(state: SleepRecord['state'], isSilent: boolean): SleepRecord['state'] | undefined {
  if (state === 'stopping' || state === 'waking') return undefined
  if (state === 'asleep') return 'waking'
  return isSilent || state === 'missing' ? 'missing' : 'awake'
}

/** Moves a host's sleep record to a new state, and ends the jobs that this state decides. */
function enter(own: SleepRecord, to: SleepRecord['state'], atMs: number, why: string): void {
  const isUndone =
    (own.state === 'leaving' || own.state === 'stopping') && (to === 'awake' || to === 'missing')
  const isDone = ({ does }: SleepJob): boolean =>
    to === (does === 'wake' || does === 'test' ? 'awake' : 'asleep')
  for (const job of openJobs(own))
    if (isUndone && job.does !== 'wake') job.end = { how: 'refused', why, atMs }
    else if (isDone(job)) job.end = { how: 'done', why: '', atMs }
  const state = to === 'asleep' && openJobs(own).length > 0 ? 'waking' : to
  if (state !== own.state) own.sinceMs = atMs
  own.state = state
  own.turn++
  delete own.phase
}
