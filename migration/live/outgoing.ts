/**
 * The source's end of a migration stream:
 *
 *   memory, blocks ──▶ waiting, PIECE_BYTES_MAX at most ──▶ codec ──▶ StreamSender ──▶ destination
 *
 * A piece is encoded when the send window has space, and includes all memory that arrived until then. So frames are
 * large on a fast link and short on a slow one. Until a pause is near a piece also waits to be full, for PIECE_MS_MAX
 * at most: each frame costs both hosts CPU time.
 */
import { free } from '../../protocols/buffers.ts'
import type { Clock, Dice } from '../../protocols/clock.ts'
import { type Failure, failureOf, GodwitError } from '../../protocols/errors.ts'
import { MIGRATION_STREAM_VERSIONS_BYTES_MAX } from '../../protocols/limits.ts'
import { CLOSED } from '../../protocols/migration-stream/receiver.ts'
import { StreamSender } from '../../protocols/migration-stream/sender.ts'
import type { Transport } from '../../protocols/transport.ts'
import type { DiskPart, DiskRange } from './disk-difference.ts'
import { CodecPace, effortFor } from './effort.ts'
import type { GuestEncoder, Remote } from './guest-codec.ts'
import type { KnownMemory, StreamEnds } from './known-memory.ts'
import type { OutgoingStream, StreamOrder } from './migration-stream.ts'

/** The most memory that fits in one frame (migration/ram/encoder.ts). */
const PIECE_BYTES_MAX = 960 * 1024
/**
 * The lower bound on the target size of a piece of guest memory that is encoded at once. It is less than one read from
 * QEMU's socket, so that on a slow link no second read is queued.
 */
const PIECE_BYTES_MIN = 16 * 1024
/**
 * The transfer time of one piece of guest memory when the link is the bottleneck and the guest will soon be paused. One
 * more piece is queued, and both add to the downtime.
 */
const PIECE_MS = 12
/**
 * The transfer time of one piece of the migration stream while the link has spare capacity or the guest's pause is not
 * near. Threads of a busy host take this long to answer each other.
 */
const PIECE_MS_MAX = 50

/**
 * The most jobs in the codec at once on a fast link: one in the codec's thread, and the others in zstd. That leaves one
 * thread of Node's pool for the disk.
 */
const JOBS_MAX = 3
/**
 * The longest range of zeros on a disk in one encoding job of the migration stream. Where the disk's image has data,
 * the job takes about 30 ms, and the destination has to write as many bytes.
 */
const ZEROS_BYTES_MAX = 16 * 1024 ** 2

type Job =
  /**
   * Pieces of QEMU's stream. Their buffer is transferred to the codec, because collecting garbage of this size would
   * stall the peer for milliseconds.
   */
  | { readonly kind: 'memory'; readonly buffer: Buffer; bytes: number }
  | ({ readonly kind: 'blocks' } & DiskPart)
  | ({ readonly kind: 'zeros' } & DiskRange)
  | { readonly kind: 'end' }
  | { readonly kind: 'finish' }

export type OutgoingPorts = { readonly transport: Transport; readonly clock: Clock; readonly dice: Dice }

export class Outgoing implements OutgoingStream {
  readonly #clock: Clock
  readonly #sender: StreamSender
  /** The encoder, which is opened after the destination's first answer and then given the block lists of the images. */
  readonly #encoder: Promise<Remote<GuestEncoder>>
  readonly #met = Promise.withResolvers<boolean>()
  readonly #jobs: Job[] = []
  #jobBytes = 0
  /** The smoothed ratio of a piece's size on the wire to its original size. */
  #wireShare = 1
  readonly #pace = new CodecPace()
  #isRunning = false
  #isPauseNear = false
  #isPaused = false
  /** Whether the last piece had to wait for space in the send window. */
  #isLimited = false
  #failure: Failure | undefined
  readonly #ends: StreamEnds<GuestEncoder>
  #isFinished = false
  /** The callbacks to run at the next change of state, such as free space, an acknowledgement or a failure. */
  #waiting: (() => void)[] = []

