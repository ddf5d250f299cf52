/**
 * Acts on the records of hosts that sleep. A host that is leaving hands its work over. The site's leader sees hosts
 * fall silent and return, wakes the hosts that are needed, and updates the mesh's log. No timer runs while all hosts
 * are awake.
 *
 * Invariant: everything here follows from the logs, so a new leader continues. Only its timeouts begin again.
 */
import { isDeepStrictEqual } from 'node:util'
import type { PeerId } from '../../../protocols/ids.ts'
import { refuse } from '../../../protocols/outcome.ts'
import { attempt, type Routine, sleep, spawn } from '../../base/routine.ts'
import { listed } from '../../base/text.ts'
import { admittedOf } from '../../state/mesh-index.ts'
import { isAsleep, isResting, openJobs, type SleepRecord } from '../../state/sleep.ts'
import { ask, askHere } from '../../toolkit/ask.ts'
import { memory } from '../../toolkit/feature.ts'
import { proposeMesh } from '../../toolkit/logs.ts'
import type { Loop } from '../../toolkit/loops.ts'
import { findStandIn } from '../placement/sleep-placement.ts'
import { depart } from './departure.ts'
import { whyShort } from '../../placement/needed-hosts.ts'
import { type Change, commitStep, recordOf } from './records.ts'
import { LOOK_MS, Signals, timeoutMsOf, wakeWithoutLog } from './signals.ts'
import { awakePeers, needsOf, whyWanted } from '../placement/site-needs.ts'
import type { Context } from './context.ts'

/** The interval between two searches for a reason to wake a host. Each search reads all VMs of the site. */
const NEEDS_MS = 5_000
/** The interval between two placement plans for the VMs of a host that stays lost. */
const PLAN_MS = 30_000
/** The interval between two signals to a host that has failed to wake. */
const MISSING_MS = 60_000
/** The time without a leader after which all sleeping hosts are woken. After a power cut the voters are back sooner. */
const LEADERLESS_MS = 180_000
/**
 * The time for which a leaving host may be unreachable before its sleep is undone, which allows for a restart of its
 * peer.
 */
const RESTART_MS = 30_000

/** The site leader's in-memory state for one version (`turn`) of the record of a host's sleep. */
type Seen = { readonly turn: number; readonly sinceMs: number; readonly signals: Signals }

const seenBy = memory(() => new Map<PeerId, Seen>())
/**
 * This peer's own sleep state in memory. `departureTurn` is the version of its sleep record at which it last began to
 * prepare for sleep.
 */
const ownPart = memory(() => ({ departureTurn: -1, hasWokenAll: false }))

export const SLEEP_LOOPS: readonly Loop<Context>[] = [
  { name: 'sleep-departure', on: 'every-peer', due: newDeparture, delayMs: LOOK_MS, run: beginDeparture },
  {
    name: 'sleep-watch',
    on: 'site-leader',
    due: watchedHosts,
    delayMs: LOOK_MS,
    run: follow,
    end: (context) => seenBy(context).clear(),
  },
  {
    name: 'sleep-publishing',
    on: 'site-leader',
    due: (context) => unpublished(context).map(({ peer }) => peer),
    delayMs: LOOK_MS,
    retryMs: NEEDS_MS,
    *run(context, peer) {
      for (const command of unpublished(context))
        if (command.peer === peer) yield* proposeMesh(context, command)
    },
  },
  {
    name: 'wake-on-need',
    on: 'site-leader',
    due: (context) => wakeableHosts(context).length > 0,
    delayMs: LOOK_MS,
    retryMs: NEEDS_MS,
    *run(context) {
      yield* wakeIfNeeded(context)
      yield* sleep(NEEDS_MS - LOOK_MS)
    },
  },
  {
    name: 'wake-without-leader',
    on: 'every-peer',
    due: (context) => watchedHosts(context).length > 0,
    delayMs: LOOK_MS,
    run: wakeIfLeaderless,
  },
]

/**
 * Returns a loop key if this host has yet to begin its preparation for sleep (its departure). The key is the sleep
 * record's version, so that a cancelled departure that still waits for a data transfer does not block the next
 * departure.
 */
function newDeparture(context: Context): string[] {
  const own = recordOf(context, context.config.identity.peer)
  return own?.state === 'leaving' && own.turn !== ownPart(context).departureTurn ? [String(own.turn)] : []
}

function* beginDeparture(context: Context): Routine {
  const own = recordOf(context, context.config.identity.peer) as SleepRecord
  ownPart(context).departureTurn = own.turn
  const outcome = yield* attempt(depart(context, own))
  if (!outcome.ok && outcome.failure.code !== 'CANCELLED') refuse(outcome.failure)
}

function watchedHosts({ agreement }: Context): PeerId[] {
  return Object.entries(agreement.site.state.sleep ?? {}).flatMap(([host, { state }]) =>
    state === 'awake' ? [] : host,
  )
}

