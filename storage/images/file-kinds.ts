/**
 * Recognises a file that an operator imports as an image by its first bytes, before any tool opens it: a disk, a disk
 * inside something else, or no disk at all. A tool must not open a file that names other files of this host (a backing
 * file, external data, extents of a VMDK), because it would read them. This file is pure.
 */
import { IMAGE_BYTES_MAX } from '../../protocols/limits.ts'
import { shellLine } from '../../protocols/wording/shell-quoting.ts'
import type { ImageFormat } from './image-reader.ts'

/** The number of bytes at the start of a file that `inspect` needs. A VMDK's embedded descriptor ends within them. */
export const HEAD_BYTES = 64 * 1024
/** The smallest unit of a disk. */
export const SECTOR_BYTES = 512

export type Packing = 'gzip' | 'xz' | 'zstd' | 'bzip2' | 'lzop'

export type FileKind =
  | { readonly kind: 'disk'; readonly format: ImageFormat }
  | { readonly kind: 'packed'; readonly by: Packing }
  | { readonly kind: 'tar' }
  /** A file that cannot be imported. In a command that `why` suggests, FILE stands for the file's name. */
  | { readonly kind: 'refused'; readonly why: string }

type Row = {
  readonly magic: string
  readonly at?: number
  readonly is: (head: Buffer, fileBytes: number | undefined) => FileKind
}

const disk = (format: ImageFormat): FileKind => ({ kind: 'disk', format })
const packed = (by: Packing) => (): FileKind => ({ kind: 'packed', by })
const refuse = (why: string): FileKind => ({ kind: 'refused', why })
const other = (why: string) => (): FileKind => refuse(why)
const unpackWith = (what: string, command: string) => (): FileKind =>
  refuse(`it is ${what}, to be unpacked first: ${command} | godwit image import NAME -`)
const convertFrom = (format: string): string =>
  `this makes an image of it: qemu-img convert -f ${format} -O qcow2 FILE NEW.qcow2`

/** The known file types, with their magic numbers as Latin-1 strings. */
const ROWS: readonly Row[] = [
  { magic: 'QFI\xfb', is: qcowKind },
  { magic: 'KDMV', is: vmdkKind },
  { magic: '# Disk DescriptorFile', is: other(`its data is in other files; ${convertFrom('vmdk')}`) },
  { magic: 'COWD', is: other(`it is a VMDK of ESX in several files; ${convertFrom('vmdk')}`) },
  { magic: '\x7f\x10\xda\xbe', at: 64, is: vdiKind },
  { magic: 'conectix', is: vhdKind },
  { magic: 'vhdxfile', is: () => disk('vhdx') },
  { magic: 'QED\0', is: other(`it is a QED image; ${convertFrom('qed')}`) },
  { magic: 'WithoutFreeSpace', is: other(`it is an image of Parallels; ${convertFrom('parallels')}`) },
  { magic: 'WithouFreSpacExt', is: other(`it is an image of Parallels; ${convertFrom('parallels')}`) },
  { magic: 'Bochs Virtual HD Image', is: other(`it is an image of Bochs; ${convertFrom('bochs')}`) },
  {
    magic: 'VMA\0',
    is: other('it is a backup of Proxmox; this makes a VM of it: godwit vm import FILE'),
  },
  {
    magic: 'partclone-image',
    is: other('it is a backup of partclone; this restores it: partclone.restore -C -s FILE -o NEW.raw'),
  },
  {
    magic: 'LUKS\xba\xbe',
    is: other(
      'it is encrypted with LUKS: with --format raw it is stored as it is, for a guest that opens it itself',
    ),
  },
  { magic: '\x1f\x8b\x08', is: packed('gzip') },
  { magic: '\xfd7zXZ\0', is: packed('xz') },
  { magic: '\x28\xb5\x2f\xfd', is: zstdKind },
  { magic: '\x89LZO\0', is: packed('lzop') },
  { magic: 'BZh', is: packed('bzip2') },
  { magic: 'ustar', at: 257, is: () => ({ kind: 'tar' }) },
  { magic: '\x04\x22\x4d\x18', is: unpackWith('packed with lz4', 'lz4 -dc FILE') },
  { magic: 'LZIP', is: unpackWith('packed with lzip', 'lzip -dc FILE') },
  { magic: '\x5d\0\0\x80\0', is: unpackWith('packed with lzma', 'xz --format=lzma -dc FILE') },
  { magic: 'PK\x03\x04', is: unpackWith('a zip archive', 'unzip -p FILE') },
  { magic: '7z\xbc\xaf\x27\x1c', is: unpackWith('a 7-Zip archive', '7z e -so FILE') },
  { magic: 'Rar!\x1a\x07', is: unpackWith('a RAR archive', 'unrar p -inul FILE') },
  { magic: '\x3a\xff\x26\xed', is: other('it is a sparse image of Android: simg2img FILE NEW.raw') },
  { magic: 'MSWIM\0\0\0', is: other('it is a WIM archive of Windows, and no disk') },
  { magic: '07070', is: other('it is a cpio archive, such as an initial RAM disk, and no disk') },
  { magic: '!<arch>\n', is: other('it is a package, and no disk') },
  { magic: '\xed\xab\xee\xdb', is: other('it is a package, and no disk') },
  { magic: '\x7fELF', is: other('it is a program, and no disk') },
  { magic: '%PDF-', is: other('it is a PDF document, and no disk') },
  {
    magic: 'd8:announce',
    is: other('it is a torrent: give its file a name that ends in .torrent, and import that'),
  },
]

