/**
 * Sends a guest to another host while it runs:
 *
 *   its memory, and what has changed on its disks ──▶ QEMU pauses it ──▶ the rest of both ──▶ held here, and there once that has landed
 *
 * QEMU writes the memory to a socket of this process, which reads only as fast as the migration stream takes it, or straight to the
 * destination's QEMU (direct-stream.ts). Any failure before `sendGuest` resolves leaves the guest here as it was. After that nothing in
 * this file lets it run: it may have been offered.
 */
import type { OutgoingStream } from '../../../../migration/live/migration-stream.ts'
import { SHRINKING } from '../../../../migration/move/rounds.ts'
import type { MemoryProgress } from '../../../../migration/move/source.ts'
import { failureOf, GodwitError } from '../../../../protocols/errors.ts'
import type { SendOrder } from '../../guest-transfer.ts'
import { qemuFailure } from '../../common/failures.ts'
import type { Guest, Leaving } from '../guest.ts'
import { nextEvent, type Qmp } from '../qmp.ts'
import { idle, within } from '../../common/waits.ts'
import { BusyGuest } from './busy-guest.ts'
import { restoreBitmaps, trackChanges } from './changed-blocks.ts'
import { DirectStream } from './direct-stream.ts'
import { causeOf } from './last-words.ts'
import { type OutgoingMemory, serveMemory } from './memory-socket.ts'
import { cutMigration, type Migration, migrationOf, setCapabilities, usePlainStream } from './migration.ts'
import { Pauses } from './pauses.ts'

/** Between rounds of changed blocks. What a guest writes in this time is sent during its pause. */
const ROUND_MS = 1_000
/** After a round of changed blocks that was this short, the next one may run beside the memory. */
const CAUGHT_UP_MS = 3_000
const PROGRESS_MS = 1_000
/** Without a byte on the link for so long a paused guest runs on here. Loading its devices at the other end takes milliseconds. */
const STILL_MS = 10_000

/** For the destination to read the last words of its QEMU. The guest runs on meanwhile. */
const CAUSE_MS = 3_000

type Sending = SendOrder & {
  /** Of the guest, for errors. */
  readonly name: string
  readonly migrationStream: OutgoingStream
  readonly progress: (now: MemoryProgress) => void
  /** Its reason is a GodwitError. */
  readonly stopping: AbortSignal
}

type Departed = {
  /** Since when the move keeps the guest from running, as `performance.now` counts. Undefined for one that would not run anyway. */
  readonly stoppedAtMs: number | undefined
  /** The confirmation of the last frames, when they are still in flight. */
  readonly landing: Promise<void> | undefined
}

export async function sendGuest(guest: Guest, sending: Sending): Promise<Departed> {
  const { migrationStream, paused = () => {} } = sending
  const leaving = await guest.leave().catch((error: unknown) => {
    migrationStream.close()
    throw refusalOf(error, sending.name)
  })
  const { qmp, ended, free } = leaving
  const pauses = new Pauses(qmp, () => guest.record.paused !== undefined, paused, sending.stopped)
  const transfer = new Transfer(leaving, pauses, sending)
  try {
    const sent = await transfer.run(guest)
    pauses.close()
    await ended()
    // Not awaited: each millisecond before the offer makes the guest's pause longer.
    void transfer.close().then(free)
    return { stoppedAtMs: pauses.stoppedAtMs, ...sent }
  } catch (thrown) {
    const cause = transfer.causeAtDestination(thrown).finally(() => migrationStream.close())
    // First: QEMU writes the last of the memory under its global lock, and answers no command until that write has failed.
    transfer.hangUp()
    // If its QEMU does not answer, the guest is reported as held.
    await leaving.takeBack().catch(() => {})
    pauses.close()
    await transfer.close()
    if (sending.direct !== undefined) await usePlainStream(qmp).catch(() => {})
    // QEMU has handed over the disks of such a guest.
    if (guest.record.isTakenBack !== true) await restoreBitmaps(qmp).catch(() => {})
    free()
    await ended()
    throw await causeOf(await cause, guest, qmp, 'source')
  }
}