/**
 * Returns the sleeping hosts that may be woken automatically. A drained host is left alone, because it may be opened up
 * for repair.
 */
const wakeableHosts = (context: Context): PeerId[] =>
  watchedHosts(context).filter(
    (host) => recordOf(context, host)?.state === 'asleep' && !isDrained(context, host),
  )

function* follow(context: Context, host: PeerId): Routine {
  const record = recordOf(context, host) as SleepRecord
  const seen = seenBy(context)
  const { liveness } = context.observation
  const { state, turn } = record
  const nowMs = context.ports.clock.nowMs()
  if (seen.get(host)?.turn !== turn)
    seen.set(host, { turn, sinceMs: nowMs, signals: new Signals(context, host) })
  const { signals, sinceMs } = seen.get(host) as Seen
  const step = (change: Change): Routine => commitStep(context, host, turn, change)
  const timeoutMs = timeoutMsOf(context, host)
  const isLate = nowMs - sinceMs >= timeoutMs
  const goneMs = liveness.goneMs(host)
  if (state === 'leaving') {
    if ((goneMs ?? 0) >= RESTART_MS) yield* step({ to: 'awake', why: 'it has stopped answering' })
    return
  }
  if (state === 'stopping') {
    if (goneMs !== undefined) yield* step({ to: 'asleep' })
    else if (isLate)
      yield* step({ to: 'awake', why: `it still answers ${timeoutMs / 1_000} s after its sleep.command` })
    return
  }
  const isCalled = openJobs(record).length > 0
  if (liveness.answers(host)) {
    const back = yield* attempt(ask(context, host, 'sleep.back', {}))
    // A host in the state `missing` may only have been cut off, so its return does not prove that waking works.
    const proof = state === 'waking' && { isWoken: signals.fault === undefined }
    if (back.ok && back.value.isReady && !signals.isSending)
      return yield* step({ to: 'awake', why: signals.fault ?? '', ...proof })
  } else if (isCalled) yield* spawn(signals.sendIfDue())
  else if (state === 'missing' && !isDrained(context, host)) yield* spawn(signals.sendIfDue(MISSING_MS))
  if (isCalled && isLate) yield* step({ to: 'missing', isWoken: false, why: signals.whyUnanswered })
}

/** Wakes a sleeping host that the site needs, at most one per call. */
function* wakeIfNeeded(context: Context): Routine {
  function* wake(name: PeerId, why: string): Routine {
    yield* askHere(context, 'peer.wake', { name, why, dryRun: false })
  }
  const needs = needsOf(context)
  for (const host of wakeableHosts(context)) {
    const why = whyShort(needs) ?? whyWanted(context, host)
    if (why !== undefined) return yield* wake(host, why)
  }
  const vms = Object.values(context.agreement.site.state.vms)
  const lost = needs.peers.filter(({ id, state }) => state === 'lost' && vms.some(({ host }) => host === id))
  if (lost.length === 0) return
  const why = `no other host has room for the VMs of ${listed(lost.map(({ name }) => name))}`
  const lostIds = lost.map(({ id }) => id)
  try {
    const standIn = yield* findStandIn(context, lostIds)
    if (standIn !== undefined) yield* wake(standIn, why)
  } finally {
    yield* sleep(PLAN_MS)
  }
}

/**
 * Wakes all sleeping hosts that are not drained if the site has had no leader for LEADERLESS_MS. The first awake peer
 * does that, once for each loss of the majority.
 */
function* wakeIfLeaderless(context: Context): Routine {
  const own = ownPart(context)
  const { ageMs, stale } = context.agreement.site.freshness()
  if (!stale) own.hasWokenAll = false
  if (!stale || ageMs < LEADERLESS_MS || own.hasWokenAll) return
  if (awakePeers(context)[0] !== context.config.identity.peer) return
  own.hasWokenAll = true
  for (const host of watchedHosts(context))
    if (!isDrained(context, host)) yield* spawn(wakeWithoutLog(context, host))
}

function isDrained(context: Context, host: PeerId): boolean {
  return context.agreement.mesh.state.peers[host]?.draining === true
}

/** Returns the commands that copy the hosts' sleep states from the site's log to the mesh's log. */
function unpublished({ agreement, config }: Context) {
  const { mesh, site } = agreement
  return admittedOf(mesh.state.peers, config.identity.site).flatMap(({ peer }) => {
    const level = site.state.sleep?.[peer]?.sleeper?.level ?? site.level
    const sleep = isResting(site.state, peer) ? { isAsleep: isAsleep(site.state, peer), level } : undefined
    const { sleep: agreed } = mesh.state.peers[peer] ?? {}
    return isDeepStrictEqual(sleep, agreed && { ...agreed })
      ? []
      : [{ kind: 'peer-sleep', peer, ...(sleep && { sleep }) } as const]
  })
}
