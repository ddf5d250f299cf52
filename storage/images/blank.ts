/**
 * The image of blank disks: one sector of zeros, grown to the size of each disk. It is an image like any other, so
 * blank disks move, are kept and are captured like other disks, even by peers of releases that cannot create blank
 * disks. The image is built locally, never downloaded.
 */
import { CHUNK_BYTES } from '../../protocols/limits.ts'
import { buildManifest, HASH_BYTES } from './manifest.ts'

const SECTOR_BYTES = 512

export const BLANK = buildManifest(SECTOR_BYTES, CHUNK_BYTES, new Uint8Array(HASH_BYTES))
