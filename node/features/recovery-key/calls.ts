/**
 * Looks for a successor of the mesh's trusted peers while this peer has no leader of the mesh
 * (docs/internals/decisions/0031-recovery-key.md).
 *
 *   call ─▶ hello ─┬─ `read`, signed for this peer's generation ─▶ send the logs, part by part
 *                  └─ `follow`, signed for a higher generation ──▶ admit the successor, and dial it
 *
 * Invariant: a stranger gets nothing but the hello, unless the recovery key has signed for that stranger's peer id.
 */
import { printGeneration } from '../../../protocols/epoch.ts'
import type { PeerId } from '../../../protocols/ids.ts'
import { type Outcome, refuse } from '../../../protocols/outcome.ts'
import { votersOf } from '../../../protocols/raft/configuration.ts'
import { peerOf } from '../../../protocols/raft/member.ts'
import { type Purpose, whyUnsigned } from '../../../protocols/signatures.ts'
import {
  type Answered,
  type Call,
  callMessage,
  type Claim,
  PART_BYTES,
  proofOfKey,
  type Reply,
  replyMessage,
} from '../../../protocols/successor/messages.ts'
import { turnsOf } from '../../../protocols/successor/turns.ts'
import { encodeSnapshotFile } from '../../../storage/snapshot-file.ts'
import { attempt, type Routine, sleep, waitFor, within } from '../../base/routine.ts'
import type { MeshState } from '../../state/mesh.ts'
import { isTrusted } from '../../state/access/site-rights.ts'
import { ask } from '../../toolkit/ask.ts'
import type { Loop } from '../../toolkit/loops.ts'
import type { Context } from './context.ts'

/** The pause before each call. `godwit recover` waits for several times as long. */
const CALL_MS = 20_000
/** The longest conversation, which allows a log of some MiB over a slow link. */
const CONVERSATION_MS = 120_000
/** The most trusted peers whose addresses one call tries. */
const CALLED_MAX = 8
/** All sites find a successor within seconds of each other, so the first dials may time out. */
const DIALS_MAX = 3
const DIAL_MS = 10_000
const DIAL_AGAIN_MS = 2_000

export const SUCCESSOR_CALLS: Loop<Context> = {
  name: 'successor-calls',
  on: 'every-peer',
  due: (context) => keyOf(context) !== undefined && context.agreement.mesh.freshness().stale,
  delayMs: CALL_MS,
  *run(context) {
    const addresses = silentTrusted(context).flatMap((peer) => context.knownPeers.addressesOf(peer))
    // The order is random, so that a stranger at one address cannot hide a successor at another.
    const drawn = addresses.map((address) => ({ address, rank: context.ports.dice() }))
    const shuffled = drawn.toSorted((a, b) => a.rank - b.rank).map(({ address }) => address)
    yield* attempt(callSuccessor(context, shuffled))
    yield* dialSuccessor(context)
  },
}

/** Returns the recovery key that this peer obeys. A host with signers distrusts the mesh's log, so the key must be a signer. */
function keyOf({ agreement, border, config }: Context): string | undefined {
  const key = agreement.mesh.state.recoveryKey?.key
  return !border.isClosed || config.signers?.some((each) => each === key) ? key : undefined
}

/** Returns the peers to call. A peer that publishes a relay is behind NAT, so a successor could not answer at its address. */
function silentTrusted({ agreement: { mesh }, config, ports }: Context): PeerId[] {
  const voters = votersOf(mesh.status().configuration).map(peerOf)
  const rankOf = ({ addresses, id }: MeshState['peers'][string]): number =>
    2 * Number(addresses.some((address) => address.includes('/p2p-circuit'))) + Number(!voters.includes(id))
  return Object.values(mesh.state.peers)
    .filter(({ id, site }) => site !== config.identity.site && isTrusted(mesh.state, id))
    .filter(({ id }) => ports.transport.path(id) === undefined)
    .toSorted((a, b) => rankOf(a) - rankOf(b))
    .slice(0, CALLED_MAX)
    .map(({ id }) => id)
}

/**
 * Calls the addresses once. Returns the successor that has answered with a valid signature, or undefined if no key is
 * named or the conversation has timed out. Any other end is a failure.
 */
