/** The logs with which a peer starts after `init` or `join`. */
import type { Dice } from '../../../protocols/clock.ts'
import { recoverOwner } from '../../../storage/raft-log.ts'
import { quarantineOps } from '../../../storage/raft-salvage.ts'
import { type Identity, notLeftOp, spareNoticeOp } from '../../../storage/records.ts'
import type { Op, Store } from '../../../storage/store.ts'
import { foundAlone, groupsFounded, MESH_GROUP, siteGroupOf } from '../../state/genesis.ts'

type InitialLogOptions = { readonly dice: Dice; readonly foundsSite: boolean; readonly wallMs: number }

/**
 * Returns the store operations that create a peer's logs. `known` is the folder's previous identity. A peer that joins
 * again as its site's only peer keeps the log of that site's group.
 */
export function initialLogs(
  store: Pick<Store, 'recovered'>,
  known: Identity | undefined,
  identity: Identity,
  { dice, foundsSite, wallMs }: InitialLogOptions,
): Op[] {
  const found = (founds: boolean): Op[] => foundAlone(groupsFounded(identity, founds), identity.peer, dice)
  if (known === undefined) return found(foundsSite)
  const site = siteGroupOf(known)
  const keepsSite = foundsSite && known.site === identity.site && recoverOwner(store, site) !== undefined
  const quarantine = (group: string): Op[] =>
    quarantineOps(store, group, { atMs: wallMs, why: 'this peer joined again', member: '' })
  return [
    ...quarantine(MESH_GROUP),
    ...(keepsSite ? [] : quarantine(site)),
    ...found(foundsSite && !keepsSite),
    notLeftOp,
    spareNoticeOp(undefined),
  ]
}
