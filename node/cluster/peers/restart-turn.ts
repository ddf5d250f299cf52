/**
 * The state machine for a rolling restart of a site's peers, as for an upgrade. A peer restarts once other peers have
 * taken over its votes. The next peer gets its turn when the site is whole, which means healthy, again.
 *
 *   waiting ──the site is whole, no other peer is drained──▶ taking ──others have its votes──▶ confirming ──still alone──▶ restarting
 *      ▲                                                       │                                   │                           │
 *      └─────────────another peer is drained, too──────────────┴───────────────────────────────────┘          the command has ended
 *                                                                                                                              ▼
 *                                               over ◀──its mark is gone── releasing ◀──ready, and its guests run── returning
 *
 * A peer takes its turn by setting the mark `draining` in the mesh's log, which peers of every version know. A peer
 * sets its own mark, and then reads the other peers' marks from a copy of the log that is at least as new. Of two peers
 * that do so at the same time, the one whose entry comes later sees the other mark. A peer that sees another mark backs
 * off, so two peers of a site never restart together.
 */
import type { Failure } from '../../../protocols/errors.ts'
import { siteVoters } from '../../../protocols/roles/targets.ts'
import { backoffMs } from '../../base/tasks.ts'
import type { GroupView, HealthView, JobView, PeerView, StatusView, VmView } from '../../rpc/views.ts'

/** The local peer's API answers about itself and its site. */
export type Answers = {
  readonly status: StatusView
  readonly peers: readonly PeerView[]
  readonly health: readonly HealthView[]
  readonly jobs: readonly JobView[]
  readonly vms: readonly VmView[]
}

export type Sight = {
  readonly peer: string
  readonly ready: boolean
  readonly uptimeMs: number
  readonly draining: boolean
  /** Other peers of the site that are drained, or restarting. */
  readonly drained: readonly string[]
  /** The problems that block a restart in this site, other than drained peers. */
  readonly obstacles: readonly string[]
  /** The problems that show that this peer has not recovered from a restart. */
  readonly faults: readonly string[]
  readonly voters: number
  readonly votersWanted: number
  /** The names of the VMs that run on this host, by VM id. */
  readonly guests: ReadonlyMap<string, string>
  /** VMs that should run on this host, by id. */
  readonly wanted: ReadonlySet<string>
}

export type Event =
  /**
   * The result of a poll. `sight` is undefined if the peer does not answer. `confirms` means that the peer's copy of
   * the mesh's log was brought up to date first.
   */
  | { readonly kind: 'seen'; readonly sight: Sight | undefined; readonly confirms: boolean }
  /** The result of the `drain` effect with the same `attempt`. `why` is the failure, or empty. */
  | { readonly kind: 'drained'; readonly attempt: number; readonly why: string }
  | { readonly kind: 'released'; readonly why: string }
  /** The operator's restart command has ended. `why` is its failure, or empty. */
  | { readonly kind: 'ran'; readonly why: string }
  | { readonly kind: 'interrupted' }

export type Effect =
  | { readonly kind: 'drain'; readonly attempt: number }
  | { readonly kind: 'confirm' }
  | { readonly kind: 'run' }
  | { readonly kind: 'release' }
  | { readonly kind: 'say'; readonly text: string }
  | { readonly kind: 'end'; readonly how: End }

export type End = {
  readonly failure?: Failure
  readonly isInterrupted?: true
  /**
   * Whether the peer stays drained: `until ready`, if the operator did not want to wait; `for repair`, so that no other peer of the
   * site follows it into the same fault.
   */
  readonly holds?: 'until ready' | 'for repair'
}

export type Turn = {
  /** Name of this peer. */
  peer: string
  phase: 'waiting' | 'taking' | 'confirming' | 'restarting' | 'returning' | 'releasing' | 'over'
  /** Whether an earlier restart on this host has left its `draining` mark behind. */
  readonly isLeft: boolean
  /** The deadline for waiting for this peer's turn to restart. */
  readonly endMs: number
  /** Whether an operator had drained the peer before the restart, so that it stays drained afterwards. */
  staysDrained: boolean | undefined
  attempt: number
  /**
   * The time since which the site has been healthy, except for missing voters. `takeMs` is when this peer will take its
   * turn to restart.
   */
  wholeMs: number | undefined
  takeMs: number | undefined
  guests: ReadonlyMap<string, string>
  /** When the operator's restart command began and ended. */
  ranMs: { begin: number; end: number }
  commandFault: string
  isInterrupted: boolean
  said: string
}

/**
 * The jitter before a peer takes its turn to restart, so that waiting peers do not all take it at once. It doubles with
 * each collision.
 */
const SPREAD_MS = 2_000
const SPREAD_MS_MAX = 32_000
/**
 * How long to wait for missing voters. A returned peer may vote after being reachable for 10 s, or 20 s if it was lost.
 * The wait is limited, because some peers are configured not to vote.
 */
