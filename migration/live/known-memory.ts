/**
 * Keeps what both ends know of a guest's memory after a migration stream has ended: the versions of its pages
 * (migration/ram/versions.ts). A move back to the source starts from these versions, and sends only what has changed.
 *
 *   migration stream ended ──PACK_AFTER_MS──▶ packed ──KNOWN_MEMORY_MS, a later migration stream of the guest, no room──▶ forgotten
 *
 * The versions are never written to a disk, where the guest's memory could be read later. A restart forgets them.
 */
import type { Clock, Timer } from '../../protocols/clock.ts'
import type { PeerId, VmId } from '../../protocols/ids.ts'
import { KNOWN_MEMORY_BYTES_MAX, KNOWN_MEMORY_MS } from '../../protocols/limits.ts'
import type { PackedVersions } from '../ram/versions.ts'
import type { Remote } from './guest-codec.ts'

/**
 * The delay before the remembered pages of a moved guest are compressed. That takes half a second of CPU, which should
 * not compete with the guest's start on its new host.
 */
const PACK_AFTER_MS = 2_000

/** The page versions left by the migration stream `m`, whose other end was `peer`. */
export type KnownMemory = MigrationStream & { readonly versions: PackedVersions }
type MigrationStream = { readonly m: string; readonly peer: PeerId }

/** How either end of a migration stream opens its codec, and hands it back. */
export type StreamEnds<C> = {
  open(versionBytes: number, known: PackedVersions | undefined): Promise<Remote<C>>
  /** Takes the migration stream's encoder or decoder back after the destination has applied the whole stream. */
  finished(codec: Remote<C>): void
  ended(migrationStream: { close(): void }): void
}

type Codec = { known(): Promise<PackedVersions>; close(): void }

export class KnownMemories {
  readonly #clock: Clock
  /** The remembered page versions of each VM, oldest first. */
  readonly #memories = new Map<VmId, KnownMemory & { readonly end: Timer }>()
  readonly #unpacked = new Map<Codec, Timer>()

  constructor(clock: Clock) {
    this.#clock = clock
  }

  find(vm: VmId): KnownMemory | undefined {
    return this.#memories.get(vm)
  }

  /**
   * Saves the page versions of a finished stream, after PACK_AFTER_MS.
   * @param codec The codec of migration stream `m`. This method takes care of closing it.
   */
  keep({ vm, m, peer }: MigrationStream & { readonly vm: VmId }, codec: Codec): void {
    const pack = async (): Promise<void> => {
      this.#unpacked.delete(codec)
      try {
        this.#add(vm, { m, peer, versions: await codec.known() })
      } finally {
        codec.close()
      }
    }
    // A failure to save the versions of the guest's pages is ignored, because it only means that a move back sends more
    // bytes.
    this.#unpacked.set(
      codec,
      this.#clock.after(PACK_AFTER_MS, () => void pack().catch(() => {})),
    )
  }

  stop(): void {
    for (const [codec, timer] of this.#unpacked) {
      timer.cancel()
      codec.close()
    }
    for (const vm of this.#memories.keys()) this.#forget(vm)
  }

  #add(vm: VmId, memory: KnownMemory): void {
    this.#forget(vm)
    const end = this.#clock.after(KNOWN_MEMORY_MS, () => void this.#memories.delete(vm))
    this.#memories.set(vm, { ...memory, end })
    for (const oldest of this.#memories.keys()) {
      if (this.#bytes <= KNOWN_MEMORY_BYTES_MAX) break
      this.#forget(oldest)
    }
  }

  #forget(vm: VmId): void {
    this.#memories.get(vm)?.end.cancel()
    this.#memories.delete(vm)
  }

  get #bytes(): number {
    const parts = [...this.#memories.values()].flatMap(({ versions }) => versions)
    return parts.reduce((sum, { byteLength }) => sum + byteLength, 0)
  }
}
