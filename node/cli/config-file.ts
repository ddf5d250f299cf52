/**
 * Saves the options of `init` and `join` in the configuration file, which later commands and the systemd unit read. An
 * existing file is never changed: the operator adds the missing options.
 */
import { existsSync } from 'node:fs'
import { dirname } from 'node:path'
import { stringify } from 'yaml'
import { writeWhole } from '../../storage/files/system/durable.ts'
import type { Read, Typed } from '../base/config/config.ts'
import { CONFIG_KEYS, defaultConfigFile, type Flags, type Key, nested } from '../base/config/config-keys.ts'
import type { Io } from './invocation.ts'
import { makeFolder } from '../../storage/files/system/folders.ts'

/** Keys that are not written to the configuration file. `up` reads the peer's name from the data folder. */
const KEPT_ELSEWHERE: ReadonlySet<Key> = new Set(['name'])

/**
 * The result of saving the options. `written` is the path of a new file. `lacks` is the YAML that the existing `file`
 * needs. Neither is set if there is nothing to save.
 */
export type Kept = { readonly written?: string; readonly lacks?: string; readonly file?: string }

/**
 * Writes the typed options to a new configuration file, or returns the options that an existing file lacks.
 * @param usual The file to write. Tests pass a path other than the host's.
 */
export async function keepOptions(
  { file, typed }: Pick<Read, 'file' | 'typed'>,
  flags: Flags,
  env: Io['env'],
  usual: string = defaultConfigFile(env, process.getuid?.() === 0),
): Promise<Kept> {
  const text = yamlOf(typed)
  if (file !== undefined) return text === '' ? {} : { lacks: text, file }
  // A custom data folder is for a second peer or an experiment. No configuration file is written, because it would
  // direct every later command to that folder.
  const isElsewhere = flags['data-dir'] !== undefined || (env['GODWIT_DATA_DIR'] ?? '') !== ''
  if (isElsewhere || existsSync(usual)) return {}
  makeFolder(dirname(usual))
  // The file is private even without a secret, because its owner may add the password of a mail server later.
  await writeWhole(usual, (to) => to.writeFile(`${HEAD}${text}`), 0o600)
  return { written: usual }
}

const HEAD = `# Options of this peer, as godwit init or godwit join got them. After a change: systemctl restart godwit
# godwit config show --origin prints every key, its value and where that comes from.
`

/** Returns the typed options as YAML, in the order of the manual, or an empty string if there are none. */
function yamlOf(typed: Typed): string {
  const keys = CONFIG_KEYS.filter(({ key }) => typed.has(key) && !KEPT_ELSEWHERE.has(key))
  return keys.length === 0 ? '' : stringify(nested(keys.map(({ key }) => [key, typed.get(key)] as const)))
}
