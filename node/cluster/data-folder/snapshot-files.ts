/**
 * Writes the file of `raft snapshot save`, behind an interface. The file is complete or absent, and readable by its
 * owner only.
 */
import { type Done, failed, ok } from '../../../protocols/outcome.ts'
import { fileFailure, writeWhole } from '../../../storage/files/system/durable.ts'
import { sendFile } from '../../../storage/files/import/pipe-source.ts'

export type SnapshotFiles = { save(path: string, bytes: Uint8Array, done: Done<void>): void }

/** Only the owner may read a snapshot, because its VM specs may contain secrets. */
const MODE = 0o600

export const snapshotFiles = (): SnapshotFiles => ({
  save(path, bytes, done) {
    const saved = async (): Promise<void> => {
      if (!(await sendFile(path, bytes))) await writeWhole(path, (file) => file.writeFile(bytes), MODE)
    }
    saved().then(
      () => done(ok(undefined)),
      (error: unknown) => done(failed(fileFailure(error, path))),
    )
  },
})
