/**
 * Tracks whether this peer was removed from its mesh:
 *
 *   peer ──its own log of the mesh says so, or a peer that refuses its connection does (protocols/removal/)──▶ removed
 *     ◀──its own log is newer than that message, and has it as a peer: it was admitted again ────────────────────┘
 *
 * A removed peer is not ready and refuses every change. Its VMs go on under their grants. No other peer accepts its
 * messages, so it can harm no group. The removal is not stored, because after a second `join` the log is replayed, and
 * passes through the removal again. Only a peer that left by `godwit leave` is stopped, and does not start again. A
 * peer that a spare host has replaced ends its guests, and keeps the message on disk, so that a boot without a network
 * starts no guest.
 */
import type { Clock } from '../../../protocols/clock.ts'
import { describeFailure, type Failure } from '../../../protocols/errors.ts'
import type { PeerId } from '../../../protocols/ids.ts'
import type { Outcome } from '../../../protocols/outcome.ts'
import { PROTOCOL, removed as removedMessage, type Removed } from '../../../protocols/removal/messages.ts'
import type { Transport } from '../../../protocols/transport.ts'
import type { Events } from '../../base/events/event-log.ts'
import { type Identity, leftOp, spareNoticeIn, spareNoticeOp } from '../../../storage/records.ts'
import type { Store } from '../../../storage/store.ts'
import type { MeshState } from '../../state/mesh.ts'
import type { MeshAuthority } from '../agreement/mesh-authority.ts'
import type { Group } from '../raft/group.ts'
import { nameOrId } from '../../state/peer-names.ts'

type Peers = Pick<MeshState, 'peers' | 'removed'>
type Details = { readonly atMs: number; readonly by: string; readonly isReplaced?: boolean }

type MeshLog = Pick<Group<MeshState, never>, 'state' | 'generation' | 'appliedIndex'>

type Ports = {
  readonly clock: Clock
  readonly store: Store
  readonly events: Events
  readonly transport: Transport
}

/** How far a log of the mesh is applied. */
type Position = { readonly generation: number; readonly index: number }

const isAhead = (one: Position, other: Position): boolean =>
  one.generation > other.generation || (one.generation === other.generation && one.index > other.index)

/**
 * Returns the details of this peer's removal, if any. They come from its own log, or from the message of a peer whose
 * log is newer.
 */
export function removalOf(
  mesh: Peers,
  self: PeerId,
  own: Position,
  message: Removed | undefined,
): Details | undefined {
  const record = mesh.peers[self] === undefined ? mesh.removed?.[self] : undefined
  if (record !== undefined) return detailsOf({ ...record, by: nameIn(mesh, record.by) })
  if (message === undefined || !isAhead(message, own)) return undefined
  return detailsOf(message)
}

const detailsOf = ({ atMs, by, isReplaced }: Details): Details => ({
  atMs,
  by,
  ...(isReplaced && { isReplaced }),
})

/** Returns the message to send to each removed peer if it tries to connect. */
export function removalNotices(mesh: Peers, position: Position): ReadonlyMap<PeerId, Uint8Array> {
  const parted = Object.values(mesh.removed ?? {}).filter(({ id }) => mesh.peers[id] === undefined)
  return new Map(
    parted.map((each) => [
      each.id,
      removedMessage.encode({ ...position, ...detailsOf({ ...each, by: nameIn(mesh, each.by) }) }),
    ]),
  )
}

export class Removal {
  readonly #identity: Identity
  readonly #ports: Ports
  readonly #mesh: () => MeshLog
  readonly #left: () => void
  /** The newest message that another peer refused a connection with. */
  #message: Removed | undefined
  /** Whether `godwit leave` is in progress on this peer. */
  #isLeaving = false
  #isWritten = false
  #isReported = false
  #isNoticeKept: boolean

