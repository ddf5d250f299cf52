/**
 * Port: reads the disk in an image file, on a block device or behind an NBD export. Formats other than raw need QEMU's
 * tools, so node/drivers/qemu implements this. The importer checks a file's header first and passes the format that it shows.
 * An implementation must pass that format on and never let a tool guess it: the guest of a raw disk may have written a
 * qcow2 header that names any file of this host as its backing file.
 */
import type { Outcome } from '../../protocols/outcome.ts'

export const IMAGE_FORMATS = ['raw', 'qcow2', 'qcow', 'vmdk', 'vdi', 'vhd', 'vhdx'] as const
export type ImageFormat = (typeof IMAGE_FORMATS)[number]
export const EXPORT_FORMATS = ['raw', 'qcow2'] as const
export type ExportFormat = (typeof EXPORT_FORMATS)[number]

/** The source of an image, after the importer has checked and opened it. */
export type ImageSource =
  | {
      readonly kind: 'file'
      readonly path: string
      readonly format: ImageFormat
      /**
       * The part of the file that is the image, such as an archive member or the bytes before a footer. It is absent if
       * the whole file is the image.
       */
      readonly part?: Extent
    }
  | { readonly kind: 'device'; readonly path: string }
  | { readonly kind: 'export'; readonly uri: string; readonly socketPath: string; readonly name: string }

/** Bytes [start, start + length) of the disk. */
export type Extent = { readonly start: number; readonly length: number }
/**
 * A function that reports extents of a disk in ascending order, none empty or overlapping. It is not a list, because a
 * fragmented terabyte has millions of extents.
 */
export type Extents = (each: (extent: Extent) => void) => Promise<void>

/**
 * An extent of a disk that has changed. `isZeros` means that it is known to consist of zeros. Changed extents may be
 * reported in any order.
 */
export type ChangedExtent = Extent & { readonly isZeros?: true }
export type ChangedExtents = (each: (extent: ChangedExtent) => void) => Promise<void>

/** Fills `into` with the disk's content from `position` on. */
export type Read = (position: number, into: Uint8Array) => Promise<void>

/** The content of a disk: either a raw file, which worker threads read themselves, or a read function. */
export type Content = { readonly path: string } | { readonly read: Read }

type OpenImage = {
  /** The size of the disk. */
  readonly bytes: number
  /** The parts that may contain something other than zeros. */
  readonly extents: Extents
  readonly content: Content
  close(): Promise<void>
}

export type ImageReader = {
  /**
   * The folder for temporary copies of streamed images whose format needs random access. Without this folder such
   * images are refused.
   */
  readonly scratch?: string
  /**
   * Opens the disk in a source. Fails with IMAGE_INVALID if QEMU's tool refuses the image, or another process is
   * writing to it.
   */
  open(source: ImageSource): Promise<Outcome<OpenImage>>
}
