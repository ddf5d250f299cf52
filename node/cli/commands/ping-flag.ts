/** `--ping`, which has the writer of scheduled backups call a URL after each complete run. */
import type { Params } from '../../rpc/operations.ts'
import type { OptionRow } from '../command.ts'
import { usage } from '../failures.ts'
import type { Session } from '../session.ts'

export const PING: OptionRow = {
  flags: '--ping <url>',
  summary:
    'call this URL after each complete run of the scheduled backups, or off; only hosts that can write them store it',
}

/** Refuses a URL that cannot be called, before anything is changed. The error does not quote it, because it is a secret. */
export function checkPing(session: Session): void {
  const url = session.text('ping') ?? 'off'
  if (url !== 'off' && !(/^https?:\/\//.test(url) && URL.canParse(url)))
    usage('--ping: write a URL that begins with https:// or http://, or off')
}

export async function setPing(session: Session, rule: Omit<Params<'backup.ping'>, 'url'>): Promise<void> {
  const url = session.text('ping')
  if (url === undefined) return
  const { server } = await session.get('backup.ping', { ...rule, url: url === 'off' ? null : url })
  session.note(
    `${session.peer} calls ${server || 'no URL'} after each complete run of the backups to ${rule.path}`,
  )
}
