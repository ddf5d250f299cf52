/**
 * Encoders that are opened while the destination starts its machine, so that the memory can follow at once. An encoder needs a second or
 * more for its thread, for the block lists of the images, and for what is known of the memory from an earlier migration stream.
 */
import type { Clock, Timer } from '../../protocols/clock.ts'
import type { ImageId, VmId } from '../../protocols/ids.ts'
import type { PackedVersions } from '../ram/versions.ts'
import type { GuestEncoder, Remote } from './guest-codec.ts'

/** The time after which an unused encoder is closed. The destination's machine normally starts within seconds. */
const KEPT_MS = 60_000

type Encoder = Promise<Remote<GuestEncoder>>
/** The options with which an encoder was opened. */
type EncoderInputs = { readonly images: readonly ImageId[]; readonly known: PackedVersions | undefined }

export class PreparedEncoders {
  readonly #clock: Clock
  readonly #prepared = new Map<VmId, EncoderInputs & { readonly encoder: Encoder; readonly end: Timer }>()

  constructor(clock: Clock) {
    this.#clock = clock
  }

  keep(vm: VmId, terms: EncoderInputs, encoder: Encoder): void {
    this.#close(vm)
    // A failure to open the encoder is reported to the migration stream that takes the encoder.
    encoder.catch(() => {})
    this.#prepared.set(vm, { ...terms, encoder, end: this.#clock.after(KEPT_MS, () => this.#close(vm)) })
  }

  /**
   * Hands out the VM's prepared encoder if it was opened with exactly these options. Otherwise closes it and returns
   * undefined.
   */
  take(vm: VmId, { images, known }: EncoderInputs): Encoder | undefined {
    const prepared = this.#prepared.get(vm)
    if (prepared === undefined || prepared.known !== known || prepared.images.join() !== images.join()) {
      this.#close(vm)
      return undefined
    }
    prepared.end.cancel()
    this.#prepared.delete(vm)
    return prepared.encoder
  }

  stop(): void {
    for (const vm of this.#prepared.keys()) this.#close(vm)
  }

  #close(vm: VmId): void {
    const prepared = this.#prepared.get(vm)
    this.#prepared.delete(vm)
    prepared?.end.cancel()
    prepared?.encoder.then((encoder) => encoder.close()).catch(() => {})
  }
}
