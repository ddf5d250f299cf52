/**
 * Implements the host's half of replication: it offers the newest scheduled point of each VM to the holders that its
 * rule names, and knows which point is safe there. It needs no quorum. Points that were made during a transfer or an
 * outage are skipped, so there is no backlog. A point with a step is offered as that step first, and then in the form
 * that the holder asks for (replica-forms.ts).
 *
 * Invariant: a point counts as safe only after its holder has answered that it is synced.
 */
import type { Clock } from '../../../../protocols/clock.ts'
import { codec } from '../../../../protocols/codec.ts'
import type { DiskState } from '../../../../protocols/disk-state.ts'
import { compareEpochs } from '../../../../protocols/epoch.ts'
import type { Failure } from '../../../../protocols/errors.ts'
import { type ImageId, type PeerId, peerId, ulid, type VmId, vmId } from '../../../../protocols/ids.ts'
import { REPLICA_ANSWER_MS } from '../../../../protocols/limits.ts'
import { type Point, withoutDeltas } from '../../../../protocols/points.ts'
import { boolean, integer, type Of, record, text } from '../../../../protocols/shape.ts'
import { key } from '../../../../storage/keyspace.ts'
import type { Grant } from '../../../../storage/records.ts'
import type { Store } from '../../../../storage/store.ts'
import { attempt, type Routine, Runner, sleep } from '../../../base/routine.ts'
import type { Agreement } from '../../../cluster/agreement/agreement.ts'
import { backoffMs } from '../../../base/tasks.ts'
import type { Events } from '../../../base/events/event-log.ts'
import type { Vms } from '../../../reconcile/vms.ts'
import type { Rpc } from '../../../rpc/rpc.ts'
import { uniqueName } from '../../../state/peer-names.ts'
import { ask } from '../../../toolkit/ask.ts'
import { DEFAULT_KEEP, DEFAULT_RPO, historyMsOf, rpoMsOf } from '../../../vm/protection/protection.ts'
import type { Protection } from '../../../vm/spec/spec-protection.ts'
import type { ConfirmedCopy, VmMarks } from '../../../vm/vm-marks.ts'
import type { CapturerPorts } from './capturer.ts'
import { type Holding, type Holdings, imagesIn } from './holdings.ts'
import { holdersFor, inOrderFor } from '../../../state/replica-targets.ts'
import { asStep, formFrom } from './replica-forms.ts'
import type { Resolver } from './resolver.ts'
import type { Schedule } from './schedule.ts'
import { isResting } from '../../../state/sleep.ts'
import { because, type Reason } from '../../../../protocols/causes.ts'
import { forGossip, reasonOf } from '../../../base/reasons.ts'

export type SenderPorts = Pick<CapturerPorts, 'drivers' | 'use'> & {
  readonly self: PeerId
  readonly site: string
  readonly clock: Clock
  readonly store: Store
  readonly events: Events
  readonly rpc: Pick<Rpc, 'call'>
  readonly agreement: Pick<Agreement, 'mesh' | 'site'>
  readonly vms: Pick<Vms, 'grants' | 'machineOf'>
  /** Returns the name of the site whose used-up traffic budget blocks bulk data to a peer, if there is one. */
  readonly spentOn: (peer: PeerId) => string | undefined
  ruleOf(grant: Grant): Protection
  /** Answers if the target stands for the site or host that the VM has left (node/state/turned-rule.ts). */
  formerHomeOf(grant: Grant, target: string): FormerHome | undefined
  readonly discard: (images: readonly ImageId[]) => void
}

/** `host` is the VM's old host, which has most of its data. `heldAt` names a site that gets no replica for now. */
type FormerHome = { readonly host: PeerId | undefined; readonly heldAt: string | undefined }

/** The time after a start of the peer in which a stored receipt may still turn out to belong to its VM's rule. */
const START_MS = 60_000

/**
 * The record that another peer has stored a recovery point as a replica. It is kept on disk, so that a host that
 * restarts while it is cut off still knows the replica's age.
 */
const receiptShape = record({
  vm: vmId,
  target: text(256),
  holder: peerId,
  point: ulid,
  atMs: integer(0, 2 ** 48),
  /** The time at which the recovery point was made, on the clock of `uptimeMs`. */
  madeMs: integer(0, 2 ** 52),
  images: text(2_048, 0),
  wasOff: boolean,
})
type Receipt = Of<typeof receiptShape>
const receiptRecord = codec('replica receipt', receiptShape)

