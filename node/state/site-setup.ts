/** What a site's log records for the backups of its set-up. The commands are in site-commands/setup.ts. */
import { siteId } from '../../protocols/ids.ts'
import { ESCROW_SITES_MAX } from '../../protocols/limits.ts'
import { list, matching, oneOf, optional, record, text } from '../../protocols/shape.ts'

export const OWNER_KEY = /^[\w-]{43}$/
export const KEY_FILE_LENGTH_MAX = 512

/** The public half of the owner's key. `file` says where the private half lies, as MACHINE:PATH, until a copy is confirmed. */
export const owner = record({
  key: matching(OWNER_KEY, 'an X25519 key'),
  file: optional(text(KEY_FILE_LENGTH_MAX)),
})

/**
 * The other sites that may have a site's secrets. The site seals by its own log, which no other site can change. The
 * mesh's log has a copy, by which those sites hand the secrets to a new host.
 */
export const escrow = list(siteId, ESCROW_SITES_MAX)

/**
 * The state of a site after `site restore` has begun. Its schedules prune nothing until the owner confirms the restore.
 * While the restore is unfinished, the site also writes no set-up, because half a set-up would become the newest.
 *
 *   none ──site restore──▶ unfinished ──no step fails──▶ unconfirmed ──site confirm──▶ none
 */
export const restoreState = oneOf('unfinished', 'unconfirmed')