export function* callSuccessor(context: Context, addresses: readonly string[]): Routine<PeerId | undefined> {
  const { strangers } = context.ports
  const key = keyOf(context)
  if (key === undefined || strangers === undefined || addresses.length === 0) return undefined
  const answered = yield* waitFor<Answered>((done) => strangers.call(addresses, done))
  try {
    return yield* within(CONVERSATION_MS, converse(context, key, answered))
  } finally {
    answered.channel.close()
  }
}

/**
 * Dials the successor whose log this peer waits for, if there is one. Any request makes the transport dial, and the
 * successor then announces its generation. Nothing else dials a peer that the mesh's state lacks.
 */
export function* dialSuccessor(context: Context): Routine {
  for (let dials = 0; dials < DIALS_MAX; dials++) {
    const { successor } = context.authority
    if (successor === undefined) return
    if ((yield* attempt(ask(context, successor, 'host.abilities', {}, { timeoutMs: DIAL_MS }))).ok) return
    yield* sleep(DIAL_AGAIN_MS)
  }
}

function* converse(context: Context, key: string, { address, channel }: Answered): Routine<PeerId> {
  const { agreement, config, ports } = context
  const { mesh, peer: self } = config.identity
  const { generation } = agreement.mesh
  const next = turnsOf(channel, replyMessage)
  const say = (call: Call): Routine<Reply> =>
    waitFor((done) => {
      next(done)
      channel.send(callMessage.encode(call))
    })
  let reply: Reply = yield* say({ kind: 'hello', mesh, generation, proof: proofOfKey(key, self) })
  if (reply.kind === 'follow') return yield* follow(context, key, reply, { address, channel })

  let file: Uint8Array = new Uint8Array(0)
  while (reply.kind === 'read') {
    const { group, offset, signature } = reply
    checkSigned(key, 'log', { mesh, generation, peer: channel.peer }, signature)
    if (offset === 0) file = fileOf(context, group)
    if (offset === 0 && file.length > 0) ports.events.record('log-sent', { group, address })
    const part: { bytes: number; data: Uint8Array } = {
      bytes: file.length,
      data: file.subarray(offset, offset + PART_BYTES),
    }
    // The successor closes the channel once it has all logs.
    const more: Outcome<Reply> = yield* attempt(say({ kind: 'part', ...part }))
    if (!more.ok) break
    reply = more.value
  }
  return channel.peer
}

function* follow(
  { agreement, authority, config, knownPeers, ports }: Context,
  key: string,
  { addresses, generation, peer, signature }: Reply & { kind: 'follow' },
  { address, channel }: Answered,
): Routine<PeerId> {
  checkSigned(key, 'recovery', { mesh: config.identity.mesh, generation, peer }, signature)
  if (generation <= agreement.mesh.generation)
    refuse({
      code: 'FORBIDDEN',
      what: 'a recovery that is over',
      peer,
      allowed: 'a successor that the recovery key names',
    })
  if (authority.successor !== peer)
    ports.events.record('successor-followed', { generation: printGeneration(generation), address })
  authority.expect(peer, generation)
  knownPeers.expect(peer, addresses)
  // The successor may stand behind a forwarded port, and not know the address at which it has answered.
  if (channel.peer === peer) yield* waitFor((done) => knownPeers.addAddress(peer, address, done))
  return peer
}

function checkSigned(key: string, purpose: Purpose, claim: Claim, signature: string): void {
  if (whyUnsigned([key], purpose, claim, signature) !== undefined)
    refuse({
      code: 'FORBIDDEN',
      what: 'a recovery without the recovery key',
      peer: claim.peer,
      allowed: 'a successor that the recovery key names',
    })
}

/** Returns the snapshot file of the mesh's log or of a log copy. The file is empty if this peer has no such log. */
function fileOf({ agreement: { mesh }, config, copies, ports }: Context, group: string): Uint8Array {
  const log = group === mesh.name ? mesh : copies.get(group)
  if (log === undefined || log.appliedIndex === 0) return new Uint8Array(0)
  const { mesh: cluster, peer: by } = config.identity
  const savedMs = Math.round(ports.clock.wallMs())
  return encodeSnapshotFile({ format: 1, cluster, group, ...log.capture(), savedMs, by })
}