/**
 * Identifies a file by its first bytes, and checks that it has the wanted format.
 *
 * @param wanted The format that the operator gave. `raw` accepts any bytes as they are.
 *
 * @param head The first HEAD_BYTES of the file, or all of a smaller file.
 *
 * @param fileBytes The file's size, or `undefined` for a stream.
 */
export function inspect(wanted: ImageFormat | 'auto', head: Buffer, fileBytes?: number): FileKind {
  if (head.length === 0) return refuse('it is empty')
  if (wanted === 'raw') return disk('raw')
  const found = recognise(head, fileBytes)
  if (wanted === 'auto' || found.kind === 'packed' || found.kind === 'tar') return found
  if (found.kind === 'refused') return refuse(`it is no ${wanted} image: ${found.why}`)
  return found.format === wanted
    ? found
    : refuse(`it has no ${wanted} header${found.format === 'raw' ? '' : `: it is ${found.format}`}`)
}

function recognise(head: Buffer, fileBytes: number | undefined): FileKind {
  for (const { magic, at = 0, is } of ROWS)
    if (head.length >= at + magic.length && head.toString('latin1', at, at + magic.length) === magic)
      return is(head, fileBytes)
  const start = head.subarray(0, TEXT_BYTES)
  const wide = start.toString('utf16le')
  if (WIDE_TEXT.test(wide)) return textKind(wide)
  return start.some(isControl) ? disk('raw') : textKind(start.toString('utf8'))
}

/**
 * A file counts as text if this many bytes at its start have no control characters. Every kind of disk, boot code or
 * partition has such characters in its first sectors.
 */
const TEXT_BYTES = 4_096
/** Matches UTF-16 text with a byte order mark, as Windows programs save it. */
const WIDE_TEXT = /^\ufeff[\t-\r -\ud7ff\ue000-\u{10ffff}]*$/u
const isControl = (byte: number): boolean => (byte < 0x20 && !(byte >= 9 && byte <= 13)) || byte === 0x7f

function textKind(text: string): FileKind {
  if (/<(ovf:)?Envelope\b/.test(text))
    return refuse('it describes a VM and has no disk: import the .ova, or the disk beside this file')
  if (!/^\s*<(!doctype html|html|head|body|\?xml)/i.test(text))
    return refuse('it is text, and no disk; --format raw stores it as it is')
  const words = text
    .replaceAll(/<(script|style)[\s\S]*?(<\/\1>|$)|<[^>]*>/gi, ' ')
    .replaceAll(/\s+/g, ' ')
    .trim()
  return refuse(`it is a web page, and no disk${words === '' ? '' : `: "${words.slice(0, 80)}"`}`)
}

// Formats that tools open ------------------------------------------------------------------------------------------

const CUT = 'its header is cut short'
const MERGE = 'this makes one file of them: qemu-img convert -O qcow2 FILE NEW.qcow2'
/** Incompatible features of qcow2: bit 1 is set by QEMU when it finds damage, bit 2 means that the data is elsewhere. */
const CORRUPT = 1n << 1n
const EXTERNAL_DATA = 1n << 2n

function qcowKind(head: Buffer): FileKind {
  if (head.length < 48) return refuse(CUT)
  const version = head.readUInt32BE(4)
  if (version < 1 || version > 3) return refuse(`it is qcow2 version ${version}, not 2 or 3`)
  if (head.length < (version === 3 ? 104 : 72)) return refuse(CUT)
  if (head.readBigUInt64BE(8) !== 0n) return refuse(`it depends on a backing file; ${MERGE}`)
  if (head.readUInt32BE(version === 1 ? 36 : 32) !== 0)
    return refuse('it is encrypted; `man qemu-img` tells how `convert` gets the key')
  if (head.readBigUInt64BE(24) === 0n) return refuse('its disk is empty')
  if (head.readBigUInt64BE(24) > IMAGE_BYTES_MAX) return refuse(tooLarge(head.readBigUInt64BE(24)))
  const features = version === 3 ? head.readBigUInt64BE(72) : 0n
  if ((features & EXTERNAL_DATA) !== 0n) return refuse(`its data is in another file; ${MERGE}`)
  if ((features & CORRUPT) !== 0n)
    return refuse('QEMU has marked it as damaged; this repairs it: qemu-img check -r all FILE')
  return disk(version === 1 ? 'qcow' : 'qcow2')
}

