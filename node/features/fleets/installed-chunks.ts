/** Lets the download of a Godwit release reuse the files of the installed release. */
import type { ImageId } from '../../../protocols/ids.ts'
import { attempt, type Routine, waitFor } from '../../base/routine.ts'
import type { Context } from './context.ts'

export function* withInstalledChunks(
  { ports: { upgrades }, retention }: Context,
  download: Routine<unknown>,
): Routine {
  // If the import of the installed release's files fails, the whole new release is downloaded.
  const imported = upgrades && (yield* attempt(waitFor<ImageId>((done) => upgrades.importInstalled(done))))
  const images = imported?.ok ? [imported.value] : []
  const use = retention.use(...images)
  try {
    yield* download
  } finally {
    use.release()
    retention.discard(images)
  }
}