/** A guest that QEMU has stopped for a fault is still there, so its move must not go on as that of one that is off. */
function refusalOf(error: unknown, vm: string): unknown {
  const failure = failureOf(error)
  if (failure.code !== 'ILLEGAL_STATE' || failure.state !== 'paused') return error
  const why = 'it is paused because it has crashed, or cannot write to its disk'
  return new GodwitError({ code: 'MOVE_REFUSED', vm, why, next: `godwit vm show ${vm}` })
}

/**
 * Sends what the guest has written since its images, and what it writes meanwhile, for as long as these rounds get shorter. QEMU knows
 * nothing of them, so it could otherwise pause the guest in the middle of a long one.
 */
async function catchUp(changes: { round(): Promise<void> }): Promise<void> {
  for (let lastMs = Infinity; ;) {
    const beganMs = performance.now()
    await changes.round()
    const ms = performance.now() - beganMs
    if (ms <= CAUGHT_UP_MS || ms > SHRINKING * lastMs) return
    lastMs = ms
  }
}

class Transfer {
  readonly #qmp: Qmp
  readonly #seal: Leaving['seal']
  readonly #pauses: Pauses
  readonly #sending: Sending
  /** Rejects with the first failure, whatever is awaited then. */
  readonly #broken = Promise.withResolvers<never>()
  /** Called at the end. */
  readonly #closing: (() => unknown)[] = []
  readonly #closed = new AbortController()
  readonly #busy: BusyGuest
  #socket: OutgoingMemory | undefined
  readonly #direct: DirectStream | undefined
  /** Read from QEMU's socket. */
  #readBytes = 0
  #hasCompleted = false
  #hasQemuFailed = false
  /** With what is left, as QEMU said last. */
  #totalBytes = 0

  constructor({ qmp, seal }: Leaving, pauses: Pauses, sending: Sending) {
    this.#qmp = qmp
    this.#seal = seal
    this.#pauses = pauses
    this.#sending = sending
    this.#busy = new BusyGuest(sending.name, sending)
    this.#direct = sending.direct && new DirectStream(sending.direct)
    this.#broken.promise.catch(() => {})
  }

