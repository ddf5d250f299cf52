/** Finds the secrets in a peer's configuration, and keeps a file that holds one from the other users of the host. */
import { chmodSync, statSync } from 'node:fs'
import { failureOf } from '../../protocols/errors.ts'
import type { Log } from '../base/log.ts'
import { isSecret } from '../base/secrets.ts'
import { pick, type Read } from '../base/config/config.ts'
import { CONFIG_KEYS, type Key } from '../base/config/config-keys.ts'

const OTHERS_READ = 0o004
const OWNER = 0o700

/** The keys whose URL is often no more than an address. */
const ADDRESSES: ReadonlySet<Key> = new Set(['alerts.webhook', 'alerts.ntfy', 'alerts.mailServer'])
/** Matches a URL with a login, a query, or a part of its path that is long enough to be a token. */
const URL_WITH_SECRET = /[@?]|\/\/[^/]*\/.*[^/]{16}/

/** Returns the keys of a nested configuration whose values could be secrets. `config show` redacts the same keys. */
const redactedKeys = (config: object): Key[] =>
  CONFIG_KEYS.map(({ key }) => key).filter((key) => isSecret(key, pick(config, key)))

/** Returns the keys of a nested configuration that evidently hold a secret. */
export const secretKeysIn = (config: object): Key[] =>
  redactedKeys(config).filter((key) => !ADDRESSES.has(key) || URL_WITH_SECRET.test(String(pick(config, key))))

/** Makes a configuration file private if every user of the host can read it, and it may hold a secret. */
export function hideSecretFiles({ config, origins }: Pick<Read, 'config' | 'origins'>, log: Log): void {
  const files = redactedKeys(config).flatMap((key) => /^file (.*)/s.exec(origins[key])?.[1] ?? [])
  for (const file of new Set(files)) {
    try {
      const stats = statSync(file)
      if (!stats.isFile() || (stats.mode & OTHERS_READ) === 0) continue
      chmodSync(file, stats.mode & OWNER)
      log.info({ file }, 'the configuration holds a secret, so only its owner can read it from now on')
    } catch (error) {
      log.warn({ file, code: failureOf(error).code }, 'other users can read the secrets in the configuration')
    }
  }
}