const VOTERS_MS = 60_000
/** How long to wait for the restarted peer. Even with a large store and many guests it starts within a minute. */
const RETURN_MS = 300_000
/** How long to wait for the peer to stop after the command, because `systemctl reboot` returns before anything stops. */
const STOP_MS = 30_000

export const newTurn = (nowMs: number, waitMs: number, isLeft: boolean): Turn => ({
  peer: 'this host',
  phase: 'waiting',
  isLeft,
  endMs: nowMs + waitMs,
  staysDrained: undefined,
  attempt: 0,
  wholeMs: undefined,
  takeMs: undefined,
  guests: new Map(),
  ranMs: { begin: 0, end: 0 },
  commandFault: '',
  isInterrupted: false,
  said: '',
})

export function step(turn: Turn, event: Event, nowMs: number, dice: number): Effect[] {
  switch (event.kind) {
    case 'interrupted':
      turn.isInterrupted = true
      return turn.phase === 'taking' || turn.phase === 'confirming' ? giveWay(turn) : []
    case 'drained':
      if (turn.phase !== 'taking' || event.attempt !== turn.attempt) return []
      if (event.why !== '') return [...say(turn, event.why), ...giveWay(turn)]
      turn.phase = 'confirming'
      return [{ kind: 'confirm' }]
    case 'ran':
      turn.phase = 'returning'
      turn.commandFault = event.why
      turn.ranMs.end = nowMs
      return []
    case 'released':
      if (turn.phase !== 'releasing') return []
      if (event.why !== '') {
        turn.phase = 'returning'
        return say(turn, event.why)
      }
      return over(turn)
    case 'seen':
      return seen(turn, event, nowMs, dice)
  }
}

function seen(
  turn: Turn,
  { sight, confirms }: Extract<Event, { kind: 'seen' }>,
  nowMs: number,
  dice: number,
): Effect[] {
  const { phase } = turn
  if (sight !== undefined) turn.peer = sight.peer
  if (phase === 'returning') return returning(turn, sight, nowMs)
  if (phase === 'waiting') return waiting(turn, sight, nowMs, dice)
  if (phase !== 'taking' && phase !== 'confirming') return []
  if (sight?.draining === true && sight.drained.length > 0)
    return [...say(turn, `${sight.drained.join(', ')} wants to restart, too`), ...giveWay(turn)]
  if (phase === 'taking' || !confirms) return []
  // An operator may have removed this peer's `draining` mark.
  if (sight?.draining !== true) return giveWay(turn)
  turn.phase = 'restarting'
  turn.ranMs.begin = nowMs
  turn.guests = sight.guests
  return [...say(turn, `restarting ${turn.peer}`), { kind: 'run' }]
}

function waiting(turn: Turn, sight: Sight | undefined, nowMs: number, dice: number): Effect[] {
  turn.staysDrained ??= sight && sight.draining && !turn.isLeft
  // Removes a `draining` mark that an earlier attempt, or an earlier command on this host, has left.
  if (sight?.draining === true && turn.staysDrained === false) return [{ kind: 'release' }]
  if (turn.isInterrupted) return end(turn, { isInterrupted: true })
  const why = sight === undefined ? 'its peer does not answer' : reasonToWait(turn, sight, nowMs)
  if (why !== undefined) {
    turn.takeMs = undefined
    if (nowMs < turn.endMs) return say(turn, `waiting: ${why}`)
    return end(turn, { failure: { code: 'RESTART_HELD', peer: turn.peer, why } })
  }
  turn.takeMs ??= nowMs + dice * backoffMs(SPREAD_MS, SPREAD_MS_MAX, turn.attempt)
  if (nowMs < turn.takeMs) return []
  turn.takeMs = undefined
  turn.phase = 'taking'
  return [{ kind: 'drain', attempt: ++turn.attempt }]
}

/** Returns why no peer of the site may restart at present, or undefined if this peer may. */
export function reasonToWait(
  turn: Pick<Turn, 'wholeMs'>,
  { drained, obstacles, voters, votersWanted }: Sight,
  nowMs: number,
): string | undefined {
  const [first] = [
    ...drained.map((name) => `${name} restarts, or is drained (godwit peer drain ${name} --undo)`),
    ...obstacles,
  ]
  if (first !== undefined) {
    turn.wholeMs = undefined
    return first
  }
  turn.wholeMs ??= nowMs
  if (voters >= votersWanted || nowMs - turn.wholeMs >= VOTERS_MS) return undefined
  return `the site has ${voters} of ${votersWanted} voters yet`
}

