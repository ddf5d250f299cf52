/**
 * Writes a stream to a temporary file, for images whose format needs random access. The folder is cleared when a peer
 * starts, so nothing is left after a crash.
 */
import { open, statfs, unlink } from 'node:fs/promises'
import { join } from 'node:path'
import { GodwitError } from '../../../protocols/errors.ts'
import { DISK_RESERVE_SHARE } from '../../../protocols/limits.ts'
import type { ByteStream } from './byte-stream.ts'
import { PARTIAL } from '../system/durable.ts'
import { writeWithHoles } from '../system/holes.ts'

/** Free space is checked after this many parts. */
const CHECK_PARTS = 64

let serial = 0

export type ScratchCopy = { readonly path: string; readonly close: () => Promise<void> }

/**
 * Copies a stream to a temporary file.
 * @throws GodwitError DISK_FULL while the disk still has its reserve, because other programs and guests write to it
 * too.
 */
export async function copyToScratch(
  folder: string,
  stream: ByteStream,
  signal: AbortSignal | undefined,
): Promise<ScratchCopy> {
  const path = join(folder, `image-${process.pid}-${++serial}${PARTIAL}`)
  const file = await open(path, 'wx+', 0o600)
  const close = async (): Promise<void> => {
    await file.close()
    await unlink(path).catch(() => {})
  }
  try {
    await writeWithHoles(file, stream, async (part) => {
      signal?.throwIfAborted()
      if (part % CHECK_PARTS === 0) await checkSpace(folder)
    })
    return { path, close }
  } catch (error) {
    await close()
    throw error
  }
}

async function checkSpace(folder: string): Promise<void> {
  const { bavail, blocks } = await statfs(folder)
  if (bavail < blocks * DISK_RESERVE_SHARE) throw new GodwitError({ code: 'DISK_FULL', path: folder })
}