  /** `left` is called once this peer has left by its own command and has stored that on disk. The peer should then stop. */
  constructor(
    identity: Identity,
    ports: Ports,
    mesh: () => MeshLog,
    authority: Pick<MeshAuthority, 'trusts' | 'wouldAccept'>,
    left: () => void,
  ) {
    this.#identity = identity
    this.#ports = ports
    this.#mesh = mesh
    this.#left = left
    this.#message = spareNoticeIn(ports.store)
    this.#isNoticeKept = this.#message !== undefined
    ports.transport.serve(PROTOCOL, {
      frame: (from, frame) => {
        const message = removedMessage.decode(frame)
        if (!authority.trusts(from) || !authority.wouldAccept(from, message.generation)) return
        if (this.#message === undefined || isAhead(message, this.#message)) this.#message = message
        this.update()
      },
    })
  }

  /** Why this peer may change nothing; undefined while it is a member of the mesh. */
  failure(): Failure | undefined {
    const details = this.#details()
    if (details === undefined) return undefined
    const { atMs, by } = details
    return {
      code: 'REMOVED',
      by,
      at: new Date(atMs).toISOString(),
      site: this.#identity.siteName,
      ...(this.isReplaced() && { isReplaced: true }),
    }
  }

  isReplaced(): boolean {
    return this.#details()?.isReplaced === true
  }

  /** Returns whether this peer was removed or has left. Its own log may never show a `godwit leave`. */
  isOut(): boolean {
    return this.#isWritten || this.#details() !== undefined
  }

  /** Describes this peer's removal in a sentence, or returns undefined if it is a member. */
  text(): string | undefined {
    const failure = this.failure()
    return failure && describeFailure(failure)
  }

  /** Records that this peer is about to propose its own removal. */
  leaving(): void {
    this.#isLeaving = true
  }

  /** Handles the outcome of this peer's proposal to remove itself. */
  answered(outcome: Outcome<unknown>): void {
    if (outcome.ok) this.#leave()
    // After OUTCOME_UNKNOWN the peer is still leaving, because the removal may yet be committed.
    else if (outcome.failure.code !== 'OUTCOME_UNKNOWN') this.#isLeaving = false
  }

  /**
   * Checks for this peer's removal, and refreshes the notices for removed peers. It is called when the mesh's state
   * changes or a notice arrives.
   */
  update(): void {
    const mesh = this.#mesh()
    this.#ports.transport.part(PROTOCOL, removalNotices(mesh.state, positionOf(mesh)))
    if (this.#details() === undefined) this.#isReported = false
    else if (this.#isLeaving) this.#leave()
    else this.#report()
    this.#keepNotice()
  }

  #keepNotice(): void {
    const details = this.#details()
    if (this.#isNoticeKept || details?.isReplaced !== true) return
    this.#isNoticeKept = true
    const notice = this.#message ?? { ...positionOf(this.#mesh()), ...details }
    this.#ports.store.write([spareNoticeOp(notice)], true, ({ ok }) => (this.#isNoticeKept = ok))
  }

  /** Stores on disk that this peer has left, so that it does not start again as a member. */
  #leave(): void {
    if (this.#isWritten) return
    this.#isWritten = true
    const { clock, store } = this.#ports
    store.write([leftOp(this.#identity.mesh, clock.wallMs())], true, () => this.#left())
  }

  #report(): void {
    const text = this.text()
    if (this.#isReported || text === undefined) return
    this.#isReported = true
    this.#ports.events.record('peer-removed', { peer: this.#identity.peerName, text })
  }

  #details(): Details | undefined {
    const mesh = this.#mesh()
    return removalOf(mesh.state, this.#identity.peer, positionOf(mesh), this.#message)
  }
}

const positionOf = ({ appliedIndex: index, generation }: MeshLog): Position => ({ generation, index })

const nameIn = (mesh: Peers, peer: PeerId | undefined): string =>
  peer === undefined ? '' : nameOrId(mesh, peer)
