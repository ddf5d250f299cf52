/** Chooses the command that starts the peer of this host, for messages that advise a start. */
import { existsSync } from 'node:fs'
import { defaultDataDir } from '../base/config/config-keys.ts'
import type { Session } from './session.ts'

const BY_HAND = 'godwit up'

/** Returns `systemctl start godwit` if the session is about the peer of the systemd unit, and otherwise `godwit up`. */
export async function startCommand({ flags, io }: Session): Promise<string> {
  const isNamed =
    ['config', 'data-dir', 'socket'].some((flag) => flags[flag] !== undefined) ||
    ['GODWIT_CONFIG', 'GODWIT_DATA_DIR', 'GODWIT_SOCKET', 'GODWIT_PEER'].some((name) => io.env[name])
  if (isNamed || io.connect !== undefined) return BY_HAND
  // A user who has a data folder runs a peer beside that of the unit.
  if (process.getuid?.() !== 0 && existsSync(defaultDataDir(io.env, false))) return BY_HAND
  const { isUnitInstalled } = await import('../base/systemd.ts')
  return (await isUnitInstalled()) ? 'systemctl start godwit' : BY_HAND
}

/** Adapts the advice of an error to this host. The table of errors cannot know how a host runs its peer. */
export async function withStartCommand(next: string, session: Session | undefined): Promise<string> {
  if (session === undefined || !next.endsWith(BY_HAND)) return next
  return next.slice(0, -BY_HAND.length) + (await startCommand(session))
}
