/** `image import` of Godwit's Debian package. The command unpacks it, because the peer would do that as root. */
import { mkdtemp, rm } from 'node:fs/promises'
import { tmpdir } from 'node:os'
import { join } from 'node:path'
import { checksumOf } from '../../../../storage/files/import/checksum.ts'
import { packRelease } from '../../../drivers/common/release-archive.ts'
import { usage } from '../../failures.ts'
import { readByPeer } from '../../named-files.ts'
import type { Session } from '../../session.ts'
import { start } from '../job.ts'

export async function importRelease(
  session: Session,
  deb: string,
  params: { checksum: string },
): Promise<number> {
  if (session.has('detach')) usage('--detach: this command unpacks a Debian package itself, and has to wait')
  if (params.checksum !== '') await checksumOf(deb, params.checksum, deb, undefined)
  const scratch = await mkdtemp(join(tmpdir(), 'godwit-release-'))
  try {
    return await readByPeer(session, await packRelease(deb, scratch), (path, needs) =>
      start(session, 'image.import', { ...params, path, format: 'raw', checksum: '' }, needs),
    )
  } finally {
    await rm(scratch, { recursive: true, force: true })
  }
}
