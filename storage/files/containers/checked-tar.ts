/** Copies a tar archive into the workspace, and checks each entry as it passes. Programs only get such copies. */
import { createHash } from 'node:crypto'
import { open } from 'node:fs/promises'
import { CONTAINER_BYTES_MAX } from '../../../protocols/limits.ts'
import { type EntryCheck, TOO_LARGE } from '../../images/container-archives.ts'
import { CUT_SHORT } from '../../images/file-kinds.ts'
import { refusal } from '../../images/oci.ts'
import { ByteStream, type Parts } from '../byte-stream.ts'
import { entriesOf } from '../tar.ts'
import type { Workspace } from './workspace.ts'

export type Copy = { readonly digest: string; readonly size: number }

/** @param needsEnd Without a digest, only the blocks at its end show that an archive is whole. */
export const copyTar = (
  work: Workspace,
  parts: Parts,
  name: string,
  check: EntryCheck,
  needsEnd: boolean,
): Promise<Copy> =>
  copy(work, parts, name, async (stream) => {
    const entries = entriesOf(stream, '')
    let next = await entries.next()
    for (; next.done !== true; next = await entries.next()) {
      const why = check.fault(next.value)
      if (why !== undefined) throw refusal(why)
    }
    if (needsEnd && !next.value.hasEnd) throw refusal(CUT_SHORT)
    // A header that was overwritten with zeros looks like the end.
    let bytes = 0
    for await (const part of stream.take()) {
      bytes += part.length
      if (bytes > FILLING_BYTES_MAX || (needsEnd && part.some((byte) => byte !== 0)))
        throw refusal('its tar archive is damaged: it goes on after its end')
    }
  })

/** Programs fill an archive up to a record, usually of 10 KiB. */
const FILLING_BYTES_MAX = 16 * 1024 ** 2

/** @param read Takes all of the stream. */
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
