/**
 * Copies a tar archive into the workspace, and checks each entry as it passes. External programs are given only these
 * checked copies.
 */
import { createHash } from 'node:crypto'
import { open } from 'node:fs/promises'
import { CONTAINER_BYTES_MAX } from '../../../protocols/limits.ts'
import { type EntryCheck, isUnusualDevice, TOO_LARGE } from '../../images/container-archives.ts'
import { CUT_SHORT } from '../../images/file-kinds.ts'
import { refusal } from '../../images/oci.ts'
import { BLOCK_BYTES, toNullDevice } from '../../images/tar-header.ts'
import { ByteStream, type Parts } from '../import/byte-stream.ts'
import { entriesOf } from '../import/tar.ts'
import type { Workspace } from './workspace.ts'
import { writeAt } from '../system/full-writes.ts'

export type Copy = { readonly digest: string; readonly size: number }

/**
 * Copies and checks a tar archive. A device node in the archive becomes /dev/null in the copy, so that no node for a
 * disk or the memory of this host ever appears in the workspace.
 *
 * @param needsEnd Whether the end-of-archive blocks are required. Without a digest, only they show that an archive is
 * complete.
 */
export async function copyTar(
  work: Workspace,
  parts: Parts,
  name: string,
  check: EntryCheck,
  needsEnd: boolean,
): Promise<Copy> {
  const devices: number[] = []
  const copied = await copy(work, parts, name, async (stream) => {
    const entries = entriesOf(stream, '')
    let next = await entries.next()
    for (; next.done !== true; next = await entries.next()) {
      const why = check.fault(next.value)
      if (why !== undefined) throw refusal(why)
      if (isUnusualDevice(next.value)) devices.push(next.value.start - BLOCK_BYTES)
    }
    if (needsEnd && !next.value.hasEnd) throw refusal(CUT_SHORT)
    // The bytes after the end are checked too, because a header that was overwritten with zeros looks like the end of
    // the archive.
    let bytes = 0
    for await (const part of stream.take()) {
      bytes += part.length
      if (bytes > FILLING_BYTES_MAX || (needsEnd && part.some((byte) => byte !== 0)))
        throw refusal('its tar archive is damaged: it goes on after its end')
    }
  })
  await using file = await open(work.path(name), 'r+')
  for (const position of devices) {
    const { buffer } = await file.read(Buffer.alloc(BLOCK_BYTES), { position })
    toNullDevice(buffer)
    await writeAt(file, buffer, position)
  }
  return copied
}

/** The most padding that is accepted after the end of an archive. Tar programs pad to a whole record, usually of 10 KiB. */
const FILLING_BYTES_MAX = 16 * 1024 ** 2

/**
 * Copies a stream to a file in the workspace, and returns its digest and size.
 * @param read A function that inspects the stream, and must consume all of it.
 */
export async function copy(
  work: Workspace,
  parts: Parts,
  name: string,
  read = (stream: ByteStream): Promise<void> => stream.skip(Infinity),
): Promise<Copy> {
  await using file = await open(work.path(name), 'w')
  const hash = createHash('sha256')
  let size = 0
  async function* written(): Parts {
    for await (const part of parts) {
      work.signal.throwIfAborted()
      size += part.length
      if (size > CONTAINER_BYTES_MAX) throw refusal(TOO_LARGE)
      hash.update(part)
      await file.appendFile(part)
      yield part
    }
  }
  await read(new ByteStream(written()))
  return { digest: `sha256:${hash.digest('hex')}`, size }
}
