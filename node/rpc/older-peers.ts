/**
 * Requests that peers of the second release take otherwise than they are meant, and how each is sent so that it has the same effect there.
 *
 * Such a peer empties every map inside the `changes` of a `vm.set` that it passes on: a card loses its MAC address and its forwards. So
 * changes with a map travel with the option `intact`, which it refuses. Then they go to the leader of its site, which passes nothing on.
 */
import { HOPS_MAX } from '../../protocols/ask/messages.ts'
import type { Failure } from '../../protocols/errors.ts'
import type { PeerId } from '../../protocols/ids.ts'
import { type Done, failed, type Outcome } from '../../protocols/outcome.ts'
import type { HealthView } from './views.ts'

/** `hops`: how often the request was forwarded already. */
export type Send = (peer: PeerId, method: string, params: unknown, done: Done<unknown>, hops: number) => void

type Changing = { readonly changes?: object; readonly intact?: true }

/** With this count, the receiver cannot pass the request on. */
const LAST_HOP = HOPS_MAX - 1

/** `send`, for peers of any version. */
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

/** For the answer to a request that this peer knows, and has passed on. The command would take this peer for the older one. */
export function fromOlder(method: string, outcome: Outcome<unknown>): Outcome<unknown> {
  if (outcome.ok || outcome.failure.code !== 'UNSUPPORTED') return outcome
  const { what } = outcome.failure
  const isUnknown = what === method || (what.startsWith(`${method} with `) && !what.includes('older godwit'))
  return isUnknown
    ? failed({ code: 'UNSUPPORTED', what: `${what} on another peer, which runs an older godwit,` })
    : outcome
}

/** Refuses a request of another peer whose values an older peer has lost on the way. */
export function refusesEmptied(method: string, params: unknown): Failure | undefined {
  if (method !== 'vm.set' || (params as Changing).intact === true) return undefined
  return mapsIn(params as Changing).some((map) => Object.keys(map).length === 0) ? WOULD_BE_LOST : undefined
}

const WOULD_BE_LOST: Failure = {
  code: 'USAGE',
  why: 'nothing was changed: a peer with an older godwit drops cards and labels from the changes that it passes on',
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

/** An older peer takes these for mistakes of the operator. A newer one lists `network` among the kinds. */
const NEWER_KEY =
  /^(placement|project|tags|services)(?=: unknown key)|^nics\[\d+\]\.(network(?=: unknown key)|kind(?=: (?!.*bridge\W+(or )?network)))/

function explained(outcome: Outcome<unknown>): Outcome<unknown> {
  const key = !outcome.ok && outcome.failure.code === 'USAGE' && NEWER_KEY.exec(outcome.failure.why)?.[0]
  return key
    ? failed({ code: 'UNSUPPORTED', what: `${key}, at a site whose leader runs an older godwit,` })
    : outcome
}

/** `follower` names the leader of its site. */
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

/** Values of `changes` that are maps, and maps in those that are lists. */
const mapsIn = ({ changes = {} }: Changing): object[] =>
  (Object.values(changes).flat() as unknown[]).filter((each) => typeof each === 'object' && each !== null)
