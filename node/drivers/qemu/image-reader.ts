/**
 * Reads image files, block devices and NBD exports for import (port: storage/images/image-reader.ts). qemu-nbd opens a
 * file in the given format only, and never follows a backing file: an image from outside must not name other files of
 * this host. qemu-nbd also reports which extents hold data. Worker threads read the extents of raw files directly; all
 * other data comes through qemu-nbd. Nothing is written to the source.
 */
import { stat } from 'node:fs/promises'
import { resolve as absolute } from 'node:path'
import { failureOf, GodwitError } from '../../../protocols/errors.ts'
import { failed, ok, type Outcome } from '../../../protocols/outcome.ts'
import { CUT_SHORT } from '../../../storage/images/file-kinds.ts'
import type {
  Content,
  Extents,
  ImageFormat,
  ImageReader,
  ImageSource,
} from '../../../storage/images/image-reader.ts'
import { connectNbd, type NbdExport } from '../../../storage/nbd/client.ts'
import { STATE_ZERO } from '../../../storage/nbd/wire.ts'
import { ALLOCATION } from './disks/captures/zeros.ts'
import { openExport } from './nbd-export.ts'
import { runTool } from '../common/tools.ts'

/**
 * Returns an image reader that uses qemu-nbd.
 * @param scratch The folder for the sockets of qemu-nbd. The caller creates it, and clears it after a crash.
 */
export function qemuImageReader(scratch: string): ImageReader {
  return {
    scratch,
    async open(source) {
      try {
        const opened = await openSource(source, scratch)
        const { bytes } = opened
        if (source.kind === 'file' && CHECKED.has(source.format))
          await check(source).catch(async (error: unknown) => {
            await opened.close()
            throw error
          })
        const content: Content = (await isReadableAsItIs(source, bytes))
          ? { path: (source as LocalSource).path }
          : { read: (position, into) => opened.read(position, into) }
        return ok({ bytes, content, extents: extentsOf(opened), close: () => opened.close() })
      } catch (error) {
        return failed(failureOf(error)) satisfies Outcome<never>
      }
    },
  }
}

type LocalSource = Exclude<ImageSource, { kind: 'export' }>

/**
 * Returns whether the file or device holds the disk byte for byte, so that it can be read directly. A raw file of
 * unaligned size does not, because QEMU pads it.
 */
async function isReadableAsItIs(source: ImageSource, diskBytes: number): Promise<boolean> {
  if (source.kind === 'device') return true
  if (source.kind !== 'file' || source.format !== 'raw' || source.part !== undefined) return false
  return (await stat(source.path)).size === diskBytes
}

/** The formats whose tables `qemu-img check` reads. The check detects a truncated file by references beyond its end. */
const CHECKED: ReadonlySet<ImageFormat> = new Set(['qcow2', 'vmdk'])
/** The timeout for `qemu-img check`, which is enough to read the tables of a full 16 TiB image from a slow disk. */
const CHECK_MS = 600_000
/** The exit code with which `qemu-img check` reports corruption, as opposed to leaked space. */
const DAMAGED = 2
const BEHIND_END = /exceeding the end of the file|points after EOF/

/**
 * Checks that an image file is neither truncated nor corrupt.
 * @throws GodwitError IMAGE_INVALID
 */
async function check(source: ImageSource & { kind: 'file' }): Promise<void> {
  const refused = (why: string): GodwitError =>
    new GodwitError({ code: 'IMAGE_INVALID', path: source.path, why })
  const { code, stdout, stderr } = await runTool('qemu-img', ['check', nodeOf(source)], CHECK_MS).catch(
    (error: unknown) => {
      // Too much output means a truncated image, because qemu-img prints a line for each missing part.
      if (failureOf(error).code === 'DATA_CORRUPT') throw refused(CUT_SHORT)
      throw error
    },
  )
  if (BEHIND_END.test(stdout + stderr)) throw refused(CUT_SHORT)
  if (code === DAMAGED)
    throw refused('its tables are damaged; this repairs what can be repaired: qemu-img check -r all FILE')
}

function openSource(source: ImageSource, place: string): Promise<NbdExport> {
  const contexts = [ALLOCATION]
  if (source.kind === 'export') {
    const { socketPath, name, uri } = source
    return connectNbd({ at: uri, socketPath, name, contexts })
  }
  const { path } = source
  const refused = (why: string): GodwitError => new GodwitError({ code: 'IMAGE_INVALID', path, why })
  return openExport({
    args: [nodeOf(source)],
    at: path,
    contexts,
    place,
    inUse: () => refused('another process writes to it'),
    refused,
  })
}

/**
 * Describes the source as a QEMU node in JSON, so that QEMU guesses no format and reads no protocol into the path.
 * QEMU's qcow2 driver refuses a file that another process writes to. Its raw driver does not, so blkdebug is put
 * between: here it does nothing but claim exclusive write access.
 */
function nodeOf(source: LocalSource): string {
  const whole = { driver: source.kind === 'device' ? 'host_device' : 'file', filename: absolute(source.path) }
  const part = source.kind === 'file' ? source.part : undefined
  const file =
    part === undefined ? whole : { driver: 'raw', offset: part.start, size: part.length, file: whole }
  const { driver, ...terms } = DRIVERS[source.kind === 'device' ? 'raw' : source.format]
  const exclusive = { driver: 'blkdebug', image: file, 'unshare-child-perms': ['write', 'resize'] }
  return `json:${JSON.stringify({ driver, file: driver === 'raw' ? exclusive : file, ...terms })}`
}

/** The QEMU block driver for each image format. Formats that can have a backing file are told not to open it. */
const DRIVERS: Readonly<Record<ImageFormat, { readonly driver: string; readonly backing?: null }>> = {
  raw: { driver: 'raw' },
  qcow2: { driver: 'qcow2', backing: null },
  qcow: { driver: 'qcow', backing: null },
  vmdk: { driver: 'vmdk', backing: null },
  vdi: { driver: 'vdi' },
  vhd: { driver: 'vpc' },
  vhdx: { driver: 'vhdx' },
}

/** The extents that hold data: the whole disk when the server cannot report allocation. */
const extentsOf =
  (opened: NbdExport): Extents =>
  async (each) => {
    if (!opened.has(ALLOCATION)) return each({ start: 0, length: opened.bytes })
    await opened.runs(ALLOCATION, ({ start, length, flags }) => {
      if ((flags & STATE_ZERO) === 0) each({ start, length })
    })
  }
