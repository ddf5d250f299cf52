/**
 * Decides from which peers this peer accepts the mesh's log, or a new generation of it. That log defines all
 * permissions, so its source matters.
 *
 *   entries, votes      from this peer's own site and from trusted sites
 *   a new generation    the same, but only from the own site if this host names signers. Others need `raft confirm`
 *   both                from a successor that the recovery key has named, until this peer has that successor's log
 *
 * Invariant: the log that is replaced decides, also while its successor is still empty.
 */
import { printGeneration } from '../../../protocols/epoch.ts'
import type { PeerId } from '../../../protocols/ids.ts'
import { isRemoved, type MeshState } from '../../state/mesh.ts'
import { fullName } from '../../state/peer-names.ts'
import { isTrusted } from '../../state/access/site-rights.ts'

type Log = { readonly state: MeshState; readonly generation: number }
type Border = { readonly isClosed: boolean; disowns(peer: PeerId): boolean }

export class MeshAuthority {
  readonly #site: string
  readonly #log: () => Log
  readonly #border: Border
  /** The state of the replaced log, and the peer from which the new generation was accepted. */
  #before: { readonly state: MeshState; readonly from: PeerId } | undefined
  #declined: { readonly generation: number; readonly from: PeerId; readonly by: string } | undefined
  #confirmed: string | undefined
  #signed: { readonly peer: PeerId; readonly generation: number } | undefined

  constructor(site: string, log: () => Log, border: Border) {
    this.#site = site
    this.#log = log
    this.#border = border
  }

  /** The new generation that waits for `raft confirm`, if any. `by` is the first peer that announced it. */
  get unconfirmed(): { readonly generation: string; readonly by: string } | undefined {
    const { generation, state } = this.#log()
    if (
      this.#declined === undefined ||
      this.#declined.generation <= generation ||
      isRemoved(state, this.#declined.from)
    )
      return undefined
    return { generation: printGeneration(this.#declined.generation), by: this.#declined.by }
  }

  /**
   * Records the operator's confirmation that this peer may follow a new generation (a recovery) of the mesh's log. It
   * lasts until this peer restarts.
   */
  confirm(generation: string): void {
    this.#confirmed = generation
  }

  /** Records that the recovery key has signed this generation of this peer. It lasts until this peer restarts. */
  expect(peer: PeerId, generation: number): void {
    this.#signed = { peer, generation }
  }

  /** The peer whose signed recovery this peer has yet to load. Afterwards the new log says who is trusted. */
  get successor(): PeerId | undefined {
    const { generation, state } = this.#log()
    const isSpent = state.mesh !== '' && generation >= (this.#signed?.generation ?? 0)
    return isSpent ? undefined : this.#signed?.peer
  }

  trusts(peer: PeerId): boolean {
    if (peer === this.successor) return true
    const { state } = this.#log()
    const before = state.mesh === '' ? this.#before : undefined
    return peer === before?.from || this.#isOwn(peer) || isTrusted(before?.state ?? state, peer)
  }

  /**
   * Returns whether a message from this generation of the mesh's log may be processed. A higher generation, which a
   * recovery creates, then replaces the local log.
   */
  accepts(from: PeerId, generation: number): boolean {
    if (!this.#isNew(generation)) return true
    const isAccepted = this.wouldAccept(from, generation)
    if (isAccepted) this.#before = { state: this.#known(), from }
    else if (generation !== this.#declined?.generation)
      this.#declined = { generation, from, by: fullName(this.#known(), from) ?? from }
    return isAccepted
  }

  wouldAccept(from: PeerId, generation: number): boolean {
    if (!this.#isNew(generation) || this.#confirmed === printGeneration(generation)) return true
    if (from === this.successor) return generation >= (this.#signed?.generation ?? 0)
    return this.#border.isClosed ? this.#isOwn(from) && !this.#border.disowns(from) : this.trusts(from)
  }

  /** Returns whether the generation would replace an existing log. A peer that has just joined has no log to protect. */
  #isNew(generation: number): boolean {
    const { generation: own, state } = this.#log()
    return generation > own && (state.mesh !== '' || this.#before !== undefined)
  }

  #isOwn(peer: PeerId): boolean {
    return this.#known().peers[peer]?.site === this.#site
  }

  #known(): MeshState {
    const { state } = this.#log()
    return state.mesh === '' ? (this.#before?.state ?? state) : state
  }
}