function returning(turn: Turn, sight: Sight | undefined, nowMs: number): Effect[] {
  const { begin, end: endedMs } = turn.ranMs
  const isOld = sight !== undefined && sight.uptimeMs > nowMs - begin
  if (isOld && turn.commandFault === '') {
    if (nowMs < endedMs + STOP_MS) return say(turn, 'waiting: its peer has not stopped yet')
    turn.commandFault = 'the command did not restart the peer'
  }
  const why = sight === undefined ? 'its peer does not answer' : faultOf(turn, sight)
  if (why === undefined) {
    if (turn.staysDrained === true) return over(turn)
    turn.phase = 'releasing'
    return [{ kind: 'release' }]
  }
  if (turn.isInterrupted) return end(turn, { isInterrupted: true, holds: 'until ready' })
  if (nowMs < endedMs + RETURN_MS) return say(turn, `waiting: ${why}`)
  return end(turn, { failure: { code: 'RESTART_FAILED', peer: turn.peer, why }, holds: 'for repair' })
}

function faultOf({ guests }: Turn, { faults, ready, guests: running, wanted }: Sight): string | undefined {
  const [fault] = faults
  if (fault !== undefined) return fault
  if (!ready) return 'its peer is not ready'
  const ended = [...guests].filter(([vm]) => wanted.has(vm) && !running.has(vm)).map(([, name]) => name)
  return ended.length > 0 ? `VMs that ran before do not run: ${ended.join(', ')}` : undefined
}

function over(turn: Turn): Effect[] {
  const { commandFault: why, peer } = turn
  return end(turn, why === '' ? {} : { failure: { code: 'RESTART_FAILED', peer, why } })
}

function end(turn: Turn, how: End): Effect[] {
  turn.phase = 'over'
  return [{ kind: 'end', how }]
}

function giveWay(turn: Turn): Effect[] {
  turn.phase = 'waiting'
  turn.wholeMs = turn.takeMs = undefined
  return turn.staysDrained === true ? [] : [{ kind: 'release' }]
}

function say(turn: Turn, text: string): Effect[] {
  if (turn.said === text) return []
  turn.said = text
  return [{ kind: 'say', text }]
}

export function sightOf({ status, peers, health, jobs, vms }: Answers): Sight {
  const { peer, site } = status
  const groups = status.groups.filter(({ role }) => role !== 'copy')
  const ofSite = peers.filter((each) => each.site === site && each.state !== 'asleep')
  const others = ofSite.filter(({ self }) => !self)
  const unwell = new Map<string, string>()
  for (const { name, state } of others) if (state !== 'alive') unwell.set(name, state)
  for (const each of health)
    if (each.kind !== 'copy' && each.peer !== peer && each.verdict !== 'well' && each.verdict !== 'asleep')
      unwell.set(each.peer, each.verdict)
  const here = vms.filter((vm) => vm.host === peer && vm.site === site)
  return {
    peer,
    ready: status.ready,
    uptimeMs: status.uptimeMs,
    draining: ofSite.some(({ self, draining }) => self && draining),
    drained: others.filter(({ draining }) => draining).map(({ name }) => name),
    obstacles: [
      ...groups.flatMap(faultOfGroup),
      ...[...unwell].map(([name, how]) => `${name} is ${how}`),
      ...jobs.filter((job) => job.peer === peer && isCutShort(job)).map(jobText),
      ...vms
        .filter((vm) => vm.site === site && isCatchingUp(vm))
        .map(({ name }) => `the copy of ${name} is catching up`),
    ],
    faults: groups.flatMap(faultOfGroup),
    voters: groups.find(({ group }) => group !== 'mesh')?.voters.length ?? 0,
    votersWanted: siteVoters(ofSite.length),
    guests: new Map(here.filter(({ state }) => state === 'running').map(({ id, name }) => [id, name])),
    wanted: new Set(here.filter(({ wanted }) => wanted === 'running').map(({ id }) => id)),
  }
}

export function faultOfGroup({ group, halted, stale }: GroupView): string[] {
  if (halted !== '') return [`${group}: ${halted}`]
  return stale ? [`${group} has no reachable leader`] : []
}

/**
 * Returns whether a VM's synchronous copy will soon be in sync. A copy that has been out of sync for a long time has a
 * fault, which waiting does not fix.
 */
const isCatchingUp = ({ copy, state }: VmView): boolean =>
  state === 'running' &&
  (copy?.state === 'catching-up' ||
    (copy?.state === 'out-of-sync' && copy.at !== '' && copy.since === undefined))

/**
 * Returns whether a restart would end or delay the job. A move that waits for its cutover window loses nothing, and
 * another leader takes over a plan.
 */
const isCutShort = ({ kind, phase, state }: JobView): boolean =>
  state === 'running' &&
  kind !== 'rebalance' &&
  kind !== 'drain' &&
  kind !== 'move-batch' &&
  !(kind === 'move' && phase === 'waiting')

const jobText = ({ id, kind, subject }: JobView): string => `${kind} of ${subject} is in progress (job ${id})`
