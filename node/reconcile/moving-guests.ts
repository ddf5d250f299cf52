/**
 * The operations of moves on this host's guests. A source shuts a guest down or sends it live, captures its disks, and
 * promises not to run it again. A destination makes a machine that waits for the guest's memory.
 */
import type { GuestState } from '../../migration/move/mode.ts'
import type { MemoryProgress } from '../../migration/move/source.ts'
import type { Timer } from '../../protocols/clock.ts'
import { type DiskState, imagesOf } from '../../protocols/disk-state.ts'
import type { PeerId, VmId } from '../../protocols/ids.ts'
import { type Done, failed, ok } from '../../protocols/outcome.ts'
import type { Began, DirectAddress } from '../../protocols/move/messages.ts'
import type { Arrival, HolderPromise, MoveNote } from '../../storage/records.ts'
import type { Routine, Runner } from '../base/routine.ts'
import type { Tasks } from '../base/tasks.ts'
import type { CapturedDisk } from '../drivers/disks.ts'
import type { Moment } from '../drivers/moment.ts'
import type { Drivers } from '../drivers/drivers.ts'
import type { SendOrder, Sent } from '../drivers/guest-transfer.ts'
import { type ActionPorts, endGuest, type MachineTerms, prepareMachine } from './actions.ts'
import { type LocalVm, promisedTo } from './local-vm.ts'
import type { Dependencies } from './wanted-state.ts'

/** A guest counts as running during the pause of its move, until the pause has lasted this long. */
const LONG_PAUSE_MS = 1_000

type Ports = Pick<ActionPorts, 'disks' | 'grants' | 'guests' | 'pendingWork' | 'secrets' | 'userData'> & {
  readonly drivers: Pick<Drivers, 'capture' | 'of'>
  readonly runner: Runner
  readonly tasks: Tasks
  changed(): void
  local(vm: VmId): LocalVm
  /** Names the work on the VM that a move must wait for, if any. */
  busyWith(local: LocalVm): string | undefined
  awaitsOperator(local: LocalVm): boolean
  isUnknown(vm: VmId): boolean
  readonly whileAlone: Dependencies['whileAlone']
  readonly cards: Pick<Dependencies, 'readyCards' | 'steer'>
  /** Makes the disks that are named in the VM's grant, unless this host already has them. */
  makeDisks(local: LocalVm): Routine
}

/**
 * The content of the promise by a move's source not to run the VM again: the disks that the destination has, the
 * destination, and the generation of the log that decides the move.
 */
type Offer = {
  readonly m: string
  readonly disks: DiskState
  readonly to: { readonly site: string; readonly host: string }
  readonly generation: number
  /** The number of the live migration attempt that transferred the guest's memory. */
  readonly attempt?: number | undefined
}

type Incoming = MachineTerms & {
  /** The name of this attempt of the move. */
  readonly m: string
  readonly from: PeerId
  readonly bytesPerSecond: number | undefined
  readonly isDirect?: boolean
}

export class MovingGuests {
  readonly #ports: Ports

  constructor(ports: Ports) {
    this.#ports = ports
  }

  /** Returns the guest's state as a move sees it. */
  stateOf(vm: VmId): GuestState {
    const local = this.#ports.local(vm)
    const { grant, hasPoweredOff, machine, operation } = local
    if (grant?.wanted === 'stopped') return 'off'
    // A guest whose state is unknown may be running, so it must not count as off.
    if (operation === 'start' || this.#ports.isUnknown(vm)) return 'starting'
    if (machine === undefined) return hasPoweredOff || this.#ports.awaitsOperator(local) ? 'off' : 'down'
    if (operation === 'power-off' || operation === 'kill') return 'down'
    if (machine.paused === 'operator') return 'paused'
    if (machine.paused === 'asleep') return 'asleep'
    return machine.state === 'paused' ? 'stuck' : machine.state
  }

  /** Returns why the guest has crashed on this host since the given time, or undefined if it has not. */
  crashSince(vm: VmId, sinceMs: number): string | undefined {
    const { lastCrash } = this.#ports.local(vm)
    return lastCrash !== undefined && lastCrash.atMs >= sinceMs ? lastCrash.why : undefined
  }

  noteOf(vm: VmId, m: string): MoveNote | undefined {
    const { moveNote } = this.#ports.local(vm)
    return moveNote?.m === m ? moveNote : undefined
  }

  /** Writes this host's local record of a move. The write is synced only if `done` is given. */
  note(note: MoveNote, done?: Done<void>): void {
    this.#ports.grants.noteMove(this.#ports.local(note.vm), note, done)
  }

  deleteNote(vm: VmId, m: string): void {
    if (this.noteOf(vm, m) !== undefined) this.#ports.grants.noteMove(this.#ports.local(vm), undefined)
  }

  /** Shuts the guest down. Succeeds at once if the guest is not running. */
  stop(vm: VmId, done: Done<void>): void {
    this.#whileFree(vm, done, (local) => {
      if (local.machine === undefined) return done(ok(undefined))
      endGuest(local, 'power-off', this.#ports, done)
    })
  }