/** The replication of one VM to one target in its rule's `replicas`. All times are on the clock of `uptimeMs`. */
type Stream = {
  readonly vm: VmId
  readonly target: string
  receipt: Receipt | undefined
  holder: PeerId | undefined
  isSending: boolean
  /**
   * The recovery point whose deltas were turned into whole images for the peer that holds the replica. The field is
   * cleared once that peer has stored any recovery point.
   */
  resolved?: { readonly id: string; readonly atMs: number } | undefined
  notBeforeMs: number
  /** The time at which the holder last confirmed that it still has the recovery point that it last stored. */
  confirmedMs: number
  /**
   * The last time at which the peer that holds the replica had all data of the VM, or else the time at which
   * replication began.
   */
  completeMs: number | undefined
  failures: number
  /**
   * The current failure of the replication. `sinceMs` is Infinity if the peer that holds the replica is not to blame
   * for it.
   */
  failure: (Reason & { readonly sinceMs: number; readonly isSilent?: boolean }) | undefined
  /**
   * Whether no peer of the mesh matches the target, or the VM's former home is away or held and has no replica. The
   * replica then counts as late at once, because waiting for the rpo would only delay the warning.
   */
  lacksHolder: boolean
  isLate: boolean
  /** Whether the replica had all data of the VM at the last look. */
  isCurrent?: boolean
}

const RETRY_MS_MIN = 1_000
const RETRY_MS_MAX = 10_000
/**
 * The pause before a recovery point is offered again, after the peer that holds the replicas has answered that the
 * point is not stored yet.
 */
const AGAIN_MS = 100
/**
 * The interval at which an unchanged recovery point, such as that of a stopped VM, is offered again in case the peer
 * that holds its replica has lost it.
 */
const CONFIRM_MS = 60_000
/**
 * How long replication to a peer must have failed before another peer of its site becomes the replica's holder. The new
 * holder may need all data again, so the time allows for a reboot of the old holder.
 */
const CHANGE_HOLDER_MS = 10 * 60_000
/**
 * The time for which a recovery point that was hashed into whole images for a holder is offered again. After a longer
 * interruption, it is worth hashing the newest point instead.
 */
const UNFINISHED_MS = 5 * 60_000
/**
 * The timeout for offering a recovery point to a peer that holds replicas. The offer and its answer may queue behind
 * bulk data on a slow link.
 */
const OFFER_MS = REPLICA_ANSWER_MS + 10_000

export class ReplicaSender {
  readonly #ports: SenderPorts
  readonly #holdings: Holdings
  readonly #schedule: Pick<Schedule, 'isUnchanged'>
  readonly #resolver: Resolver
  readonly #runner: Runner
  readonly #streams = new Map<VmId, Stream[]>()
  readonly #startedMs: number
  /** The records of which holder has which replica (receipts) that were loaded at startup and have no `Stream` yet. */
  #recovered: Receipt[]

  constructor(
    ports: SenderPorts,
    holdings: Holdings,
    schedule: Pick<Schedule, 'isUnchanged'>,
    resolver: Resolver,
  ) {
    this.#resolver = resolver
    this.#ports = ports
    this.#holdings = holdings
    this.#schedule = schedule
    this.#runner = new Runner(ports.clock)
    this.#startedMs = ports.clock.nowMs()
    this.#recovered = ports.store.recovered(key('receipt')).map(([, value]) => receiptRecord.decode(value))
  }

  stop(): void {
    this.#runner.stop()
  }

