/**
 * Sends a guest to another host while it runs:
 *
 *   its memory, and what has changed on its disks ──▶ QEMU pauses it ──▶ the rest of both ──▶ held here, and there once that has landed
 *
 * QEMU writes the memory to a socket of this process, which reads only as fast as the migration stream takes it, or
 * straight to the destination's QEMU (direct-stream.ts). Any failure before `sendGuest` resolves leaves the guest here
 * as it was. After that nothing in this file resumes the guest, because it may have been offered to the destination.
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

/**
 * The pause between two rounds of changed disk blocks. The blocks that a guest writes in this time are sent during its
 * downtime.
 */
const ROUND_MS = 1_000
/** The memory transfer may begin once a round of changed disk blocks has taken no longer than this. */
const CAUGHT_UP_MS = 3_000
const PROGRESS_MS = 1_000
/**
 * The move fails, and a paused guest resumes here, when no byte crosses the link for this long. The destination needs
 * only milliseconds to load the devices.
 */
const STILL_MS = 10_000

/** The time to wait for the destination to report why its QEMU has failed. The guest resumes here meanwhile. */
const CAUSE_MS = 3_000

type Sending = SendOrder & {
  /** The name of the guest, for error messages. */
  readonly name: string
  readonly migrationStream: OutgoingStream
  readonly progress: (now: MemoryProgress) => void
  /** The signal that cancels the transfer. Its abort reason is a GodwitError. */
  readonly stopping: AbortSignal
}

type Departed = {
  /** The start of the downtime on the `performance.now` clock. It is undefined for a guest that was paused anyway. */
  readonly stoppedAtMs: number | undefined
  /** Resolves when the destination confirms the last frames. It is undefined if they are confirmed already. */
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
    // The cleanup is not awaited, because each millisecond until the guest is offered to the destination adds to the
    // downtime.
    void transfer.close().then(free)
    return { stoppedAtMs: pauses.stoppedAtMs, ...sent }
  } catch (thrown) {
    const cause = transfer.causeAtDestination(thrown).finally(() => migrationStream.close())
    // The connection is closed first. QEMU writes the last of the memory under its global lock, and answers no command
    // until that write has failed.
    transfer.hangUp()
    // If the rollback fails because QEMU does not answer, the guest is reported as `held`, which means paused for the
    // handover.
    await leaving.takeBack().catch(() => {})
    pauses.close()
    await transfer.close()
    if (sending.direct !== undefined) await usePlainStream(qmp).catch(() => {})
    // The dirty bitmaps of a paused guest whose move was rolled back cannot be restored yet, because its disks are
    // still inactive.
    if (guest.record.isTakenBack !== true) await restoreBitmaps(qmp).catch(() => {})
    free()
    await ended()
    throw await causeOf(await cause, guest, qmp, 'source')
  }
}

/**
 * Turns the error for a guest that a fault has paused into MOVE_REFUSED. That guest still exists, so its move must not
 * continue as if it were off.
 */
function refusalOf(error: unknown, vm: string): unknown {
  const failure = failureOf(error)
  if (failure.code !== 'ILLEGAL_STATE' || failure.state !== 'paused') return error
  const why = 'it is paused because it has crashed, or cannot write to its disk'
  return new GodwitError({ code: 'MOVE_REFUSED', vm, why, next: `godwit vm show ${vm}` })
}