function vmdkKind(head: Buffer): FileKind {
  if (head.length < SECTOR_BYTES) return refuse(CUT)
  // A VMDK header with a capacity of 0 is followed only by a list of other files.
  if (head.readBigUInt64LE(12) === 0n) return refuse(`its data is in other files; ${convertFrom('vmdk')}`)
  const bytes = head.readBigUInt64LE(12) * BigInt(SECTOR_BYTES)
  if (bytes > IMAGE_BYTES_MAX) return refuse(tooLarge(bytes))
  const [start, length] = [28, 36].map((at) => Number(head.readBigUInt64LE(at)) * SECTOR_BYTES) as [
    number,
    number,
  ]
  if (length === 0)
    return refuse(
      'it is a part of a disk in several files; the small .vmdk beside it names them: qemu-img convert -f vmdk -O qcow2 DISK.vmdk NEW.qcow2',
    )
  const description = head.toString('latin1', start, Math.min(start + length, head.length))
  return /^parentFileNameHint/m.test(description)
    ? refuse(`it depends on a parent disk; ${MERGE}`)
    : disk('vmdk')
}

function vdiKind(head: Buffer, fileBytes: number | undefined): FileKind {
  if (head.length < SECTOR_BYTES) return refuse(CUT)
  const [data = 0, block = 0, extra = 0, blocks = 0] = [0x158, 0x178, 0x17c, 0x184].map((at) =>
    head.readUInt32LE(at),
  )
  return fileBytes !== undefined && data + blocks * (block + extra) > fileBytes
    ? refuse(CUT_SHORT)
    : disk('vdi')
}

/** Checks a dynamic VHD, which starts with a copy of its footer. A differencing disk is refused. */
function vhdKind(head: Buffer): FileKind {
  if (head.length < SECTOR_BYTES) return refuse(CUT)
  return head.readUInt32BE(60) === 4 ? refuse(`it depends on a parent disk; ${MERGE}`) : disk('vhd')
}

/**
 * Refuses a zstd file whose content is too large for an image. A frame's header states the content's size, unless the
 * content came from a pipe (RFC 8878, 3.1.1.1).
 */
function zstdKind(head: Buffer): FileKind {
  const flags = head[4] ?? 0
  const at = 5 + ((flags & 0x20) === 0 ? 1 : 0) + ([0, 1, 2, 4][flags & 3] ?? 0)
  const bytes = flags >> 6 === 3 && head.length >= at + 8 ? head.readBigUInt64LE(at) : 0n
  // The limit on an image's size has some slack here, because an archive or a VHD is a little larger than its disk.
  return bytes > IMAGE_BYTES_MAX + 1024 ** 3 ? refuse(tooLarge(bytes)) : { kind: 'packed', by: 'zstd' }
}

export const tooLarge = (bytes: number | bigint | string): string =>
  `its disk has ${bytes} bytes, and an image at most ${IMAGE_BYTES_MAX / 1024 ** 4} TiB`

export const CUT_SHORT = 'it is cut short: copy or download it again'

/**
 * Returns a reason to refuse the file if it is a macOS disk image, which can begin with anything and is recognized by
 * its trailer.
 * @param last The last SECTOR_BYTES of the file.
 */
export const dmgFault = (last: Buffer): string | undefined =>
  last.length === SECTOR_BYTES && last.toString('latin1', 0, 4) === 'koly'
    ? `it is a disk image of macOS; ${convertFrom('dmg')}`
    : undefined

/**
 * Returns the size of the disk in a fixed VHD, which is a raw disk with a footer behind it (Azure's images have this
 * form). Returns `undefined` if the last bytes of the file are no such footer.
 *
 * @param last The last SECTOR_BYTES of a file of `fileBytes`
 */
export function fixedVhdBytes(last: Buffer, fileBytes: number): number | undefined {
  if (last.length !== SECTOR_BYTES || last.toString('latin1', 0, 8) !== 'conectix') return undefined
  if (last.readUInt32BE(60) !== 2 || last.readBigUInt64BE(48) !== BigInt(fileBytes - SECTOR_BYTES))
    return undefined
  let sum = 0
  for (const [at, byte] of last.entries()) if (at < 64 || at >= 68) sum += byte
  return last.readUInt32BE(64) === ~sum >>> 0 ? fileBytes - SECTOR_BYTES : undefined
}

/** Returns the size of a disk with this much content, rounded up to whole sectors. */
export const diskBytesFor = (contentBytes: number): number =>
  Math.ceil(contentBytes / SECTOR_BYTES) * SECTOR_BYTES

/**
 * Replaces FILE in a refusal's suggested commands with the file's path, quoted for a shell. For a stream or a URL the
 * placeholder stays, because the commands need a local copy.
 */
export function withFile(why: string, path: string): string {
  if (!path.startsWith('/')) return why
  return why.replaceAll(/\bFILE\b/g, () => shellLine(path))
}
