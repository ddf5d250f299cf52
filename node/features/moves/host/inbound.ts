/** Runs the destination's side of one move, by performing the effects of migration/move/destination.ts. */
import { type DiskState, imagesOf } from '../../../../protocols/disk-state.ts'
import { describeFailure, type Failure, failureOf, GodwitError } from '../../../../protocols/errors.ts'
import type { ImageId, PeerId } from '../../../../protocols/ids.ts'
import { attemptName, moveOfAttempt, numberOfAttempt } from '../../../../migration/move/attempt.ts'
import {
  type Cost,
  type DirectAddress,
  message as moveMessage,
  type Message,
  PROTOCOL,
} from '../../../../protocols/move/messages.ts'
import { type Done, must, refuse } from '../../../../protocols/outcome.ts'
import {
  type Destination,
  type DestinationEffect,
  type DestinationEvent,
  isDown,
  type Offer,
  type Order,
  startDestination,
  stepDestination,
} from '../../../../migration/move/destination.ts'
import { attempt, type Routine, suspend, waitFor } from '../../../base/routine.ts'
import { SingleFlight } from '../../../base/single-flight.ts'
import { takenEpoch } from '../../../state/mesh.ts'
import { generationOf, isUnheard } from '../../../state/recovery.ts'
import { ask } from '../../../toolkit/ask.ts'
import { specOf } from '../../../vm/spec/stored-spec.ts'
import { isWithheld } from '../../../vm/user-data/withheld-user-data.ts'
import { DIRECT_BYTES_PER_S_MIN, hasDirectStream, whyCold } from './live-checks.ts'
import { outcomeOf, type Dependencies } from './outcome.ts'
import type { Reservations } from './reservations.ts'
import { storeCopy } from './standby-chunks.ts'
import { transition } from '../../../state/site-commands/transitions.ts'

/**
 * The failures with which the site's group definitely refuses a VM whose reservation has expired. After any other
 * failure the next tick retries.
 */
const REFUSALS: ReadonlySet<Failure['code']> = new Set([
  'NAME_TAKEN',
  'NO_HOST',
  'NOT_FOUND',
  'OVER_QUOTA',
  'RATE_LIMITED',
  'VOLUME_REFUSED',
])
/**
 * The failures with which the log answers the destination's proposal to take the VM over when the move has already
 * ended.
 */
const ENDED: ReadonlySet<Failure['code']> = new Set(['MOVE_CANCELLED', 'NOT_GRANTED', 'NOT_FOUND'])
/** The phases in which this host can still refuse the move, so that the VM keeps running at the source. */
const CHECKED: ReadonlySet<Destination['phase']> = new Set(['seeding', 'seeded', 'readying', 'preparing'])

/**
 * The most disk data that this host writes during the downtime, about one second of work. More is written after the
 * guest has started. Pre-copy rounds usually leave less, unless the source made none or this peer restarted.
 */
const LAST_BYTES_MAX = 128 * 1024 ** 2

export class Inbound {
  readonly destination: Destination
  readonly #deps: Dependencies
  readonly #proposals = new SingleFlight()
  readonly #source: PeerId
  #pull: { cancel(): void } | undefined
  readonly #preparing: SingleFlight
  readonly #reservations: Pick<Reservations, 'renew'>
  /** The images of this host's synchronous copy of the VM, as of the move's newest pre-copy round. */
  #copied: readonly ImageId[] = []
  #hasResolved = false
  #scope: Offer['scope']
  /** The VM's UEFI variables, as fetched from the source. */
  #variables: Uint8Array | undefined

  /** The features of the guest's NICs, as the source has reported them. */
  #cards: readonly string[] | undefined

  /** `preparing` is shared by all moves to this host, so that only one move at a time makes disks for a VM. */
  constructor(
    deps: Dependencies,
    { preparing, reservations }: { preparing: SingleFlight; reservations: Pick<Reservations, 'renew'> },
    source: PeerId,
    message: Order,
  ) {
    this.#deps = deps
    this.#preparing = preparing
    this.#reservations = reservations
    this.#source = source
    this.#scope = deps.agreement.mesh.state.peers[source]?.site === deps.site ? 'site' : 'mesh'
    this.destination = startDestination(message, Math.floor(deps.clock.wallMs()))
    // The log may have given the moving VM to this peer before the peer was restarted.
    if (outcomeOf(deps, message.vm, message.m) === 'taken') this.destination.phase = 'taken'
  }