/**
 * Sends rounds of changed disk blocks before the memory transfer begins, for as long as the rounds get shorter. QEMU
 * does not know about these rounds, so it could otherwise pause the guest in the middle of a long round.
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
  /** Rejects at the transfer's first failure, which interrupts whichever step is being awaited. */
  readonly #broken = Promise.withResolvers<never>()
  /** The cleanup functions that `close` calls. */
  readonly #closing: (() => unknown)[] = []
  readonly #closed = new AbortController()
  readonly #busy: BusyGuest
  #socket: OutgoingMemory | undefined
  readonly #direct: DirectStream | undefined
  /** The bytes of memory that were read from QEMU's socket. */
  #readBytes = 0
  #hasCompleted = false
  #hasQemuFailed = false
  /** The bytes of memory sent plus the bytes remaining, according to QEMU's last report. */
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
    const qmp = this.#qmp
    const { images, migrationStream } = this.#sending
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
    // The downtime limit counts from the STOP event, because QEMU flushes its disks between that event and
    // `pre-switchover`.
    void this.#pauses.began.then((atMs) => this.#limitPause(atMs))
    const paused = this.#next('MIGRATION', { status: 'pre-switchover' })
    const completed = this.#next('MIGRATION', { status: 'completed' })
    await qmp.execute('migrate', channel)
    memory?.ended.catch(this.#broken.reject)
    const stopRounds = this.#repeat(ROUND_MS, () => changes.round())
    const stopAsking = this.#repeat(PROGRESS_MS, () => this.#ask())
    // A direct migration needs a stall timeout, because QEMU waits on a dead link as long as TCP does. The peers'
    // migration stream has its own timeout.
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
    // The last disk blocks are sent before the last memory. While QEMU sends that memory, its global lock also blocks
    // its NBD server.
    await this.#unbroken(changes.lastRound())
    // A timeout of this command is ignored, because QEMU may take its global lock before it answers. The downtime
    // limits bound that wait.
    qmp.execute('migrate-continue', { state: 'pre-switchover' }).catch((error: unknown) => {
      if (failureOf(error).code !== 'TIMEOUT') this.#broken.reject(error)
    })
    await this.#unbroken(completed)
    // The memory counts as sent once QEMU's socket is drained, even if it is still open, because some versions of QEMU
    // close their end only some ms later.
    if (memory) await this.#unbroken(Promise.race([memory.ended, memory.drained()]))
    this.#hasCompleted = true
    await this.#unbroken(migrationStream.memoryEnded())
    const finished = migrationStream.finish()
    // `finished` is awaited below or by the caller. Until then this handler prevents an unhandled rejection.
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

  /** Opens the channel for the guest's memory, and returns the arguments for `migrate`. */
  async #openChannel(guest: Guest): Promise<Record<string, unknown>> {
    const { migrationStream, name } = this.#sending
    if (this.#direct !== undefined) {
      this.#closing.push(await guest.guardMigration())
      await guest.loopback?.admit(guest.record.vm, 'move', this.#direct.address)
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
    // The caller adds its handler later. Until then this rejection handler keeps a failure from ending the process as
    // an unhandled rejection.
    landing.catch(() => migrationStream.close())
    return landing
  }

  /**
   * Returns the destination's explanation of a failed direct migration, or else `thrown`. The source's QEMU sees only a
   * closed socket.
   */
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
    // Cleanup failures are ignored, because the next attempt deletes whatever is left in QEMU.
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

  /**
   * Fails the transfer if the downtime exceeds the operator's limit, or if no data moves. That is safe because the
   * guest has not been offered to the destination yet.
   */
  #limitPause(pausedAt: number): void {
    const { name, pauseMsMax } = this.#sending
    const what = `the pause of ${name}`
    this.#endWhenStill(what, () => this.#wireBytes())
    if (pauseMsMax === undefined) return
    const timer = setTimeout(() => this.#timeOut(what, pauseMsMax), pausedAt + pauseMsMax - performance.now())
    this.#closing.push(() => clearTimeout(timer))
  }

  /** Fails the transfer when `bytes` has not changed for STILL_MS. Returns the function that ends the watch. */
  #endWhenStill(what: string, bytes: () => number): () => void {
    let sentBytes = bytes()
    let movedAt = performance.now()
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

  /** Resolves at the next matching QMP event. After `close` it never resolves. */
  #next(event: string, values: object): Promise<void> {
    return nextEvent(this.#qmp, event, values, this.#closed.signal)
  }

  /**
   * Warns the migration stream of the coming pause from QEMU's second memory pass on. After the first pass QEMU resends
   * only changes, until they are few enough for a pause.
   */
  #expectPause(): void {
    const expect = this.#qmp.onEvent(({ name, data }) => {
      if (name === 'MIGRATION_PASS' && Number(data['pass']) > 1) this.#sending.migrationStream.expectPause()
    })
    this.#closing.push(expect)
  }

  /**
   * Calls `work` repeatedly with `pauseMs` in between, and fails the transfer if it throws. Returns the function that
   * stops the repetition.
   */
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