  constructor(
    { transport, clock, dice }: OutgoingPorts,
    { m, peer }: StreamOrder,
    known: KnownMemory | undefined,
    ends: StreamEnds<GuestEncoder>,
  ) {
    this.#ends = ends
    this.#clock = clock

    const versionBytes = MIGRATION_STREAM_VERSIONS_BYTES_MAX
    this.#encoder = this.#met.promise.then((isKnown) =>
      ends.open(versionBytes, isKnown ? known?.versions : undefined),
    )
    // A failure to open the encoder is reported where `#run` awaits it.
    this.#encoder.catch(() => {})
    const order = { m, peer, life: Math.floor(dice() * 2 ** 52), versionBytes, known: known?.m }
    this.#sender = new StreamSender({ transport, clock }, order, {
      met: this.#met.resolve,
      used: () => this.#changed(),
      // The sender writes no file, so a full disk that it reports is the destination's.
      failed: (failure) =>
        this.#end(failure.code === 'DISK_FULL' ? { ...failure, isAtDestination: true } : failure),
    })
  }

  memory(piece: Uint8Array): Promise<void> {
    let last = this.#jobs.at(-1)
    if (last?.kind !== 'memory' || last.bytes + piece.length > last.buffer.length) {
      const buffer = Buffer.allocUnsafeSlow(Math.max(piece.length, Math.ceil(this.#pieceBytesMax)))
      this.#jobs.push((last = { kind: 'memory', buffer, bytes: 0 }))
    }
    last.buffer.set(piece, last.bytes)
    last.bytes += piece.length
    return this.#add(piece.length)
  }

  memoryEnded(): Promise<void> {
    this.#jobs.push({ kind: 'end' })
    return this.#add(0)
  }

  blocks(disk: number, position: number, content: Uint8Array): Promise<void> {
    this.#jobs.push({ kind: 'blocks', disk, position, content: new Uint8Array(content) })
    return this.#add(content.length)
  }

  async zeros(disk: number, position: number, length: number): Promise<void> {
    for (let done = 0; done < length; done += ZEROS_BYTES_MAX) {
      this.#jobs.push({
        kind: 'zeros',
        disk,
        position: position + done,
        length: Math.min(ZEROS_BYTES_MAX, length - done),
      })
      await this.#add(PIECE_BYTES_MAX)
    }
  }

  async finish(): Promise<void> {
    this.#jobs.push({ kind: 'finish' })
    await this.#add(0)
    await this.#until(() => this.#jobs.length === 0 && !this.#isRunning && this.#sender.isIdle)
    this.#isFinished = true
    this.close()
  }

  async landsSoon(): Promise<boolean> {
    // If the migration stream has ended meanwhile, the answer is false: the caller then awaits `finish`, which tells how it ended.
    const isSent = (): boolean => this.#jobs.length === 0 && !this.#isRunning
    return this.#until(isSent).then(
      () => this.#sender.landsSoon,
      () => false,
    )
  }

  expectPause(): void {
    this.#isPauseNear = true
    this.#sender.shorten()
    this.#changed()
  }

  paused(): void {
    this.#isPaused = true
    this.#sender.hurry()
    this.#changed()
  }

  failure(): Promise<void> {
    return this.#until(() => false)
  }

  sentBytes(): number {
    return this.#sender.sentBytes()
  }

  close(): void {
    this.#sender.close(CLOSED)
    this.#end(CLOSED)
  }

  #end(failure: Failure): void {
    if (this.#failure !== undefined) return
    this.#failure = failure
    this.#jobs.length = 0
    this.#met.reject(new GodwitError(failure))
    this.#encoder.then(
      (encoder) => (this.#isFinished ? this.#ends.finished(encoder) : encoder.close()),
      () => {},
    )
    this.#ends.ended(this)
    this.#changed()
  }

  #add(bytes: number): Promise<void> {
    this.#jobBytes += bytes
    if (this.#isRunning && !this.#isFilling) this.#changed()
    void this.#run()
    return this.#until(() => this.#jobBytes < this.#pieceBytesMax)
  }

  /**
   * Waits until `isReady` returns true.
   * @throws GodwitError when the migration stream has ended.
   */
  async #until(isReady: () => boolean): Promise<void> {
    for (;;) {
      if (this.#failure !== undefined) throw new GodwitError(this.#failure)
      if (isReady()) return
      await new Promise<void>((resolve) => this.#waiting.push(resolve))
    }
  }

  #changed(): void {
    for (const resume of this.#waiting.splice(0)) resume()
  }

  async #run(): Promise<void> {
    if (this.#isRunning) return
    this.#isRunning = true
    try {
      const encoder = await this.#encoder
      /** The jobs that are being encoded and sent, oldest first. */
      const sending: Promise<void>[] = []
      for (;;) {
        this.#isLimited = !this.#sender.hasRoom
        if (this.#isLimited) await this.#until(() => this.#sender.hasRoom)
        if (this.#isFilling) await this.#filled()
        const job = this.#jobs.shift()
        if (job === undefined) {
          if (sending.length === 0) break
          await sending.shift()
          continue
        }
        const sent = this.#send(job, encoder, sending.at(-1))
        // A failure is reported where the job is awaited.
        sent.catch(() => {})
        sending.push(sent)
        const isFast = this.#pieceBytesMax === PIECE_BYTES_MAX
        // Wakes the producer, because the queue has space for the next piece.
        if (isFast) this.#changed()
        while (sending.length >= (isFast ? JOBS_MAX : 1)) await sending.shift()
        this.#changed()
      }
    } catch (error) {
      const failure = failureOf(error)
      this.#sender.close(failure)
      this.#end(failure)
    }
    this.#isRunning = false
    this.#changed()
  }

  /**
   * Whether to wait for more guest memory before encoding the next piece of the migration stream: the piece is not
   * full, and the guest's pause is not near.
   */
  get #isFilling(): boolean {
    const isOpen = this.#jobs.length === 1 && this.#jobs[0]?.kind === 'memory'
    return isOpen && this.#jobBytes < this.#pieceBytesMax && !this.#isPauseNear && !this.#isPaused
  }

  async #filled(): Promise<void> {
    let isDue = false
    const timer = this.#clock.after(PIECE_MS_MAX, () => {
      isDue = true
      this.#changed()
    })
    await this.#until(() => isDue || !this.#isFilling).finally(() => timer.cancel())
  }

  /** Encodes a job, and sends its frames once the previous job (`before`) has been sent. */
  async #send(job: Job, encoder: Remote<GuestEncoder>, before: Promise<void> | undefined): Promise<void> {
    if (job.kind === 'finish') {
      await before
      return this.#sender.send({ kind: 'finish' })
    }
    if (job.kind === 'blocks' || job.kind === 'zeros') {
      this.#jobBytes -= job.kind === 'zeros' ? PIECE_BYTES_MAX : job.content.length
      const parts = await (job.kind === 'zeros' ? encoder.zeros(job) : encoder.blocks(job))
      await before
      for (const part of parts) this.#sender.send({ kind: 'blocks', ...part })
      return
    }
    const piece = job.kind === 'end' ? new Uint8Array(0) : job.buffer.subarray(0, job.bytes)
    const { length } = piece
    this.#jobBytes -= length
    const { level, looksUp } = effortFor({
      isDestinationBehind: this.#sender.isDestinationBehind,
      quickestTripMs: this.#sender.quickestTripMs,
      isLimiting: this.#isLimited,
      bytesPerMs: this.#sender.bytesPerMs,
      isPauseNear: this.#isPauseNear || this.#isPaused,
      hardMsPerByte: this.#pace.hardMsPerByte,
    })
    const beganMs = this.#clock.nowMs()
    const frames = await encoder.memory(piece, job.kind === 'end', level, looksUp)
    const wireBytes = frames.reduce((sum, frame) => sum + frame.length, 0)
    this.#pace.add(level, this.#clock.nowMs() - beganMs, wireBytes)
    await before
    for (const data of frames) {
      this.#sender.send({ kind: 'memory', data })
      free(data)
    }
    if (length > 0) this.#wireShare += (wireBytes / length - this.#wireShare) / 4
  }

  get #pieceBytesMax(): number {
    if (this.#isPaused) return PIECE_BYTES_MAX
    const ms = this.#isLimited && this.#isPauseNear ? PIECE_MS : PIECE_MS_MAX
    const bytes = (this.#sender.bytesPerMs * ms) / this.#wireShare
    return Math.min(PIECE_BYTES_MAX, Math.max(PIECE_BYTES_MIN, bytes))
  }
}
