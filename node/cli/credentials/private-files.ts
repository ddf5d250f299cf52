/** The files with secrets that a command writes on its own machine. Only their owner can read them. */
import { readFileSync, rmSync, statSync } from 'node:fs'
import { hostname } from 'node:os'
import { dirname } from 'node:path'
import { exists, writeWhole } from '../../../storage/files/system/durable.ts'
import { makeFolder } from '../../../storage/files/system/folders.ts'
import type { Io, PrivateFiles } from '../invocation.ts'

const REAL_FILES: PrivateFiles = {
  machine: hostname(),
  async write(path, text) {
    makeFolder(dirname(path))
    await writeWhole(path, (file) => file.writeFile(text), 0o600)
  },
  read: async (path) => ((await exists(path)) ? readFileSync(path, 'utf8') : undefined),
  remove: (path) => rmSync(path),
  isSame(...paths) {
    const [one, other] = paths.map((path) => statSync(path, { throwIfNoEntry: false }))
    return one !== undefined && one.dev === other?.dev && one.ino === other.ino
  },
}

export const privateFilesOf = (io: Io): PrivateFiles => io.privateFiles ?? REAL_FILES
