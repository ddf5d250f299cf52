/**
 * Uses marker files to distinguish a missing folder of manifests from an empty folder. The manifests may be on another
 * disk than the chunks, and without them every chunk looks like garbage.
 *
 * Invariant: the chunks' folder gets its marker after the manifests' folder.
 */
import { join } from 'node:path'
import type { Failure } from '../../../protocols/errors.ts'
import { exists, writeWhole } from '../system/durable.ts'

const MARK = 'paired'

/**
 * Writes a marker file into the folder of chunks and the folder of manifests. If only the chunks' folder has a marker,
 * the manifests are missing, and the result is the reason why no chunk may be garbage-collected.
 */
export async function pairFolders(chunks: string, manifests: string): Promise<Failure | undefined> {
  const ofChunks = join(chunks, MARK)
  const ofManifests = join(manifests, MARK)
  if (await exists(ofChunks)) {
    const why = `its earlier files are missing, so no chunk is deleted. Mount its disk, or delete ${ofChunks} if they are lost; then restart the peer`
    return (await exists(ofManifests)) ? undefined : { code: 'DATA_CORRUPT', what: manifests, why }
  }
  try {
    for (const path of [ofManifests, ofChunks]) await writeWhole(path, () => Promise.resolve())
  } catch {
    // The error is ignored, because a peer must start on a full disk. Its next start writes the marker files of the
    // manifest and chunk folders.
  }
  return undefined
}