  /** Captures the disks as they are now, whether or not the guest runs. The capture blocks no other operation. */
  captureRunning(vm: VmId, done: Done<CapturedDisk[]>, moment?: Moment): void {
    if (this.#ports.local(vm).machine === undefined) return this.capture(vm, done, moment)
    const captured = moment?.memory ? this.#ports.whileAlone(vm, 'its memory is being saved', done) : done
    if (captured !== undefined) this.#ports.drivers.capture(vm, captured, moment)
  }

  capture(vm: VmId, done: Done<CapturedDisk[]>, moment?: Moment): void {
    this.#whileFree(vm, done, (local) => {
      if (local.machine !== undefined)
        return done(failed({ code: 'ILLEGAL_STATE', vm, state: 'running', wanted: 'captured' }))
      this.#ports.runner.run(this.#ports.makeDisks(local), (made) =>
        made.ok ? this.#ports.drivers.capture(vm, done, moment) : done(made),
      )
    })
  }

  /**
   * Promises never to run the VM again under the epoch of its grant. Only the committed cancel of move `m` voids the
   * promise, so a promise for another move is refused. The second promise for a move, made in another generation of the
   * log, names no generation, because the destination may accept either offer of the VM. Calls `done` with the promise
   * as it is on disk.
   */
  promise(vm: VmId, offer: Offer, done: Done<HolderPromise>): void {
    this.#whileFree(vm, done, (local) => {
      const { m, generation, attempt } = offer
      const { grant, machine, promise: earlier } = local
      if (grant === undefined)
        return done(failed({ code: 'NOT_GRANTED', vm, why: 'this host holds no grant' }))
      const isHeld = machine?.state === 'held' && attempt !== undefined
      if (machine !== undefined && !isHeld)
        return done(failed({ code: 'ILLEGAL_STATE', vm, state: 'running', wanted: 'given up' }))
      const promised = promisedTo(local)
      if (promised !== undefined && promised !== m)
        return done(failed({ code: 'BUSY', vm, by: `move ${promised}` }))
      const isOnly = earlier?.m !== m || earlier.generation === generation
      const disks = offer.disks.map(({ image, bytes }) => ({ image, bytes }))
      const { epoch } = grant
      const terms = { vm, epoch, m, disks, to: offer.to, generation: isOnly ? generation : 0 }
      const promise = attempt === undefined ? terms : { ...terms, attempt }
      this.#ports.grants.promise(local, promise, (outcome) => done(outcome.ok ? ok(promise) : outcome))
    })
  }

  /**
   * Sends the guest with its memory. Fails with ILLEGAL_STATE if there is no guest, and with BUSY while it is being
   * started or stopped.
   */
  send(
    vm: VmId,
    order: SendOrder,
    progress: (now: MemoryProgress) => void,
    done: Done<Sent>,
  ): { cancel(): void } | undefined {
    const { transfer } = this.#ports.drivers.of(vm)
    // BUSY is checked first, because a guest that is about to start again can be sent soon.
    return this.#whileFree(vm, done, (local) => {
      if (transfer === undefined || local.machine === undefined) {
        done(failed({ code: 'ILLEGAL_STATE', vm, state: 'stopped', wanted: 'sent' }))
        return undefined
      }
      const notePause = this.#reportLongPauses(local)
      const sent = this.#ports.whileAlone<Sent>(vm, 'it is being moved', (outcome) => {
        notePause(false)
        done(outcome)
      })
      const stopped = (hasStopped: boolean): void => {
        this.#ports.cards.steer(vm, hasStopped)
        notePause(hasStopped)
      }
      return sent && transfer.send(vm, { ...order, stopped }, progress, sent)
    })
  }

  /** @returns A function to call with true when a move stops the guest's CPUs, and with false when that pause is over. */
  #reportLongPauses(local: LocalVm): (hasStopped: boolean) => void {
    let timer: Timer | undefined
    const report = (isStopped: boolean): void => {
      if (local.isStoppedByMove === isStopped) return
      local.isStoppedByMove = isStopped
      this.#ports.changed()
    }
    return (hasStopped) => {
      timer?.cancel()
      if (hasStopped) timer = this.#ports.tasks.after(LONG_PAUSE_MS, () => report(true))
      else report(false)
    }
  }

  /** Records the spec that an incoming move brings. Call it before the move's disks are staged. */
  announce(vm: VmId, spec: string): void {
    this.#ports.local(vm).incoming = { spec }
  }

  /**
   * Records an incoming move before it creates anything here. If the move is cancelled, everything that it has created
   * is deleted.
   */
  expect(arrival: Arrival, done: Done<void>): void {
    this.#ports.grants.expect(this.#ports.local(arrival.vm), arrival, done)
  }

  /** Returns the record that the incoming move `m` wrote before it created anything here. */
  arrivalOf(vm: VmId, m: string): Arrival | undefined {
    const { arrival } = this.#ports.local(vm)
    return arrival?.m === m ? arrival : undefined
  }

  /**
   * Whether a QEMU process of the VM may be running here. A QEMU that waits for memory is not reported as a machine, so
   * the arrival record is checked too.
   */
  mayHaveMachine(vm: VmId): boolean {
    const { arrival, machine } = this.#ports.local(vm)
    return machine !== undefined || arrival?.readied !== undefined
  }

  /**
   * Returns when the guest began to run here after a committed move. Returns undefined until the guest has the power
   * state that it had at the source.
   */
  settled(vm: VmId): { readonly began?: Began } | undefined {
    const { began, grant, hasPoweredOff, machine, operation } = this.#ports.local(vm)
    if (grant === undefined) return undefined
    const isAlive =
      machine !== undefined && machine.state !== 'held' && operation !== 'start' && operation !== 'wake'
    return isAlive || hasPoweredOff || grant.wanted === 'stopped' ? { ...(began && { began }) } : undefined
  }

  /** Whether the VM's files on this host were made by an incoming move, and no guest has run on them. */
  isArriving(vm: VmId): boolean {
    const { arrival, grant } = this.#ports.local(vm)
    return grant === undefined && arrival !== undefined
  }

  /** Whether an operation on the VM is in progress, such as the deletion of an earlier move's leftovers. */
  isBusy(vm: VmId): boolean {
    return this.#ports.local(vm).operation !== undefined
  }

  /** Starts a machine that waits for the guest's memory. The disks must already be on this host. */
  receive(
    { m, from, bytesPerSecond, isDirect, ...terms }: Incoming,
    done: Done<DirectAddress | undefined>,
  ): void {
    const { transfer } = this.#ports.drivers.of(terms.vm)
    if (transfer === undefined)
      return done(failed({ code: 'UNSUPPORTED', what: 'a guest that moves while it runs' }))
    const order = { m, from, bytesPerSecond, isDirect, images: imagesOf(terms.disks) }
    this.#ports.runner.run(prepareMachine(this.#ports, terms), (config) => {
      if (!config.ok) return done(config)
      const receive = (): void => transfer.receive(config.value, order, done)
      if (config.value.spec.nics.some(({ kind }) => kind === 'network'))
        this.#ports.cards.readyCards(terms.vm, from, receive)
      else receive()
    })
  }

  /**
   * Returns the migration attempt that brought the VM's guest here, if that guest is still paused and was never
   * resumed.
   */
  arrived(vm: VmId): string | undefined {
    const { machine } = this.#ports.local(vm)
    return machine?.state === 'held' ? machine.arrived : undefined
  }

  /** Kills a machine that waits for a guest's memory, or holds that memory. A guest that has run here is left alone. */
  giveUp(vm: VmId, done: () => void): void {
    const local = this.#ports.local(vm)
    const isAlive = local.machine !== undefined && local.machine.state !== 'held'
    if (local.grant !== undefined || isAlive || local.operation !== undefined) return done()
    endGuest(local, 'kill', this.#ports, done)
  }

  #whileFree<T, R>(vm: VmId, done: Done<T>, run: (local: LocalVm) => R): R | undefined {
    const local = this.#ports.local(vm)
    const busy = this.#ports.busyWith(local)
    if (busy === undefined) return run(local)
    done(failed({ code: 'BUSY', vm, by: busy }))
    return undefined
  }
}