  /** The images that the move needs on this host, including all that the source has asked it to fetch. */
  get images(): readonly string[] {
    const { base, offer, older, seeds, vm } = this.destination
    const named = imagesOf([...base, ...older, ...seeds, ...(offer?.images ?? [])])
    return [...named, ...this.#copied, ...this.#deps.drivers.disks.neededImages(vm)]
  }

  /** Whether this host has nothing left to do for the move. */
  get isOver(): boolean {
    const { phase, isRunning } = this.destination
    return isRunning || (phase === 'dropped' && this.#pull === undefined)
  }

  /** Whether the move was cancelled in the log, as opposed to refused by this host. */
  get isWithdrawn(): boolean {
    return this.isOver && this.destination.phase === 'dropped' && this.destination.why === ''
  }

  /**
   * Feeds an event to the state machine. While this host has only fetched images, a bug is contained by refusing the
   * move. A GodwitError is rethrown, because it is the fault of the message's sender.
   */
  feed(event: DestinationEvent): void {
    const isSeeding = (): boolean => ['seeding', 'seeded'].includes(this.destination.phase)
    const wasSeeding = isSeeding()
    try {
      this.#advance(event)
    } catch (error) {
      if (error instanceof GodwitError || !wasSeeding || !isSeeding()) throw error
      this.#deps.bugs.report('a move to this host', error)
      this.#advance({ kind: 'failed', failure: failureOf(error) })
    }
  }

  #advance(event: DestinationEvent): void {
    const { destination } = this
    const { vms } = this.#deps
    if (event.kind === 'message') this.#learn(event.message)
    destination.generation = this.#generation()
    const guest = vms.view(destination.vm)
    destination.startFailure = guest?.state === 'failed' ? guest.why : undefined
    const arrived = vms.moving.arrived(destination.vm)
    const isOfThis = arrived !== undefined && moveOfAttempt(arrived) === destination.m
    destination.holds = isOfThis ? numberOfAttempt(arrived) : undefined
    destination.work = this.#deps.drivers.workOn(destination.vm)
    destination.wallMs = Math.round(this.#deps.clock.wallMs())
    const refusal = event.kind === 'message' || event.kind === 'prepared' ? this.#refusal() : undefined
    const next =
      refusal === undefined ? this.#withHost(event) : ({ kind: 'failed', failure: refusal } as const)
    for (const effect of stepDestination(this.destination, next)) this.#perform(effect)
    if (destination.phase === 'taken' || destination.phase === 'dropped') this.#keepCopied([])
  }

  /**
   * Adds this host's name to a DISK_FULL failure. Otherwise it would look like a failure of the source, which reports
   * it and has the same paths.
   */
  #withHost(event: DestinationEvent): DestinationEvent {
    if (event.kind !== 'failed' || event.failure.code !== 'DISK_FULL') return event
    const { agreement, self } = this.#deps
    const why = `on ${agreement.mesh.state.peers[self]?.name ?? 'its destination'} ${describeFailure(event.failure)}`
    return { kind: 'failed', failure: { code: 'MOVE_REFUSED', vm: this.destination.vm, why } }
  }

  #learn(message: Message): void {
    if ('scope' in message) this.#scope = message.scope
    const { agreement, drivers, vms } = this.#deps
    const { mesh, site } = agreement
    const { vm } = this.destination
    const logged = (site.state.vms[vm] ?? site.state.reservations[vm] ?? mesh.state.moves[vm])?.spec
    const spec = 'spec' in message ? message.spec : logged
    if (spec) vms.moving.announce(vm, spec)
    if (message.kind !== 'seed' || message.engine === undefined) return
    // The spec's CPU model decides if the source does not know the guest's CPU yet.
    const { arch, cpuModel } = spec ? specOf({ spec }) : {}
    this.#cards = message.engine.cards
    this.destination.whyCold = whyCold(message.engine, drivers.of(vm).transfer?.platform(arch), cpuModel)
  }