  /**
   * Starts the offers of recovery points to replica holders that are due, and checks which replicas are late. It is
   * called every second.
   */
  update(): void {
    const grants = this.#ports.vms.grants().filter(({ deleting }) => !deleting)
    const here = new Set(grants.map(({ vm }) => vm))
    for (const vm of this.#streams.keys()) if (!here.has(vm)) this.#follow(vm, [])
    // The records of stored replicas are kept for this host's VMs. They may belong to the site's protection rule, which
    // is unknown until the site's log is applied.
    for (const { target, vm } of this.#recovered) if (!here.has(vm)) this.#forget(vm, target)
    this.#recovered = this.#recovered.filter(({ vm }) => here.has(vm))
    for (const grant of grants) {
      const rule = this.#ports.ruleOf(grant)
      for (const stream of this.#follow(grant.vm, rule.replicas ?? [])) {
        this.#send(stream, grant, rule)
        this.#judge(stream, grant, rule)
      }
    }
  }

  marksOf(vm: VmId): Pick<VmMarks, 'copies' | 'safeAt' | 'unprotected'> {
    const streams = this.#streams.get(vm) ?? []
    const safeMs = Math.max(...streams.map(({ receipt }) => receipt?.atMs ?? -Infinity))
    const late = streams.find(({ isLate }) => isLate)
    const isOff = this.#schedule.isUnchanged(vm) && this.#ports.vms.machineOf(vm) === undefined
    const copyOf = ({ atMs, holder }: Receipt): ConfirmedCopy => ({ kind: 'replica', holder, atMs })
    const confirmed = streams.flatMap(({ isCurrent, receipt }) =>
      receipt ? { ...copyOf(receipt), ...(isOff && isCurrent && { isCurrent }) } : [],
    )
    const isStarting = this.#ports.clock.nowMs() < this.#startedMs + START_MS
    const earlier = isStarting ? this.#recovered.filter((each) => each.vm === vm) : []
    return {
      copies: [...confirmed, ...earlier.map((each) => ({ ...copyOf(each), isUnconfirmed: true }))],
      ...(safeMs >= 0 && { safeAt: new Date(safeMs).toISOString() }),
      ...(late && { unprotected: { kind: 'late', ...forGossip(this.#whyLate(late)) } }),
    }
  }

  /**
   * Returns the holder of each replica of a VM, and why that replica is older than the rpo at this moment, if it is. A
   * replica that is not complete yet counts as late here.
   */
  replicasOf(grant: Grant): { holder: PeerId | undefined; whyLate: Reason | undefined }[] {
    const rule = this.#ports.ruleOf(grant)
    const rpoMs = rpoMsOf(rule)
    return this.#follow(grant.vm, rule.replicas ?? []).map((stream) => ({
      holder: stream.receipt?.holder ?? stream.holder,
      whyLate: this.#ageMs(stream) <= rpoMs ? undefined : this.#whyLate(stream),
    }))
  }

  receiptsOf(vm: VmId): Pick<Receipt, 'holder' | 'point'>[] {
    return (this.#streams.get(vm) ?? []).flatMap(({ receipt }) => receipt ?? [])
  }

  /**
   * Returns the disks of a recovery point that both this host and the destination of a move have. For a move to another
   * site, a replica on any host of that site counts.
   */
  sharedDisks(vm: VmId, to: { readonly site: string; readonly host: PeerId }): DiskState | undefined {
    const { agreement, site } = this.#ports
    const isThere = (holder: PeerId): boolean =>
      holder === to.host || (to.site !== site && agreement.mesh.state.peers[holder]?.site === to.site)
    const ids = (this.#streams.get(vm) ?? []).flatMap(({ receipt }) =>
      receipt && isThere(receipt.holder) ? [receipt.point] : [],
    )
    const point = this.#holdings.of(vm).findLast((each) => ids.includes(each.point.id))?.point
    // The images of a recovery point that is stored as deltas are not known yet. The move begins by capturing the VM's
    // disks, and the replica's holder finds the captured chunks once it has hashed those deltas into whole images.
    return point?.chains === undefined ? point?.disks : []
  }

  /** Keeps one replication state (`Stream`) for each replica target of the VM. */
  #follow(vm: VmId, targets: readonly string[]): Stream[] {
    const known = this.#streams.get(vm) ?? []
    for (const { target } of known) if (!targets.includes(target)) this.#forget(vm, target)
    const streams = [...new Set(targets)].map(
      (target) => known.find((each) => each.target === target) ?? this.#open(vm, target),
    )
    if (streams.length === 0) this.#streams.delete(vm)
    else this.#streams.set(vm, streams)
    return streams
  }

  #open(vm: VmId, target: string): Stream {
    const receipt = this.#recovered.find((each) => each.vm === vm && each.target === target)
    this.#recovered = this.#recovered.filter((each) => each !== receipt)
    // A VM that was off at its last recovery point counts as fully replicated for now. Its next recovery point shows
    // whether it has changed.
    const isOpen = receipt === undefined || receipt.wasOff
    return {
      vm,
      target,
      receipt,
      holder: receipt?.holder,
      isSending: false,
      notBeforeMs: 0,
      confirmedMs: -Infinity,
      completeMs: isOpen ? this.#holdings.uptimeMs() : undefined,
      failures: 0,
      failure: undefined,
      lacksHolder: false,
      isLate: false,
    }
  }

  #forget(vm: VmId, target: string): void {
    this.#ports.store.write([{ kind: 'del', key: key('receipt', vm, target) }], false, () => {})
  }

  #send(stream: Stream, grant: Grant, rule: Protection): void {
    const { agreement, self, site } = this.#ports
    const nowMs = this.#holdings.uptimeMs()
    if (stream.isSending || nowMs < stream.notBeforeMs) return
    const former = this.#ports.formerHomeOf(grant, stream.target)
    if (former?.heldAt !== undefined) return this.#hold(stream, former.heldAt)
    if (stream.failure?.cause.code === 'held-replica') stream.failure = undefined
    const newest = this.#unfinished(stream, grant) ?? this.#newest(grant)
    if (newest === undefined) return
    const isConfirmed = newest.point.id === stream.receipt?.point && nowMs < stream.confirmedMs + CONFIRM_MS
    if (isConfirmed && !this.#isResting(stream.holder ?? '')) return
    const peers = holdersFor(agreement.mesh.state, stream.target, { site, host: self })
    const isAway = former !== undefined && stream.receipt === undefined && stream.failure?.isSilent === true
    stream.lacksHolder = isAway || (!peers.ok && agreement.mesh.state.peers[self] !== undefined)
    if (!peers.ok) return this.#fail(stream, peers.failure)
    const awake = peers.value.filter((peer) => !this.#isResting(peer))
    if (awake.length === 0) return this.#wake(stream, peers.value[0] as PeerId, grant.name)
    stream.holder ??= former?.host
    const holder = this.#holderOf(stream, inOrderFor(stream.vm, awake))
    stream.holder = holder
    const spent = this.#ports.spentOn(holder)
    if (spent !== undefined) return this.#fail(stream, { code: 'BUDGET_SPENT', site: spent })
    stream.isSending = true
    // The recovery point's images are protected from deletion, because the point may expire on this host during a long
    // transfer.
    const images = imagesIn(newest.point)
    const use = this.#ports.use(...images)
    this.#runner.run(this.#offer(stream, holder, newest, rule), () => {
      stream.isSending = false
      use.release()
      if (!this.#holdings.has(stream.vm, newest.point.id)) this.#ports.discard(images)
    })
  }

  /**
   * Returns the recovery point whose disk images were already computed from deltas for the replica's holder, and that
   * should be offered again after an interruption. Otherwise a flapping link might be up only while the next point's
   * images are being computed.
   */
  #unfinished({ resolved, vm }: Stream, { epoch }: Grant): Holding | undefined {
    if (resolved === undefined) return undefined
    const holding = this.#holdings.find({ id: resolved.id, vm })
    const isFresh = this.#holdings.uptimeMs() - resolved.atMs < UNFINISHED_MS
    return isFresh && holding && compareEpochs(holding.point.epoch, epoch) === 0 ? holding : undefined
  }

