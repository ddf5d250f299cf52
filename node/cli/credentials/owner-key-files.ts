/** Makes and reads the files of owners' keys on the machine where the command is typed. */
import { randomBytes } from 'node:crypto'
import { join } from 'node:path'
import type { Answer } from '../../rpc/operations.ts'
import { fingerprintOf, ownerKeyIn, printOwnerKey, publicHalfOf } from '../../vm/user-data/owner-key.ts'
import { usage } from '../failures.ts'
import { readFileOrStdin, textOf } from '../input/text-input.ts'
import type { Io } from '../invocation.ts'
import { folderOf } from '../logins.ts'
import type { Session } from '../session.ts'
import { privateFilesOf } from './private-files.ts'

/** Returns the path at which a new key stays until its owner has confirmed a copy. */
const pathOfKey = (io: Io, key: string): string => join(folderOf(io.env), `owner-${fingerprintOf(key)}.key`)

/**
 * Makes a key pair, stores its private half on this machine, and names the public half at this peer's site.
 * @param isFirst Whether a key that another command has named meanwhile stays.
 */
export async function createOwnerKey(session: Session, isFirst: boolean): Promise<Answer<'owner-key.set'>> {
  const { io } = session
  const files = privateFilesOf(io)
  const secret = io.newKey?.() ?? randomBytes(32)
  const key = publicHalfOf(secret)
  const path = pathOfKey(io, key)
  const order = { key, file: `${files.machine}:${path}`, isFirst }
  // The change is rehearsed, so that a refusal leaves no file behind.
  await session.get('owner-key.set', { ...order, dryRun: true })
  await files.write(
    path,
    `# This key opens the backups of Godwit. Keep it away from them and from your hosts.\n${printOwnerKey(secret)}\n`,
  )
  const named = await session.get('owner-key.set', order)
  if (named.key !== key) files.remove(path)
  return named
}

/** Reads the private key from a file, or with `-` from standard input. */
export async function readOwnerKey(io: Io, file: string): Promise<Buffer> {
  const text = textOf(await readFileOrStdin(io, file), file)
  if (text.includes('godwit-key-'))
    usage(`${file} has the key of a repository; the owner's key begins with godwit-owner-key-`)
  return ownerKeyIn(text) ?? usage(`${file} has no owner's key, or a digit of the key is wrong`)
}
