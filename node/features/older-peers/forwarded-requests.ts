/**
 * Sends the requests that peers of the second release would misinterpret in a form that has the intended effect there.
 *
 * Such a peer empties every map inside the `changes` of a `vm.set` that it forwards, so a NIC would lose its MAC
 * address and its forwarded ports. Changes with a map are therefore sent with the option `intact`, which such a peer
 * refuses. They then go straight to the leader of its site, which forwards nothing.
 */
import { HOPS_MAX } from '../../../protocols/ask/messages.ts'
import type { Failure } from '../../../protocols/errors.ts'
import type { PeerId } from '../../../protocols/ids.ts'
import { type Done, failed, type Outcome } from '../../../protocols/outcome.ts'
import type { HealthView } from '../../rpc/views.ts'

/** Sends a request to a peer. `hops` is the number of times that the request has been forwarded. */
export type Send = (peer: PeerId, method: string, params: unknown, done: Done<unknown>, hops: number) => void

type Changing = { readonly changes?: object; readonly intact?: true }

/** With this hop count, the receiver cannot forward the request. */
const LAST_HOP = HOPS_MAX - 1

/** Wraps `send` so that requests work with peers of any release. */
export const toAnyVersion =
  (send: Send): Send =>
  (peer, method, params, done, hops) => {
    if (method === 'vm.set' && mapsIn(params as Changing).length > 0)
      return sendIntact(send, peer, params as Changing, hops, (outcome) =>
        isNotLeader(outcome) ? sendToLeader(send, peer, params as Changing, done) : done(outcome),
      )
    if (method === 'vm.set') return send(peer, method, params, (outcome) => done(explained(outcome)), hops)
    if (method !== 'vm.rehearse') return send(peer, method, params, done, hops)
    const answered: Done<unknown> = (outcome) =>
      isUnsupported(outcome, method) ? send(peer, 'vm.forecast', params, done, hops) : done(outcome)
    send(peer, method, params, answered, hops)
  }

/**
 * Rewords an UNSUPPORTED answer to a request that this peer knows and has forwarded. Otherwise the CLI would report
 * this peer as the outdated peer.
 */
export function fromOlder(method: string, outcome: Outcome<unknown>): Outcome<unknown> {
  if (outcome.ok || outcome.failure.code !== 'UNSUPPORTED') return outcome
  const { what } = outcome.failure
  const isUnknown = what === method || (what.startsWith(`${method} with `) && !what.includes('older godwit'))
  return isUnknown
    ? failed({ code: 'UNSUPPORTED', what: `${what} on another peer, which runs an older godwit,` })
    : outcome
}

/** Refuses a `vm.set` whose maps were emptied by a peer of an older release that forwarded it. */
export function refusesEmptied(method: string, params: unknown): Failure | undefined {
  if (method !== 'vm.set' || (params as Changing).intact === true) return undefined
  return mapsIn(params as Changing).some((map) => Object.keys(map).length === 0) ? WOULD_BE_LOST : undefined
}

const WOULD_BE_LOST: Failure = {
  code: 'USAGE',
  why: 'nothing was changed: a peer with an older godwit drops NICs and labels from the changes that it passes on',
  next: "the same command on the leader of the VM's site (godwit raft list), or on an upgraded peer",
}

function sendIntact(send: Send, peer: PeerId, params: Changing, hops: number, done: Done<unknown>): void {
  const { intact: _, ...plain } = params
  const answered: Done<unknown> = (outcome) =>
    isUnsupported(outcome, 'vm.set with intact')
      ? send(peer, 'vm.set', plain, (old) => done(explained(old)), LAST_HOP)
      : done(outcome)
  send(peer, 'vm.set', { ...plain, intact: true }, answered, hops)
}

/**
 * Matches an older peer's errors about newer spec keys, which it takes for mistakes of the operator. A newer peer's
 * error about a NIC's `kind` lists `network`, and does not match.
 */
const NEWER_KEY =
  /^(placement|project|tags|services)(?=: unknown key)|^nics\[\d+\]\.(network(?=: unknown key)|kind(?=: (?!.*bridge\W+(or )?network)))/

function explained(outcome: Outcome<unknown>): Outcome<unknown> {
  const key = !outcome.ok && outcome.failure.code === 'USAGE' && NEWER_KEY.exec(outcome.failure.why)?.[0]
  return key
    ? failed({ code: 'UNSUPPORTED', what: `${key}, at a site whose leader runs an older godwit,` })
    : outcome
}

/** Asks `follower` for the leader of its site, and sends the changes to that leader. */
function sendToLeader(send: Send, follower: PeerId, params: Changing, done: Done<unknown>): void {
  const answered: Done<unknown> = (health) => {
    const members = health.ok ? (health.value as HealthView[]) : []
    const leader = members.find(({ role }) => role === 'leader')?.peerId
    if (leader === undefined) return done(failed(WOULD_BE_LOST))
    sendIntact(send, leader, params, LAST_HOP, (outcome) =>
      done(isNotLeader(outcome) ? failed(WOULD_BE_LOST) : outcome),
    )
  }
  send(follower, 'raft.health', { group: 'site' }, answered, 0)
}

const isNotLeader = (outcome: Outcome<unknown>): boolean =>
  !outcome.ok && outcome.failure.code === 'STALE' && outcome.failure.what === 'the leader'

const isUnsupported = (outcome: Outcome<unknown>, what: string): boolean =>
  !outcome.ok && outcome.failure.code === 'UNSUPPORTED' && outcome.failure.what === what

/** Returns the values of `changes` that are maps, including maps inside lists. */
const mapsIn = ({ changes = {} }: Changing): object[] =>
  (Object.values(changes).flat() as unknown[]).filter((each) => typeof each === 'object' && each !== null)
