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
/** Notepad adds .txt, and FAT may give a name capitals. */
const NAMES = { token: /^token(\.txt)?$/i, config: /^config\.ya?ml(\.txt)?$/i }

const hasVolume = (): boolean => process.getuid?.() === 0 && existsSync(VOLUME)

/** The folder stays after a join. Looking for the token spares each later start from opening the data folder twice. */
export const mayHaveJoinFiles = async (folder: string): Promise<boolean> =>
  hasVolume() ||
  readdir(folder).then(
    (names) => names.some((name) => NAMES.token.test(name)),
    () => existsSync(folder),
  )

/** The volume comes first: it can be changed without a keyboard. Undefined if neither has a token. */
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
    const [path, found] = [join(shownAs, name), await stat(join(folder, name))]
    if (!found.isFile() || found.size > BYTES_MAX) usage(`${path} is not a file of up to ${BYTES_MAX} bytes`)
    return { path, bytes: await readFile(join(folder, name)) }
  }
  const token = await read(NAMES.token)
  return token && { token, config: await read(NAMES.config) }
}
