/**
 * Manages the link between one guest and its synchronous copy, with the states of node/drivers/pairing.ts.
 *
 *   link-nodes.ts   what QEMU is told      noted-blocks.ts   what a catch-up sends      link-watch.ts   whether the copy lives
 *
 * A link that fails is cut at once. That frees a QEMU that waits for the copy, and lets no write through: each write
 * fails in the quorum, and pauses the guest.
 *
 * Invariant: only `unpair`, and a `pair` that fails, plug a guest's own disks back in.
 */
import { describeFailure, type Failure, failureOf, GodwitError } from '../../../../protocols/errors.ts'
import type { CopyAddress, Link } from '../../pairing.ts'
import { nodesOf } from '../disks/captures/dirty-bitmaps.ts'
import { qemuFailure, wrongState } from '../../common/failures.ts'
import type { Qmp, QmpEvent } from '../qmp.ts'
import { RUNNING, type RunState, statusOf } from '../run-state.ts'
import { idle, turns, unlessAborted } from '../../common/waits.ts'
import { exportName, type KeyPlace } from './copy-address.ts'
import { EARLIER } from './fence-files.ts'
import {
  connect,
  cut,
  disconnect,
  endJobs,
  type Export,
  exportsAmong,
  IS_CONNECTION,
  linkNodesAmong,
  PAUSE,
  plugDisks,
  plugPairs,
  remove,
  slotsOf,
  stopsAtErrors,
  STUCK,
  whyFailed,
} from './link-nodes.ts'
import { watchServer } from './link-watch.ts'
import {
  dropInconsistent,
  type Flushes,
  forgetFlushed,
  sendNoted,
  track,
  trackedAmong,
} from './noted-blocks.ts'

/**
 * The timeout for asking QEMU for the state of the link to a guest's synchronous copy. A hung QEMU must not delay the
 * adoption of other guests.
 */
const FIND_MS = 3_000
/**
 * The interval at which flushed blocks are dropped from the dirty bitmaps. A catch-up therefore resends the writes of
 * up to two intervals before the failure. Linux flushes at this interval too, so the link rarely needs its own flush.
 * This step also detects a copy whose disk hangs, because QEMU then does not answer.
 */
const FORGET_MS = 5_000

type LinkedGuest = {
  readonly name: string
  readonly keyPlace: KeyPlace
  /** Lets QEMU connect to this address, even if it is on the loopback from which the guest is kept. */
  readonly admit: (address: { host: string; port: number }) => Promise<void>
  /**
   * Returns the guest's QMP connection.
   * @throws GodwitError HYPERVISOR when QEMU does not answer, or is frozen.
   */
  readonly connected: () => Promise<Qmp>
  /**
   * Returns the guest's QMP connection once QEMU's disks are active.
   * @throws GodwitError BUSY or ILLEGAL_STATE during a move.
   */
  readonly withDisks: () => Promise<Qmp>
  /** Runs `work` in the guest's command queue, so that no other command pauses or resumes the CPUs meanwhile. */
  readonly inTurn: (work: () => Promise<void>) => Promise<void>
  /** Makes the guest read its run state again. It is called when the result of `GuestLink.seen` may have changed. */
  readonly refresh: () => void
}

export class GuestLink {
  onChange: () => void = () => {}
  readonly #guest: LinkedGuest
  /** Serialises the changes of the guest's link to its synchronous copy. */
  readonly #inTurn = turns()
  /** The state of the link, which counts as broken until QEMU has reported its block nodes. */
  #link: Omit<Link, 'isFenced'> = { state: 'broken', why: 'its QEMU does not answer', tracks: undefined }
  #found: Promise<void> | undefined
  /** The controller that is aborted when the connections to the synchronous copy are cut. */
  #session = new AbortController()
  /** Whether this link to the synchronous copy has paused the guest's CPUs, as the marker node PAUSE records in QEMU. */
  #hasStopped = false

