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

/** Source of an image, checked and claimed. */
export type ImageSource =
  | {
      readonly kind: 'file'
      readonly path: string
      readonly format: ImageFormat
      /** The image is only this part of the file: a member of an archive, or what lies before a footer. */
      readonly part?: Extent
    }
  | { readonly kind: 'device'; readonly path: string }
  | { readonly kind: 'export'; readonly uri: string; readonly socketPath: string; readonly name: string }

/** Bytes [start, start + length) of the disk. */
export type Extent = { readonly start: number; readonly length: number }
/**
 * Reports parts of a disk, ascending, neither empty nor overlapping. Not a list, because a fragmented terabyte has
 * millions.
 */
export type Extents = (each: (extent: Extent) => void) => Promise<void>

/** Parts of a disk that have changed, in any order. `isZeros`: this one is known to consist of zeros. */
export type ChangedExtent = Extent & { readonly isZeros?: true }
export type ChangedExtents = (each: (extent: ChangedExtent) => void) => Promise<void>

/** Fills `into` with the disk's content from `position` on. */
export type Read = (position: number, into: Uint8Array) => Promise<void>

/** A raw file, which worker threads read themselves, or a function that reads. */
export type Content = { readonly path: string } | { readonly read: Read }

type OpenImage = {
  /** Size of the disk. */
  readonly bytes: number
  /** The parts that may contain something other than zeros. */
  readonly extents: Extents
  readonly content: Content
  close(): Promise<void>
}

export type ImageReader = {
  /**
   * Folder for copies of images that arrive as a stream, in a format that has to be read at any position. Without it
   * such images are refused.
   */
  readonly scratch?: string
  /** IMAGE_INVALID when the tool refuses the image, or another process writes to it. */
  open(source: ImageSource): Promise<Outcome<OpenImage>>
}
