/**
 * A *wish* is a start or stop that was requested of this host while its site had no majority. It is stored in the
 * grant, and overrides the log's desired state until the log has this command or a later command. The functions are
 * pure.
 *
 * The later command wins (`vm-want` with `isWish`). A new epoch ends a wish, and so does the VM's deletion.
 */
import { compareEpochs } from '../../protocols/epoch.ts'
import type { Grant } from '../../storage/records.ts'
import type { SiteVm } from '../state/site.ts'

export type Wish = NonNullable<Grant['wish']>

export const withWish = (grant: Grant, wish: Wish): Grant => ({ ...grant, wanted: wish.wanted, wish })

/**
 * Returns the timestamp of a new wish, which is a start or stop requested while the site has no majority. It is later
 * than every command that this host knows of, even if the host's clock is behind.
 */
export const wishTime = (wallMs: number, { wish }: Grant, { askedMs = 0 }: SiteVm): number =>
  Math.max(Math.round(wallMs), askedMs + 1, (wish?.atMs ?? 0) + 1)

/**
 * Returns the wish (a start or stop requested while the site had no majority) that is stored in this host's permission
 * to run the VM, if the site's log has not decided on it yet.
 */
export function openWish(grant: Grant | undefined, record: SiteVm): Wish | undefined {
  const wish = grant?.wish
  if (grant === undefined || wish === undefined || record.deleting) return undefined
  const isDecided = (record.askedMs ?? 0) >= wish.atMs
  return isDecided || compareEpochs(record.epoch, grant.epoch) > 0 ? undefined : wish
}