  constructor(guest: LinkedGuest) {
    this.#guest = guest
  }

  get link(): Omit<Link, 'isFenced'> {
    return this.#link
  }

  /**
   * Whether the link to the guest's synchronous copy is catching up or broken, so that a disk error may come from that
   * copy.
   */
  get isUnsteady(): boolean {
    return this.#found !== undefined && ['catching-up', 'broken'].includes(this.#link.state)
  }

  /** Whether `find` has succeeded or is in progress. */
  get isFound(): boolean {
    return this.#found !== undefined
  }

  /**
   * Reads the state of the guest's link to its synchronous copy from QEMU, once. It never rejects: after a failure, the
   * next call tries again.
   */
  find(): Promise<void> {
    return (this.#found ??= this.#find().catch(() => (this.#found = undefined)))
  }

  async #find(): Promise<void> {
    const qmp = await this.#guest.connected()
    const nodes = await nodesOf(qmp, FIND_MS)
    const slots = await slotsOf(qmp, FIND_MS)
    const isAble = await stopsAtErrors(qmp, slots, FIND_MS)
    const names = linkNodesAmong(nodes)
    const known = { tracks: trackedAmong(nodes), ...(!isAble && { whyUnable: EARLIER }) }
    if (names.length === 0) {
      await dropInconsistent(qmp, nodes).catch(() => {})
      return this.#set({ ...known, state: 'alone' })
    }
    const hasFailed = (await statusOf(qmp, FIND_MS)) === 'io-error'
    const exports = exportsAmong(nodes, slots)
    this.#hasStopped = names.includes(PAUSE)
    this.#set({ ...known, state: exports === undefined || hasFailed ? 'broken' : 'paired' })
    if (exports?.[0] === undefined) return this.#fail(qmp, 'its peer ended while it was paired or unpaired')
    if (hasFailed) return this.#fail(qmp, 'a write failed while its peer was away')
    void this.#watch(qmp, exports[0])
    void this.#keepForgetting(qmp, exports)
    // The status is checked again, because an error event from before the watch began would be lost.
    if ((await statusOf(qmp, FIND_MS).catch(() => '')) === 'io-error') this.#fail(qmp, 'a write has failed')
  }

  /**
   * Reads again which synchronous copy of the guest's disks the dirty bitmaps track. Call it after disks were grown,
   * added or replaced.
   */
  async checkTracks(): Promise<void> {
    this.#set({ ...this.#link, tracks: trackedAmong(await nodesOf(await this.#guest.connected())) })
  }

  /**
   * Reads the guest's run state with `read`. A guest that is paused only because of the link to its synchronous copy is
   * reported as running.
   */
  async seen(read: () => Promise<RunState | undefined>): Promise<RunState | undefined> {
    const hadStopped = this.#hasStopped
    const wasUnsteady = this.isUnsteady
    const state = await read()
    if (state?.state !== 'paused') return state
    const isError = state.paused === 'disk-error' || state.paused === 'disk-full'
    return hadStopped || this.#hasStopped || (isError && (wasUnsteady || this.isUnsteady)) ? RUNNING : state
  }

