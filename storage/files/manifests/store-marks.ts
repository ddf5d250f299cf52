/**
 * Tells a folder of manifests that is missing from one that is empty. It may be on another disk than the chunks, and without its manifests
 * every chunk looks like garbage.
 *
 * Invariant: the folder of the chunks gets its mark after that of the manifests.
 */
import { join } from 'node:path'
import type { Failure } from '../../../protocols/errors.ts'
import { exists, writeWhole } from '../system/durable.ts'

const MARK = 'paired'

/** Marks both folders. @returns Why no chunk may be collected, if the manifests are not those that the chunks were stored with. */
export async function pairFolders(chunks: string, manifests: string): Promise<Failure | undefined> {
  const [ofChunks, ofManifests] = [join(chunks, MARK), join(manifests, MARK)]
  if (await exists(ofChunks)) {
    const why = `its earlier files are missing, so no chunk is deleted. Mount its disk, or delete ${ofChunks} if they are lost; then restart the peer`
    return (await exists(ofManifests)) ? undefined : { code: 'DATA_CORRUPT', what: manifests, why }
  }
  try {
    for (const path of [ofManifests, ofChunks]) await writeWhole(path, () => Promise.resolve())
  } catch {
    // A peer must start on a full disk. Its next start writes the marks.
  }
  return undefined
}
