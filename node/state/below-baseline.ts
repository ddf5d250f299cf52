/**
 * The commands that a peer still proposes while their group is below the baseline (protocols/features.ts). All others
 * wait until the group has reached it. These cannot wait: an upgrade needs drains and removals to reach the baseline at
 * all, and guests must start, stop and be taken over meanwhile.
 *
 * Invariant: a command passes only if the group's level reads every field that the command depends on.
 */
import { levelOf, readable, WAYS_BACK } from '../../protocols/features.ts'
import type { Machine } from '../../protocols/raft/envelope.ts'
import { MESH, type MeshCommand } from './mesh-machine.ts'
import { SITE, type SiteCommand } from './site-machine.ts'

/** The kinds of commands that pass, each with the fields that are left out if the group's level does not know them. */
type Passing<Command extends { readonly kind: string }> = {
  readonly [Kind in Command['kind']]?: readonly (keyof Extract<Command, { kind: Kind }>)[]
}

const MESH_PASSING: Passing<MeshCommand> = {
  found: [],
  'peer-drain': [],
  'peer-remove': ['by', 'idle', 'labels', 'revokes'],
  // The record of a sleeping host holds the level of its release, so its end must not wait for the level.
  'peer-sleep': [],
}

const SITE_PASSING: Passing<SiteCommand> = {
  'host-leave': [],
  'vm-want': ['askedMs'],
  // A guest with a synchronous copy stays frozen until the log has the loss of its standby.
  'pair-set': [],
  'pair-take': [],
  'vm-failover': [],
}

/** Returns the command as a group at `level` can take it, or undefined if it has to wait for the baseline. */
export function meshCommandAt(command: MeshCommand, level: number): MeshCommand | undefined {
  // An older group would report success for the theft of a peer that was removed before, and end nothing.
  if (command.kind === 'peer-remove' && command.stolenMs !== undefined && level < WAYS_BACK) return undefined
  return fitted(MESH, command, MESH_PASSING[command.kind], level)
}

/** Does for a site's group what `meshCommandAt` does for the mesh's. */
export function siteCommandAt(command: SiteCommand, level: number): SiteCommand | undefined {
  const { kind } = command.kind === 'vm-transition' ? command.step : command
  return fitted(SITE, command, SITE_PASSING[kind], level)
}

function fitted<Command extends object>(
  { command: codec }: Pick<Machine<unknown, Command>, 'command'>,
  command: Command,
  dispensable: readonly string[] | undefined,
  level: number,
): Command | undefined {
  if (dispensable === undefined) return undefined
  const needed = Object.fromEntries(Object.entries(command).filter(([field]) => !dispensable.includes(field)))
  if (levelOf(codec, codec.encode(needed as Command)) > level) return undefined
  return readable(codec, codec.encode(command), level)
}
