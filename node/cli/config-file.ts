/**
 * Keeps the options of `init` and `join` in the configuration file that every later command reads, and with them the systemd
 * unit. An existing file is never changed: the operator adds the options that it lacks.
 */
import { existsSync } from 'node:fs'
import { dirname } from 'node:path'
import { stringify } from 'yaml'
import { writeWhole } from '../../storage/files/system/durable.ts'
import type { Read, Typed } from '../base/config/config.ts'
import { CONFIG_KEYS, defaultConfigFile, type Flags, type Key, nested } from '../base/config/config-keys.ts'
import type { Io } from './invocation.ts'
import { makeFolder } from '../../storage/files/system/folders.ts'

/** `up` reads the name from the data folder. */
const KEPT_ELSEWHERE: ReadonlySet<Key> = new Set(['name'])

/** `written`: the new file; `lacks`: what an existing file would need, as YAML; neither if there is nothing to keep. */
export type Kept = { readonly written?: string; readonly lacks?: string; readonly file?: string }

/** @param usual The file to write; tests pass another one than that of the host. */
export async function keepOptions(
  { file, typed }: Pick<Read, 'file' | 'typed'>,
  flags: Flags,
  env: Io['env'],
  usual: string = defaultConfigFile(env, process.getuid?.() === 0),
): Promise<Kept> {
  const text = yamlOf(typed)
  if (file !== undefined) return text === '' ? {} : { lacks: text, file }
  // Another data folder is for a second peer, or for a trial: the file would move every later command there.
  const isElsewhere = flags['data-dir'] !== undefined || (env['GODWIT_DATA_DIR'] ?? '') !== ''
  if (isElsewhere || existsSync(usual)) return {}
  makeFolder(dirname(usual))
  await writeWhole(usual, (to) => to.writeFile(`${HEAD}${text}`), 0o644)
  return { written: usual }
}

const HEAD = `# Options of this peer, as godwit init or godwit join got them. After a change: systemctl restart godwit
# godwit config show --origin prints every key, its value and where that comes from.
`

/** The keys in the order of the manual; empty for none. */
function yamlOf(typed: Typed): string {
  const keys = CONFIG_KEYS.filter(({ key }) => typed.has(key) && !KEPT_ELSEWHERE.has(key))
  return keys.length === 0 ? '' : stringify(nested(keys.map(({ key }) => [key, typed.get(key)] as const)))
}