  async run(guest: Guest): Promise<Pick<Departed, 'landing'>> {
    const [qmp, { images, migrationStream }] = [this.#qmp, this.#sending]
    this.#watchForFailures()
    await setCapabilities(qmp, ['events', 'pause-before-switchover'])
    await setCapabilities(qmp, ['auto-converge'], this.#busy.isThrottled)
    await qmp.execute('migrate-set-parameters', { 'max-bandwidth': 0 })
    await this.#busy.begin(qmp)
    const channel = await this.#openChannel(guest)
    const memory = this.#socket
    const changes = await trackChanges({ qmp, socket: guest.folder.socket('nbd') }, images, migrationStream)
    this.#closing.push(() => changes.close())
    const stopEarlyReports = this.#repeat(PROGRESS_MS, async () => this.#report())
    await this.#unbroken(catchUp(changes))
    stopEarlyReports()

    this.#expectPause()
    // From the stop on: QEMU writes out its disks between that and `pre-switchover`.
    void this.#pauses.began.then((atMs) => this.#limitPause(atMs))
    const paused = this.#next('MIGRATION', { status: 'pre-switchover' })
    const completed = this.#next('MIGRATION', { status: 'completed' })
    await qmp.execute('migrate', channel)
    memory?.ended.catch(this.#broken.reject)
    const stopRounds = this.#repeat(ROUND_MS, () => changes.round())
    const stopAsking = this.#repeat(PROGRESS_MS, () => this.#ask())
    // QEMU would wait for a cut link as long as TCP does. The migration stream has its own limit.
    const direct = this.#direct
    const stopWatching =
      direct && this.#endWhenStill(`the memory of ${this.#sending.name}`, () => direct.wireBytes)
    await this.#unbroken(paused)
    stopWatching?.()
    await this.#unbroken(this.#seal())
    migrationStream.paused()
    stopRounds()
    stopAsking()
    const stopReports = this.#repeat(PROGRESS_MS, async () => {
      await this.#direct?.askKernel()
      this.#report()
    })
    // QEMU's global lock also stops its NBD server, for as long as the rest of the memory takes.
    await this.#unbroken(changes.lastRound())
    // QEMU may take the lock before it has answered. The limits of the pause bound that wait.
    qmp.execute('migrate-continue', { state: 'pre-switchover' }).catch((error: unknown) => {
      if (failureOf(error).code !== 'TIMEOUT') this.#broken.reject(error)
    })
    await this.#unbroken(completed)
    // Some versions of QEMU close their end only some ms later.
    if (memory) await this.#unbroken(Promise.race([memory.ended, memory.drained()]))
    this.#hasCompleted = true
    await this.#unbroken(migrationStream.memoryEnded())
    const finished = migrationStream.finish()
    // It is awaited below, or by the caller.
    finished.catch(() => {})
    const mayBeEarly = this.#sending.acknowledged !== undefined && memory !== undefined
    const isEarly = mayBeEarly && (await this.#unbroken(migrationStream.landsSoon()))
    if (!memory) await this.#count()
    if (!isEarly) await this.#unbroken(finished)
    stopReports()
    this.#totalBytes = 0
    this.#report()
    if (memory) await this.#unbroken(memory.ended)
    return { landing: isEarly ? this.#landing(finished) : undefined }
  }

  /** @returns The arguments of `migrate`. */
  async #openChannel(guest: Guest): Promise<Record<string, unknown>> {
    const { migrationStream, name } = this.#sending
    if (this.#direct !== undefined) {
      this.#closing.push(await guest.guardMigration())
      return this.#direct.prepare(this.#qmp, guest.keyPlace, name)
    }
    await usePlainStream(this.#qmp)
    const path = guest.folder.socket('memory')
    const socket = await serveMemory(path, async (piece) => {
      if (this.#hasCompleted) throw qemuFailure(name, 'it wrote more after its migration had completed')
      this.#readBytes += piece.length
      await migrationStream.memory(piece)
    })
    this.#socket = socket
    this.#closing.push(() => socket.close())
    return { uri: `unix:${path}` }
  }

  /**
   * Waits for the destination to confirm the last frames. After STILL_MS it fails with TIMEOUT and closes the migration stream, which has no
   * deadline of its own and would keep trying to reconnect.
   */
  #landing(finished: Promise<void>): Promise<void> {
    const { name, migrationStream } = this.#sending
    const landing = within(`the pause of ${name}`, STILL_MS, () => finished)
    // The caller adds its handler later. Until then this one keeps a failure from ending the process as an unhandled rejection.
    landing.catch(() => migrationStream.close())
    return landing
  }

  /** In its own stream QEMU sees only a closed socket. The destination's peer knows why. */
  async causeAtDestination(thrown: unknown): Promise<unknown> {
    if (this.#direct === undefined || !this.#hasQemuFailed) return thrown
    const told = this.#sending.migrationStream.failure().catch((error: unknown) => error)
    return (await Promise.race([told, idle(CAUSE_MS)])) ?? thrown
  }

  hangUp(): void {
    void (this.#socket?.close() ?? cutMigration(this.#qmp)).catch(() => {})
  }

  async close(): Promise<void> {
    this.#closed.abort()
    // The next attempt deletes what is left in QEMU.
    await Promise.allSettled(this.#closing.map(async (close) => close()))
  }

  #unbroken<T>(work: Promise<T>): Promise<T> {
    return Promise.race([work, this.#broken.promise])
  }

  #watchForFailures(): void {
    const { stopping } = this.#sending
    const stop = (): void => this.#broken.reject(stopping.reason)
    if (stopping.aborted) stop()
    stopping.addEventListener('abort', stop)
    void this.#qmp.closed.then(() => this.#fail('it has ended'))
    void this.#next('SUSPEND', {}).then(() => this.#fail('it has suspended itself meanwhile'))
    void this.#next('MIGRATION', { status: 'cancelled' }).then(() =>
      this.#fail('its migration was cancelled'),
    )
    void this.#next('MIGRATION', { status: 'failed' })
      .then(() => {
        this.#hasQemuFailed = true
        return migrationOf(this.#qmp)
      })
      .then(({ 'error-desc': why }) => this.#fail(why ?? 'its migration has failed'))
      .catch(this.#broken.reject)
  }

  /** Ends a pause that gets longer than the operator allows, or in which nothing moves: the guest has not been offered yet. */
  #limitPause(pausedAt: number): void {
    const { name, pauseMsMax } = this.#sending
    const what = `the pause of ${name}`
    this.#endWhenStill(what, () => this.#wireBytes())
    if (pauseMsMax === undefined) return
    const timer = setTimeout(() => this.#timeOut(what, pauseMsMax), pausedAt + pauseMsMax - performance.now())
    this.#closing.push(() => clearTimeout(timer))
  }

  /** @returns Ends the watch. */
  #endWhenStill(what: string, bytes: () => number): () => void {
    let [sentBytes, movedAt] = [bytes(), performance.now()]
    const look = setInterval(() => {
      if (bytes() !== sentBytes) [sentBytes, movedAt] = [bytes(), performance.now()]
      else if (performance.now() - movedAt >= STILL_MS) this.#timeOut(what, STILL_MS)
    }, PROGRESS_MS)
    const end = (): void => clearInterval(look)
    this.#closing.push(end)
    return end
  }

  #wireBytes(): number {
    return this.#sending.migrationStream.sentBytes() + (this.#direct?.wireBytes ?? 0)
  }

  #timeOut(what: string, afterMs: number): void {
    this.#broken.reject(new GodwitError({ code: 'TIMEOUT', what, afterMs }))
  }

  #fail(why: string): void {
    this.#broken.reject(qemuFailure(this.#sending.name, why))
  }

  /** After `close` it never resolves. */
  #next(event: string, values: object): Promise<void> {
    return nextEvent(this.#qmp, event, values, this.#closed.signal)
  }

  /** QEMU goes over the memory once, and then again and again over what has changed, until that is little enough for a pause. */
  #expectPause(): void {
    const expect = this.#qmp.onEvent(({ name, data }) => {
      if (name === 'MIGRATION_PASS' && Number(data['pass']) > 1) this.#sending.migrationStream.expectPause()
    })
    this.#closing.push(expect)
  }

  /** Calls `work` again and again, with pauses. A failure ends the transfer. @returns Ends that. */
  #repeat(pauseMs: number, work: () => Promise<void>): () => void {
    const stopping = new AbortController()
    const signal = AbortSignal.any([stopping.signal, this.#closed.signal])
    const run = async (): Promise<void> => {
      for (;;) {
        await idle(pauseMs, signal)
        if (signal.aborted) return
        await work()
      }
    }
    run().catch(this.#broken.reject)
    return () => stopping.abort()
  }

  async #ask(): Promise<void> {
    const { ram, 'cpu-throttle-percentage': throttle } = await this.#count()
    if (ram === undefined) return
    this.#report()
    await this.#busy.check(this.#qmp, { passes: ram['dirty-sync-count'], throttle })
  }

  async #count(): Promise<Migration> {
    const migration = await migrationOf(this.#qmp)
    const { ram } = migration
    if (ram === undefined) return migration
    this.#direct?.note(ram)
    this.#totalBytes = (this.#direct?.memoryBytes ?? ram.transferred) + ram.remaining
    return migration
  }

  #report(): void {
    const { progress } = this.#sending
    const memoryBytes = this.#direct?.memoryBytes ?? this.#readBytes
    progress({
      wireBytes: this.#wireBytes(),
      memoryBytes,
      totalBytes: Math.max(memoryBytes, this.#totalBytes),
    })
  }
}