  /**
   * Returns why this host cannot run the VM. It is checked before the first byte is fetched and before this host takes
   * ownership of the VM, because a later failure would leave the guest off.
   */
  #refusal(): Failure | undefined {
    const { agreement, rpc } = this.#deps
    const { m, offer, phase, vm } = this.destination
    const { mesh, site } = agreement
    const record = site.state.vms[vm]
    // A move inside a site may carry a spec that differs from the VM's, and this host's copy of the log may not have
    // the move yet.
    const marked = record?.move?.m === m ? (record.move.spec ?? record.spec) : undefined
    const reserved = record === undefined ? (site.state.reservations[vm] ?? mesh.state.moves[vm]) : undefined
    const spec = offer?.spec ?? marked ?? reserved?.spec
    // The record of an earlier, cancelled move has an empty spec.
    if (!spec || !CHECKED.has(phase)) return undefined
    let refusal: Failure | undefined
    // The local handler answers synchronously, so `refusal` is set when the call returns.
    rpc.callLocal('move.check-host', { vm, spec }, (outcome) => {
      if (!outcome.ok && outcome.failure.code === 'MOVE_REFUSED') refusal = outcome.failure
    })
    return refusal
  }

  /** Advances the move after a change of the replicated state or of the guest. */
  update(): void {
    const { vm, m } = this.destination
    const { vms } = this.#deps
    const outcome = outcomeOf(this.#deps, vm, m)
    if (outcome !== undefined) this.feed({ kind: 'outcome', outcome })
    this.feed({ kind: 'guest-changed' })
    if (this.destination.phase !== 'taken' || this.destination.isRunning) return
    const settled = vms.moving.settled(vm)
    if (settled !== undefined || this.#hasPassedOn()) this.feed({ kind: 'running', ...settled })
  }

  /**
   * Returns whether the VM has already moved on inside this site. The source may have been cut off meanwhile, and still
   * needs a confirmation.
   */
  #hasPassedOn(): boolean {
    const { agreement, vms } = this.#deps
    const { vm, m } = this.destination
    const move = agreement.mesh.state.moves[vm]
    return move?.m === m && move.state === 'taken' && vms.hasGivenUp(vm, takenEpoch(move))
  }

  stop(): void {
    this.#pull?.cancel()
  }

  /** Returns the locally applied generation of the group whose log decides the move. */
  #generation(): number {
    return generationOf(this.#deps.agreement[this.#scope].state)
  }

  #perform(effect: DestinationEffect): void {
    const { transport, drivers, vms } = this.#deps
    const { vm } = this.destination
    switch (effect.kind) {
      case 'send':
        return transport.send(this.#source, PROTOCOL, moveMessage.encode(effect.message))
      case 'pull':
        return this.#fetch(effect)
      case 'prepare':
        return this.#runPreparation(this.#prepare(effect.offer))
      case 'ready':
        // The Raft group is prepared for a quick commit, because the guest is paused until the `take` entry, which
        // gives the VM to this host, is committed.
        this.#deps.agreement[effect.offer.scope].prepare()
        return this.#runPreparation(this.#ready(effect.offer))
      case 'take':
        return this.#take(effect.offer)
      case 'discard':
        return this.#deps.discard(imagesOf(effect.images))
      case 'drop':
        this.#pull?.cancel()
        drivers.disks.unstage(vm, () => {})
        // A paused guest that has arrived, and its disks, stay until the log has cancelled the move. This peer may have
        // proposed to take the VM before a restart.
        if (this.destination.holds === undefined) vms.moving.giveUp(vm, () => {})
        return
    }
  }

  /**
   * Stores this host's own data of the VM as chunks, and then downloads the rest. Once the guest is off, a standby copy
   * that an earlier round has stored is not read again. Little has changed since, and reading it would add to the
   * downtime.
   */
  #fetch(effect: DestinationEffect & { kind: 'pull' }): void {
    if (isDown(this.destination) && this.#copied.length > 0) return this.#download(effect)
    let isCancelled = false
    this.#pull = { cancel: () => void (isCancelled = true) }
    this.#deps.runner.run(this.#storeOwnData(), (images) => {
      this.#keepCopied(must(images))
      if (!isCancelled) return this.#download(effect)
      this.#pull = undefined
      this.#keepCopied([])
    })
  }

  /**
   * Stores this host's replica and standby copy of the VM as chunks. Only the first pre-copy round hashes a replica's
   * deltas into whole images, because later replicas have little new data.
   */
  *#storeOwnData(): Routine<ImageId[]> {
    const { vm } = this.destination
    const isFirst = !this.#hasResolved
    this.#hasResolved = true
    if (isFirst) yield* this.#deps.resolveNewestPoint(vm)
    return yield* storeCopy(this.#deps.drivers, vm)
  }

  #keepCopied(images: readonly ImageId[]): void {
    const earlier = this.#copied
    this.#copied = images
    if (earlier.length > 0) this.#deps.discard(earlier)
  }

  #download({ images, bytesPerSecond }: DestinationEffect & { kind: 'pull' }): void {
    // The download waits for a traffic budget without reporting it, because the source runs the job and knows the
    // budgets too.
    const onWait = this.#scope === 'mesh' ? () => {} : undefined
    const { disks, poolOf } = this.#deps.drivers
    const landings = this.#scope === 'site' ? disks.landings?.(poolOf(this.destination.vm)) : undefined
    const release = (): void => landings?.release()
    let checkedBytes = 0
    this.#pull = this.#deps.pull(
      {
        images,
        holders: [this.#source],
        bytesPerSecond,
        onWait,
        isUrgent: isDown(this.destination),
        purpose: 'moves',
        land: landings?.land,
      },
      (cost) => {
        // `dedupBytes` rises when the manifest of another image has arrived.
        if (cost.dedupBytes > checkedBytes) {
          if (this.destination.phase !== 'dropped') disks.foresee?.(this.destination.vm, images)
          this.#checkRoom(images, (checkedBytes = cost.dedupBytes))
        }
        this.feed({ kind: 'pulling', cost })
      },
      (outcome) => {
        // A move that has ended meanwhile needs no disks.
        if (outcome.ok && this.destination.phase !== 'dropped')
          return this.#stage(images, outcome.value, release)
        release()
        this.#pull = undefined
        this.feed(
          outcome.ok ? { kind: 'pulled', cost: outcome.value } : { kind: 'failed', failure: outcome.failure },
        )
      },
    )
  }

  /**
   * Fails the move if the downloaded data would not fit on this host as disks. The store has only checked that the
   * compressed data fits.
   */
  #checkRoom([first]: DiskState, dataBytes: number): void {
    const { drivers } = this.#deps
    if (first === undefined || isDown(this.destination)) return
    drivers.disks.checkRoom?.(
      drivers.poolOf(this.destination.vm),
      'its disks',
      [{ image: first.image, dataBytes }],
      (outcome) => {
        if (
          !outcome.ok &&
          outcome.failure.code === 'QUOTA' &&
          this.#pull !== undefined &&
          !isDown(this.destination)
        )
          this.feed({ kind: 'failed', failure: outcome.failure })
      },
    )
  }

  /**
   * Writes the downloaded images into disks before this host takes the VM over. The guest still runs at the source, or
   * has written little since the last round.
   */
  #stage(images: DiskState, cost: Cost, ended: () => void): void {
    const { disks } = this.#deps.drivers
    const { vm } = this.destination
    this.#pull = { cancel: () => disks.unstage(vm, () => {}) }
    const staged: Done<void> = (outcome) => {
      ended()
      this.#pull = undefined
      // Only a full disk fails the move. After any other failure, the disks are made later when they are needed.
      const isFull = !outcome.ok && outcome.failure.code === 'DISK_FULL'
      this.feed(isFull ? { kind: 'failed', failure: outcome.failure } : { kind: 'pulled', cost })
    }
    disks.stage(vm, images, staged, isDown(this.destination) ? LAST_BYTES_MAX : undefined)
  }

  #take(offer: Offer): void {
    if (this.#mayHaveTaken()) return
    const { agreement, self, vms } = this.#deps
    const { images: disks, scope, generation, rest, wanted } = offer
    const { m, vm } = this.destination
    const arrival = vms.moving.arrivalOf(vm, m)
    // The guest has fallen asleep or woken up since its machine was made, so the new power state is recorded first.
    // After a failure the next tick retries.
    if (arrival !== undefined && arrival.rest !== rest) {
      const { rest: _, ...others } = arrival
      return vms.moving.expect({ ...others, ...(rest && { rest }) }, (noted) => {
        if (noted.ok) this.feed({ kind: 'tick' })
      })
    }
    const take = { m, vm, host: self, disks, ...(generation !== undefined && { offered: generation }) }
    this.#proposals.run('take', (done) => {
      const settle: Done<unknown> = (outcome) => {
        done()
        // The answer to the proposed `take` entry, which makes this host the VM's owner, is used only to learn that the
        // move has ended. The right to run the VM is derived from this host's own copy of the log.
        if (!outcome.ok && ENDED.has(outcome.failure.code))
          this.feed({ kind: 'outcome', outcome: 'cancelled' })
        this.update()
      }
      if (scope === 'mesh') agreement.proposeMesh({ kind: 'move-take', ...take, wanted }, settle)
      else agreement.proposeSite(transition(agreement.site, { kind: 'vm-take', ...take }), settle)
    })
  }

  /**
   * Returns whether this host may have taken ownership of the VM already, in a generation whose log is lost, or before
   * its data folder was replaced. The VM's disks on this host would then be newer than those that the source offers.
   * The doubt ends once the Raft group knows which VMs this host may run (its grants) and has given up (its promises),
   * because the log then shows such a change of owner.
   */
  #mayHaveTaken(): boolean {
    const { agreement, self, whyCatchingUp } = this.#deps
    const { vm, m } = this.destination
    const { mesh, site } = agreement
    const move = this.#scope === 'mesh' ? mesh.state.moves[vm] : site.state.vms[vm]?.move
    const begunIn = move?.m === m ? (move.generation ?? 0) : undefined
    const isUnreported = isUnheard(agreement[this.#scope].state, self) && begunIn !== this.#generation()
    return isUnreported || whyCatchingUp() !== undefined
  }

  /**
   * Runs a routine that prepares the VM's disks or machine, and feeds its result to the state machine. If there is no
   * result, or another preparation of the VM is running, the next tick retries.
   */
  #runPreparation(preparation: Routine<DestinationEvent | undefined>): void {
    this.#preparing.run(this.destination.vm, (done) =>
      this.#deps.runner.run(preparation, (outcome) => {
        done()
        if (!outcome.ok) this.feed({ kind: 'failed', failure: outcome.failure })
        else if (outcome.value !== undefined) this.feed(outcome.value)
      }),
    )
  }

  *#prepare(offer: Offer): Routine<DestinationEvent | undefined> {
    return (yield* this.#makeDisks(offer)) ? { kind: 'prepared' } : undefined
  }

  /** Makes the disks, and starts a machine on them that waits for the guest's memory. */
  *#ready(offer: Offer & { kind: 'make-ready' }): Routine<DestinationEvent | undefined> {
    const { moving } = this.#deps.vms
    const { vm, m, name, epoch, spec, images } = offer
    if (!(yield* this.#makeDisks(offer))) return undefined
    const { bytesPerSecond } = this.destination
    const isDirect = offer.mayBeDirect === true && (yield* this.#suitsDirect(spec))
    const order = { m: attemptName(m, offer.attempt), from: this.#source, bytesPerSecond, isDirect }
    const machine = {
      vm,
      name,
      epoch,
      spec,
      restoredBy: offer.restoredBy,
      cards: this.#cards,
      disks: images,
      ...order,
    }
    const started = yield* attempt(
      waitFor<DirectAddress | undefined>((done) => moving.receive(machine, done)),
    )
    if (this.destination.phase === 'dropped') {
      // The move ended while the machine was starting. No memory will arrive, so the machine is stopped.
      yield* suspend((resume) => moving.giveUp(vm, resume))
      return undefined
    }
    return { kind: 'awaiting', attempt: offer.attempt, direct: must(started) }
  }

  /**
   * Returns whether to use QEMU's own migration stream: this host must support it, no bandwidth limit may apply, and
   * the link must be faster than the peers' codec.
   */
  *#suitsDirect(spec: string): Routine<boolean> {
    const { drivers, isCapped, speeds } = this.#deps
    const { bytesPerSecond, vm } = this.destination
    const platform = drivers.of(vm).transfer?.platform(specOf({ spec }).arch)
    if (bytesPerSecond !== undefined || isCapped(this.#source) || !hasDirectStream(platform)) return false
    const speed = yield* suspend<number | undefined>((resume) =>
      speeds.from(this.#source, resume, DIRECT_BYTES_PER_S_MIN),
    )
    return speed !== undefined && speed >= DIRECT_BYTES_PER_S_MIN
  }

  /**
   * Makes the VM's disks from the offered images. Disks that are ready only after the move has ended are deleted like
   * all other remains of a cancelled move (node/reconcile/plan.ts). A failure refuses the move.
   *
   * @returns Whether the disks are made and the move still waits for them.
   */
  *#makeDisks(offer: Offer): Routine<boolean> {
    const { drivers, vms } = this.#deps
    const { vm, m, phase } = this.destination
    const { epoch, images, name, rest, spec } = offer
    // The move waits while the VM's earlier disks are still being archived, or while this host may have taken ownership
    // of the VM earlier without the Raft group knowing it.
    if (vms.grantOf(vm) !== undefined || vms.moving.isBusy(vm) || this.#mayHaveTaken()) return false
    if (offer.scope !== 'site') {
      const renewed = yield* attempt(this.#reservations.renew({ m, vm, name, spec, epoch }))
      if (!renewed.ok) return REFUSALS.has(renewed.failure.code) ? refuse(renewed.failure) : false
    }
    if (drivers.disks.has(vm)) {
      if (vms.moving.isBusy(vm)) return false
      yield* this.#clearOlderDisks()
    }
    const readied = offer.kind === 'make-ready' && { readied: imagesOf(images) }
    yield* waitFor((done) => vms.moving.expect({ vm, m, ...(rest && { rest }), ...readied }, done))
    if (!(yield* attempt(this.#fetchUserData(offer))).ok) return false
    if (!(yield* attempt(this.#fetchVariables(offer))).ok) return false
    yield* waitFor((done) => drivers.disks.prepare(vm, images, done, this.#variables))
    return this.destination.phase === phase
  }

  /** Older disks of the VM on this host are set aside and kept, unless a move made them and no guest has run on them. */
  *#clearOlderDisks(): Routine {
    const { clock, drivers, vms } = this.#deps
    const { vm, m } = this.destination
    if (vms.moving.isArriving(vm)) {
      yield* suspend((resume) => vms.moving.giveUp(vm, resume))
      yield* waitFor((done) => drivers.disks.remove(vm, done))
    } else {
      // The disks that are set aside here are never evicted for room, because it is unknown which images have the same
      // content.
      const terms = { atMs: clock.wallMs(), content: [] }
      yield* waitFor((done) => drivers.disks.archive(vm, `before-${m}`, terms, done))
    }
  }

  /** Copies cloud-init's user data from the move's source, before the log entry that gives the VM to this host. */
  *#fetchUserData({ vm, spec }: Offer): Routine {
    if (!isWithheld(specOf({ spec }))) return
    const answer = yield* attempt(ask(this.#deps, this.#source, 'vm.user-data', { name: vm }))
    // The move continues if the source has lost the user data, because the guest does not need it after its first boot.
    if (!answer.ok && answer.failure.code === 'NOT_FOUND') return
    const { userData } = must(answer)
    yield* waitFor((done) => this.#deps.userData.put(vm, userData, done))
  }

  /** Copies what the guest has stored in its firmware and its TPM, such as its boot entry. */
  *#fetchVariables({ vm, spec }: Offer): Routine {
    const { firmware, tpm } = specOf({ spec })
    if (firmware !== 'uefi' && tpm !== true) return
    const { variables } = yield* ask(this.#deps, this.#source, 'vm.variables', { name: vm })
    if (variables !== '') this.#variables = Buffer.from(variables, 'base64')
  }
}
