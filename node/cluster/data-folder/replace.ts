/**
 * `peer replace`: makes a data folder usable again after a binding mismatch (binding-check.ts), as a new incarnation of
 * its peer. This file is pure; offline.ts opens and writes the folder.
 *
 *   binding     a new one, with the next incarnation. Other copies of the old folder have a mismatch from now on
 *   logs        quarantined. This peer may have voted since the folder was saved, so it returns to each group as a new
 *               member, to which the other members send the log. No group starts again automatically, even if this peer had
 *               the only vote: others may have joined since. An operator decides that, by `raft recover`
 *   grants      unconfirmed, until the site's log or an operator confirms them (unconfirmed-grants.ts)
 *   promises    kept, because they can only forbid a start
 *   arrivals    deleted, so that what moves have left here stays: guests may have run on it since the folder was saved
 *   starts      forgotten, so that peers that have refused this machine as a clone accept it once the other is off
 *   damage      damaged records are quarantined, and missing ones accepted as lost (storage/seal.ts)
 */
import type { Dice } from '../../../protocols/clock.ts'
import { newUlid } from '../../../protocols/ids.ts'
import { isSoleVoter } from '../../../protocols/raft/configuration.ts'
import { key } from '../../../storage/keyspace.ts'
import { type Recoverable, recoverOwner } from '../../../storage/raft-log.ts'
import { quarantineOps } from '../../../storage/raft-salvage.ts'
import {
  type Binding,
  bindingIn,
  bindingOp,
  unconfirmedOp,
  type Facts,
  type Identity,
  replacedIn,
  replacedOp,
  grantsIn,
} from '../../../storage/records.ts'
import { resealOp } from '../../../storage/seal.ts'
import type { Op, Store } from '../../../storage/store.ts'
import { MESH_GROUP, siteGroupOf } from '../../state/genesis.ts'
import { checkStore, type FoundMark, isAsNewAsMark } from './binding-check.ts'
import { forgetStartsOp } from './lineage.ts'
import { survivingLog } from './recover.ts'
import { ifUndamaged } from '../raft/open-log.ts'

type GroupFate = {
  readonly group: string
  /**
   * What happens to the group. `filled` means that other members will send the log. `stopped` means that this peer was
   * the only voter, as far as the folder shows. `none` means that there is no log.
   */
  readonly fate: 'filled' | 'stopped' | 'none'
}

/** The result of `peer replace`. The command also prints it as JSON, so its field names must not change. */
export type Replacement = {
  readonly peer: string
  readonly incarnation: number
  /** Why the folder was refused; empty when it was not. */
  readonly why: string
  readonly groups: readonly GroupFate[]
  /** The names of the VMs whose grants become unconfirmed through `peer replace`. */
  readonly vms: readonly string[]
}

export type FolderEvidence = {
  readonly outside: FoundMark
  readonly facts: Facts
  readonly wallMs: number
}

/**
 * Each start of a peer has a number, which identifies the journal of that run. Each incarnation of the peer (`peer
 * replace` begins a new one) has its own range of numbers, because the data folder may have forgotten starts.
 */
const BOOTS_PER_INCARNATION = 1_000_000

export function replacement(
  store: Pick<Store, 'recovered' | 'damage'>,
  identity: Identity,
  { outside, facts, wallMs }: FolderEvidence,
  dice: Dice,
): { replacement: Replacement; binding: Binding; ops: Op[] } {
  const before = bindingIn(store)
  const checked = checkStore(store, outside, facts)
  const mark = outside.kind === 'mark' ? outside.mark.incarnation : 1
  const incarnation = Math.max(before?.incarnation ?? 1, mark, replacedIn(store)?.incarnation ?? 1) + 1
  const binding = { id: newUlid(wallMs, dice), incarnation, counter: 1, ...facts }
  const grants = grantsIn(store)
  const groups = logsIn(store, identity).map((group) => ({ group, fate: fateOf(store, group) }))
  const reason = { atMs: wallMs, why: 'this peer was replaced', member: '' }
  const quarantine = groups.flatMap(({ group, fate }) =>
    fate === 'none' ? [] : quarantineOps(store, group, reason),
  )
  return {
    replacement: {
      peer: identity.peerName,
      incarnation,
      why: checked.kind === 'mismatch' ? checked.why : '',
      groups,
      vms: grants.map(({ name }) => name),
    },
    binding,
    ops: [
      ...quarantine,
      forgetStartsOp,
      ...grants.map(({ vm }) => unconfirmedOp(vm)),
      ...store.recovered(key('arrival')).map(([at]): Op => ({ kind: 'del', key: at })),
      replacedOp({
        incarnation,
        atMs: wallMs,
        floors: { mesh: 0, site: 0 },
        moves: 'unknown',
        // A damaged store may have lost a promise not to run a VM, so it does not count as the newest copy of the data
        // folder.
        newest: (store.damage ?? []).length === 0 && isAsNewAsMark(before, outside),
      }),
      {
        kind: 'put',
        key: key('meta', 'boots'),
        value: Buffer.from(String(incarnation * BOOTS_PER_INCARNATION)),
      },
      bindingOp(binding),
      resealOp,
    ],
  }
}

/** Returns this peer's own groups, and the groups of other sites whose logs it keeps copies of. */
function logsIn(store: Recoverable, identity: Identity): string[] {
  const prefix = key('raftMember', '')
  const found = store.recovered(prefix).map(([at]) => at.slice(prefix.length))
  return [...new Set([MESH_GROUP, siteGroupOf(identity), ...found])]
}

function fateOf(store: Recoverable, group: string): GroupFate['fate'] {
  const hasOwner = store.recovered(key('raftMember', group)).length > 0
  if (ifUndamaged(() => recoverOwner(store, group)) === undefined && !hasOwner) return 'none'
  const log = ifUndamaged(() => survivingLog(store, group))
  return log?.owner !== undefined && isSoleVoter(log.configuration, log.owner.member) ? 'stopped' : 'filled'
}
