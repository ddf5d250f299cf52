/** The configuration keys as flags of `init`, `join`, `up` and `config show`. */
import { CONFIG_KEYS, type ConfigKey } from '../base/config/config-keys.ts'
import type { OptionRow } from './command.ts'

/** Keys that are already flags of every command. */
const GLOBAL = new Set(['data-dir', 'socket'])

const VALUES: Readonly<Record<ConfigKey['kind'], string>> = {
  text: ' <text>',
  path: ' <path>',
  list: ' <word>',
  number: ' <number>',
  boolean: '',
  labels: ' <key=value>',
  limits: ' <rate>',
}
/** The placeholders in the help for list flags whose values are not the words of a command. */
const LISTED: Readonly<Record<string, string>> = {
  listen: ' <multiaddr>',
  announce: ' <multiaddr>',
  'join-listen': ' <multiaddr>',
  'bulk-listen': ' <multiaddr>',
  'operator-listen': ' <multiaddr>',
  'upgrade-signers': ' <key>',
  bridge: ' <name>',
  signers: ' <key>',
  'store-key-file': ' <file>',
  'alerts-mail-to': ' <address>',
  'traces-headers': ' <name=value>',
  'http-host': ' <name>',
}

export const CONFIG_OPTIONS: readonly OptionRow[] = CONFIG_KEYS.flatMap((row): OptionRow[] => {
  const { env, flag, kind, otherwise, summary } = row
  if (GLOBAL.has(flag)) return []
  const text = `${summary} (${env})`
  const repeat = kind === 'list' || kind === 'labels'
  const option = {
    flags: `--${flag}${LISTED[flag] ?? VALUES[kind]}`,
    summary: text,
    ...(repeat && { repeat }),
    ...((kind === 'path' || LISTED[flag] === ' <file>') && { file: 'host' as const }),
  }
  if (kind !== 'boolean') return [{ ...option, summary: `${text}; default: ${otherwise}` }]
  return [option, { flags: `--no-${flag}`, summary: `do not ${summary}` }]
})