  /**
   * Returns whether the guest is paused only because of the link to its synchronous copy, and will resume when it is
   * unlinked. Call it within the guest's `inTurn`.
   */
  async isWaiting(): Promise<boolean> {
    if (this.#hasStopped) return true
    return this.isUnsteady && (await statusOf(await this.#guest.connected(), FIND_MS)) === 'io-error'
  }

  /**
   * Records that the guest is paused because of the link to its synchronous copy. Call it within the guest's `inTurn`
   * before a reset, after which QEMU does not report why the guest was paused.
   */
  async keepWaiting(): Promise<void> {
    if (await this.isWaiting()) await this.#markStop(await this.#guest.connected())
  }

  /**
   * Runs `work`, which changes the guest's block nodes, while the link to the synchronous copy changes no nodes. Throws
   * BUSY instead of waiting for that copy to catch up.
   */
  async whileSteady(work: () => Promise<void>): Promise<void> {
    const refuse = (): void => {
      if (this.isUnsteady)
        throw new GodwitError({ code: 'BUSY', vm: this.#guest.name, by: 'its synchronous copy' })
    }
    await this.find()
    refuse()
    return this.#inTurn(() => (refuse(), work()))
  }

  track(copy: string): Promise<void> {
    return this.#inTurn(async () => {
      this.#refuseUnlessAlone('given a new copy')
      const qmp = await this.#guest.withDisks()
      this.#set({ ...this.#link, tracks: undefined })
      await track(qmp, copy)
      await this.checkTracks()
    })
  }

  async pair(address: CopyAddress): Promise<number> {
    this.#refuseUnlessAlone('paired')
    const { signal } = (this.#session = new AbortController())
    this.#enter('catching-up')
    return this.#inTurn(async () => {
      try {
        return await this.#pair(address, signal)
      } catch (error) {
        this.#session.abort(error)
        await this.#dismantle().catch(() => this.#enter('broken', 'its catch-up has failed'))
        throw signal.reason
      }
    })
  }

  async #pair({ host, key, port, session }: CopyAddress, signal: AbortSignal): Promise<number> {
    const qmp = await this.#guest.withDisks()
    await this.checkTracks()
    if (this.#link.tracks === undefined)
      throw wrongState(this.#guest.name, 'without a record of its changes', 'paired')
    const slots = await slotsOf(qmp)
    const exports = slots.map((slot) => ({ slot, host, port, name: exportName(session, slot) }))
    signal.throwIfAborted()
    await unlessAborted(signal, this.#watch(qmp, { host, port }))
    await this.#guest.admit({ host, port })
    await connect(qmp, exports, key, this.#guest.keyPlace)
    signal.throwIfAborted()
    await this.#whileStopped(qmp, () => plugPairs(qmp, slots))
    const bytes = await sendNoted(qmp, exports, signal, (why) => this.#failure(why))
    signal.throwIfAborted()
    this.#enter('paired')
    void this.#keepForgetting(qmp, exports)
    return bytes
  }

  async unpair(): Promise<void> {
    await this.find()
    if (this.#link.state === 'alone') return
    const qmp = await this.#guest.connected()
    if (this.#found === undefined) throw this.#failure('its QEMU does not answer')
    this.#session.abort(new GodwitError({ code: 'CANCELLED', what: 'the catch-up of a copy' }))
    if (this.#link.state === 'paired') this.#enter('broken')
    await cut(qmp)
    await this.#inTurn(async () => (this.#link.state === 'broken' ? this.#dismantle() : undefined))
  }

  /**
   * Cancels the catch-up and the monitoring of the link to the guest's synchronous copy. Call it when the guest has
   * ended, or the peer stops watching it.
   */
  close(): void {
    this.#session.abort(new GodwitError({ code: 'CANCELLED', what: 'the catch-up of a copy' }))
  }

  async #dismantle(): Promise<void> {
    const qmp = await this.#guest.connected()
    await cut(qmp)
    await endJobs(qmp)
    const slots = await slotsOf(qmp)
    const isPlugged = linkNodesAmong(await nodesOf(qmp)).some((name) => !IS_CONNECTION.test(name))
    if (isPlugged) await this.#whileStopped(qmp, () => plugDisks(qmp, slots))
    await disconnect(qmp)
    this.#enter('alone')
    this.#guest.refresh()
  }

  /**
   * Runs `work` with the guest's CPUs paused. After a failure they stay paused until `#dismantle`. A guest that was
   * already paused or suspended keeps that state.
   */
  #whileStopped(qmp: Qmp, work: () => Promise<void>): Promise<void> {
    return this.#guest.inTurn(async () => {
      if (['running', 'io-error'].includes(await statusOf(qmp, FIND_MS))) {
        await this.#markStop(qmp)
        await qmp.execute('stop')
      }
      await work()
      // A suspended guest may have woken meanwhile and hit an I/O error while its disk was detached, so it is resumed
      // too.
      if (this.#hasStopped || (await statusOf(qmp, FIND_MS)) === 'io-error') await qmp.execute('cont')
      if (this.#hasStopped) await remove(qmp, PAUSE).catch(() => {})
      this.#hasStopped = false
    })
  }

  async #markStop(qmp: Qmp): Promise<void> {
    if (this.#hasStopped) return
    // The CPUs are noted as paused before QEMU is asked, because QEMU still executes a command whose answer has timed
    // out.
    this.#hasStopped = true
    await qmp.execute('blockdev-add', { driver: 'null-co', 'node-name': PAUSE })
  }

  /**
   * Watches QEMU's error events and the server of the synchronous copy until the guest's link to that copy is cut.
   * Resolves when the server has answered.
   */
  #watch(qmp: Qmp, server: Pick<Export, 'host' | 'port'>): Promise<void> {
    const { signal } = this.#session
    const sinceMs = performance.now()
    const end = qmp.onEvent(({ atMs, data, name }: QmpEvent) => {
      const isCatchingUp = this.#link.state === 'catching-up'
      const error = String(data['error'] ?? data['reason'])
      // While the synchronous copy catches up, the filter node of QEMU's backup job can fail a write without any report
      // from QEMU's quorum node.
      if (name === 'BLOCK_IO_ERROR' && isCatchingUp) this.#fail(qmp, whyFailed(error))
      // QEMU delays repeated error reports by up to a second, so a report may belong to an earlier link to a copy.
      if (name !== 'QUORUM_REPORT_BAD' || atMs < sinceMs) return
      if (IS_CONNECTION.test(String(data['node-name']))) this.#fail(qmp, whyFailed(error))
      else if (isCatchingUp) this.#fail(qmp, `its own disk has failed: ${error}`)
    })
    signal.addEventListener('abort', end)
    return watchServer(server, signal, (why) => this.#fail(qmp, why))
  }

  async #keepForgetting(qmp: Qmp, exports: readonly Export[]): Promise<void> {
    const { signal } = this.#session
    let flushes: Flushes = new Map()
    const forget = async (): Promise<void> => {
      // The dirty bitmaps are not trimmed while an expired lease keeps QEMU frozen, because QEMU would not answer.
      const answers = await this.#guest.connected().then(Boolean, () => false)
      if (answers && !signal.aborted) flushes = await forgetFlushed(qmp, exports, flushes, signal)
    }
    while (!signal.aborted) {
      await idle(FORGET_MS, signal)
      await this.#inTurn(forget).catch((error: unknown) => {
        if (!signal.aborted) this.#fail(qmp, whyUnflushed(failureOf(error)))
      })
    }
  }

  #fail(qmp: Qmp, why: string): void {
    if (this.#session.signal.aborted) return
    this.#session.abort(this.#failure(why))
    if (this.#link.state !== 'catching-up') this.#enter('broken', why)
    void cut(qmp).catch(() => {})
  }

  #failure(why: string): GodwitError {
    return qemuFailure(this.#guest.name, why)
  }

  #refuseUnlessAlone(wanted: string): void {
    const { state, whyUnable } = this.#link
    if (state !== 'alone') throw wrongState(this.#guest.name, state, wanted)
    if (whyUnable !== undefined) throw this.#failure(whyUnable.why)
  }

  #enter(state: Link['state'], why?: string): void {
    const { why: _, ...rest } = this.#link
    this.#set({ ...rest, state, ...(why !== undefined && { why }) })
  }

  #set(link: Omit<Link, 'isFenced'>): void {
    this.#link = link
    this.onChange()
  }
}

const whyUnflushed = (failure: Failure): string =>
  failure.code === 'TIMEOUT'
    ? STUCK
    : whyFailed(failure.code === 'HYPERVISOR' ? failure.why : describeFailure(failure))
