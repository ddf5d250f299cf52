/**
 * A *wish*: a start or stop that was asked of this host while its site had no majority. It is part of the grant, where it takes the place
 * of the log's wanted state until the log has it, or has a later one. Pure.
 *
 * The rule: the later command counts (`vm-want` with `isWish`). A new epoch ends a wish, and so does a deletion.
 */
import { compareEpochs } from '../../protocols/epoch.ts'
import type { Grant } from '../../storage/records.ts'
import type { SiteVm } from '../state/site.ts'

export type Wish = NonNullable<Grant['wish']>

export const withWish = (grant: Grant, wish: Wish): Grant => ({ ...grant, wanted: wish.wanted, wish })

/** The time of a new wish: after every command that this host knows of, whatever its clock says. */
export const wishTime = (wallMs: number, { wish }: Grant, { askedMs = 0 }: SiteVm): number =>
  Math.max(Math.round(wallMs), askedMs + 1, (wish?.atMs ?? 0) + 1)

/** The wish that the log has yet to decide. */
export function openWish(grant: Grant | undefined, record: SiteVm): Wish | undefined {
  const wish = grant?.wish
  if (grant === undefined || wish === undefined || record.deleting) return undefined
  const isDecided = (record.askedMs ?? 0) >= wish.atMs
  return isDecided || compareEpochs(record.epoch, grant.epoch) > 0 ? undefined : wish
}
