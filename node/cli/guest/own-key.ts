/** The SSH key that `vm create` gives to a VM from the catalog if the operator names none, and that `vm ssh` offers. */
import { execFile } from 'node:child_process'
import { existsSync } from 'node:fs'
import { mkdir, mkdtempDisposable, readFile, rename } from 'node:fs/promises'
import { basename, dirname, join } from 'node:path'
import { promisify } from 'node:util'
import { defaultConfigFile } from '../../base/config/config-keys.ts'
import type { Session } from '../session.ts'

const KEYGEN_MS = 30_000

export const ownKeyFile = ({ io }: Session): string =>
  join(dirname(defaultConfigFile(io.env, false)), 'ssh', 'id_ed25519')

/** Returns the public key, which is made at its first use. The list is empty if no key can be made. */
export async function ownKeys(session: Session): Promise<string[]> {
  const file = ownKeyFile(session)
  try {
    if (!existsSync(file)) await makeKey(file)
    return [(await readFile(`${file}.pub`, 'utf8')).trim()]
  } catch (error) {
    session.warn([`the VM gets no SSH key, because ssh-keygen made no ${file}: ${(error as Error).message}`])
    return []
  }
}

/** Both files of the key appear in one step, so commands that run at the same time use the same key. */
async function makeKey(file: string): Promise<void> {
  const folder = dirname(file)
  await mkdir(dirname(folder), { recursive: true, mode: 0o700 })
  await using draft = await mkdtempDisposable(`${folder}-`)
  const args = ['-q', '-t', 'ed25519', '-N', '', '-C', 'godwit', '-f', join(draft.path, basename(file))]
  await promisify(execFile)('ssh-keygen', args, { timeout: KEYGEN_MS })
  await rename(draft.path, folder).catch((error: unknown) => {
    if (!existsSync(file)) throw error
  })
}