  #hold(stream: Stream, site: string): void {
    const why = `the limited site ${site} gets no replica by itself, because its hosts may be in other hands`
    stream.failure = { ...because({ code: 'held-replica', site }, why), sinceMs: Infinity }
    stream.lacksHolder = true
  }

  #isResting(peer: PeerId): boolean {
    const { mesh, site } = this.#ports.agreement
    return site.state.hosts[peer] ? isResting(site.state, peer) : mesh.state.peers[peer]?.sleep !== undefined
  }

  /**
   * Wakes a sleeping peer that should hold a VM's replicas, because its site may not know that the VM's replication
   * rule needs it. This also stops a sleep that has only just begun.
   */
  #wake(stream: Stream, holder: PeerId, vm: string): void {
    const { rpc, self } = this.#ports
    stream.holder = holder
    this.#fail(stream, { code: 'PEER_UNREACHABLE', peer: holder, afterMs: 0 })
    if (this.#ports.agreement.mesh.state.peers[holder]?.draining === true) return
    rpc.call(
      self,
      'peer.wake',
      { name: holder, dryRun: false, why: `the rule of ${vm} keeps its replicas there` },
      () => {},
    )
  }

  /**
   * Chooses the peer to which the next recovery point is offered as a replica. A failing peer is replaced after
   * CHANGE_HOLDER_MS, or at its first failure if it holds no recovery point yet.
   */
  #holderOf({ failure, holder = '', receipt }: Stream, peers: readonly PeerId[]): PeerId {
    const at = peers.indexOf(holder)
    const patienceMs = receipt?.holder === holder ? CHANGE_HOLDER_MS : 0
    const isGivenUp = failure !== undefined && this.#holdings.uptimeMs() - failure.sinceMs >= patienceMs
    return peers[at < 0 ? 0 : (at + Number(isGivenUp)) % peers.length] as PeerId
  }

  /** Offers a recovery point to the peer `holder` repeatedly until that peer has stored it, or fails. */
  *#offer(stream: Stream, holder: PeerId, holding: Holding, rule: Protection): Routine {
    const { point } = holding
    const everyMs = historyMsOf(rule)
    const terms = { keep: rule.keep ?? DEFAULT_KEEP, ...(everyMs !== undefined && { everyMs }) }
    const sources = { ...this.#ports, holdings: this.#holdings, resolver: this.#resolver }
    using joined = new DisposableStack()
    let form = asStep(point, point.step)
    for (;;) {
      const offer = { vm: stream.vm, host: this.#ports.self, ...form, ...terms }
      const answer = yield* attempt(ask(this.#ports, holder, 'replica.offer', offer, { timeoutMs: OFFER_MS }))
      if (this.#streams.get(stream.vm)?.includes(stream) !== true) return
      const refusal = answer.ok ? answer.value.refusesStep : undefined
      if (form.step !== undefined && refusal !== undefined) {
        // If the replica's holder also refuses the joined deltas of the recovery points that it has missed, it gets
        // whole images.
        const from = form.step.after === point.step?.after ? refusal.from : undefined
        const next = yield* attempt(formFrom(sources, point, from, joined))
        if (!next.ok) return this.#fail(stream, next.failure, this.#ports.self)
        form = next.value
        // A recovery point whose deltas were hashed into whole images is offered to the replica's holder again for a
        // limited time. That time counts from its first offer, so that a point that cannot be delivered gives way to
        // newer points.
        if (form.step === undefined && stream.resolved?.id !== point.id)
          stream.resolved = { id: point.id, atMs: this.#holdings.uptimeMs() }
        continue
      }
      if (!answer.ok) return this.#fail(stream, answer.failure)
      Object.assign(stream, { failures: 0, failure: undefined, lacksHolder: false })
      if (answer.value.isStored) return this.#note(stream, holder, holding)
      if (stream.receipt?.point === point.id) {
        stream.receipt = undefined
        this.#forget(stream.vm, stream.target)
      }
      yield* sleep(AGAIN_MS)
    }
  }

  #note(stream: Stream, holder: PeerId, { point, storedMs }: Holding): void {
    const { target, vm } = stream
    stream.confirmedMs = this.#holdings.uptimeMs()
    stream.resolved = undefined
    if (stream.receipt?.point === point.id && stream.receipt.holder === holder) return
    const made = { point: point.id, atMs: point.atMs, madeMs: storedMs, wasOff: point.guest === 'off' }
    if (stream.receipt === undefined) stream.completeMs = undefined
    stream.receipt = { vm, target, holder, ...made, images: contentName(point) }
    // The record that the replica's holder has stored the recovery point is not synced. If it is lost, the replica only
    // seems older than it is.
    const value = receiptRecord.encode(stream.receipt)
    this.#ports.store.write([{ kind: 'put', key: key('receipt', vm, target), value }], false, () => {})
  }

  /** Notes a failure, which has happened at the peer `at`. */
  #fail(stream: Stream, failure: Failure, at = stream.holder): void {
    const nowMs = this.#holdings.uptimeMs()
    const name = uniqueName(this.#ports.agreement.mesh.state, at ?? '') ?? stream.target
    const { cause, why } = reasonOf(failure)
    // A used-up traffic budget or a fault of this host is no reason to choose another peer to hold the replica, because
    // a new holder would need all data again.
    const isHolderBlameless = failure.code === 'BUDGET_SPENT' || at !== stream.holder
    const sinceMs = isHolderBlameless ? Infinity : Math.min(nowMs, stream.failure?.sinceMs ?? nowMs)
    const isSilent = failure.code === 'PEER_UNREACHABLE' || failure.code === 'TIMEOUT'
    stream.failure = {
      why: WHY[failure.code]?.(name) ?? why,
      cause: { ...cause, host: name },
      sinceMs,
      isSilent,
    }
    stream.notBeforeMs = nowMs + backoffMs(RETRY_MS_MIN, RETRY_MS_MAX, stream.failures++)
  }

  /** Updates whether a replica is late. It is late if it lacks data that the VM may have written more than the rpo ago. */
  #judge(stream: Stream, grant: Grant, rule: Protection): void {
    const { events } = this.#ports
    const { receipt, target, vm } = stream
    const nowMs = this.#holdings.uptimeMs()
    const newest = this.#schedule.isUnchanged(vm) ? this.#newest(grant) : undefined
    stream.isCurrent = newest !== undefined && contentName(newest.point) === receipt?.images
    if (stream.isCurrent) stream.completeMs = nowMs
    const ageMs = this.#ageMs(stream)
    const isLate =
      stream.lacksHolder || Math.min(ageMs, nowMs - (stream.completeMs ?? -Infinity)) > rpoMsOf(rule)
    if (isLate === stream.isLate) return
    stream.isLate = isLate
    const { name } = grant
    if (isLate)
      events.record('replica-late', {
        vm,
        name,
        rpo: rule.rpo ?? DEFAULT_RPO,
        why: this.#whyLate(stream).why,
      })
    else events.record('replica-current', { vm, name, target })
  }

  /**
   * Returns the age of the newest recovery point that a holder has stored. The larger age of both clocks counts, because
   * the wall clock may have been set back, and the uptime does not advance while this peer is off.
   */
  #ageMs({ receipt }: Stream): number {
    if (receipt === undefined) return Infinity
    return Math.max(this.#ports.clock.wallMs() - receipt.atMs, this.#holdings.uptimeMs() - receipt.madeMs)
  }

  #whyLate(stream: Stream): Reason {
    return this.#ports.drivers.whyNotCaptured(stream.vm)?.code === 'VM_INCOMPLETE'
      ? because('temporary', 'it has started early, and is not complete yet')
      : whyLate(stream, this.#hasNewerPoint(stream))
  }

  #hasNewerPoint({ receipt, vm }: Stream): boolean {
    const isNewer = ({ point, storedMs }: Holding): boolean =>
      point.cause === 'schedule' && storedMs > (receipt?.madeMs ?? 0)
    return this.#holdings.of(vm).some(isNewer)
  }

  #newest({ epoch, vm }: Grant): Holding | undefined {
    const newest = this.#holdings
      .of(vm)
      .findLast(({ point, role }) => role === 'own' && point.cause === 'schedule')
    return newest && compareEpochs(newest.point.epoch, epoch) === 0 ? newest : undefined
  }
}

/** The texts for failures whose standard text would name the peer that holds the replica by its id, or not at all. */
const WHY: Partial<Record<Failure['code'], (holder: string) => string>> = {
  PEER_UNREACHABLE: (holder) => `${holder} does not answer`,
  TIMEOUT: (holder) => `${holder} does not answer`,
  NO_SOURCE: (holder) => `the data do not reach ${holder}`,
  UNSUPPORTED: (holder) => `${holder} runs a godwit that holds no replicas`,
  DISK_FULL: (holder) => `${holder} has no room: its disk is full`,
  QUOTA: (holder) => `${holder} has no room; see godwit image prune --dry-run there`,
}

const contentName = (point: Point): string => imagesIn(withoutDeltas(point)).join('')

function whyLate({ failure, isSending, receipt, target }: Stream, hasNewerPoint: boolean): Reason {
  if (failure !== undefined) return failure
  if (receipt === undefined) return because('temporary', `the first copy to ${target} is not complete yet`)
  return because(
    'temporary',
    isSending || hasNewerPoint
      ? `the transfer to ${target} takes too long`
      : 'no newer point could be made yet',
  )
}
