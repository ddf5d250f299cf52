/** Finds the token and the configuration of a box without a keyboard: in its folder `joinDir`, or on a volume labelled GODWIT. */
import { existsSync } from 'node:fs'
import { mkdtemp, readdir, readFile, rmdir, stat } from 'node:fs/promises'
import { tmpdir } from 'node:os'
import { join } from 'node:path'
import { runProgram } from '../../base/program.ts'
import { usage } from '../failures.ts'
import { BYTES_MAX } from '../input/text-input.ts'

export type JoinFile = { readonly path: string; readonly bytes: Uint8Array }
export type JoinFiles = { readonly token: JoinFile; readonly config: JoinFile | undefined }

const VOLUME = '/dev/disk/by-label/GODWIT'
/** The accepted file names. Notepad adds .txt, and FAT may turn a name into capitals. */
const NAMES = { token: /^token(\.txt)?$/i, config: /^config\.ya?ml(\.txt)?$/i }

const hasVolume = (): boolean => process.getuid?.() === 0 && existsSync(VOLUME)

/**
 * Returns whether a join token may be present. The folder remains after a join, so this looks for the token itself,
 * which saves each later start from opening the data folder twice.
 */
export const mayHaveJoinFiles = async (folder: string): Promise<boolean> =>
  hasVolume() ||
  readdir(folder).then(
    (names) => names.some((name) => NAMES.token.test(name)),
    () => existsSync(folder),
  )

/**
 * Reads the join files, or returns undefined if there is no token. The volume takes precedence over the folder, because
 * it can be changed without a keyboard.
 */
export async function findJoinFiles(folder: string): Promise<JoinFiles | undefined> {
  return (
    (hasVolume() ? await onVolume() : undefined) ??
    (existsSync(folder) ? await inFolder(folder, folder) : undefined)
  )
}

async function onVolume(): Promise<JoinFiles | undefined> {
  const folder = await mkdtemp(join(tmpdir(), 'godwit-volume-'))
  const run = (...argv: string[]): Promise<string> =>
    runProgram(argv, { quotesErrors: true }).catch((error: Error) => usage(`${VOLUME}: ${error.message}`))
  try {
    await run('mount', '-o', 'ro,nodev,nosuid,noexec', VOLUME, folder)
    try {
      return await inFolder(folder, VOLUME)
    } finally {
      await run('umount', '--lazy', folder)
    }
  } finally {
    await rmdir(folder)
  }
}

async function inFolder(folder: string, shownAs: string): Promise<JoinFiles | undefined> {
  const names = (await readdir(folder)).toSorted()
  const read = async (pattern: RegExp): Promise<JoinFile | undefined> => {
    const name = names.find((each) => pattern.test(each))
    if (name === undefined) return undefined
    const path = join(shownAs, name)
    const found = await stat(join(folder, name))
    if (!found.isFile() || found.size > BYTES_MAX) usage(`${path} is not a file of up to ${BYTES_MAX} bytes`)
    return { path, bytes: await readFile(join(folder, name)) }
  }
  const token = await read(NAMES.token)
  return token && { token, config: await read(NAMES.config) }
}
