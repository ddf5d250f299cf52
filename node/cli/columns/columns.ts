/** The columns of each kind of answer. node/rpc/views.ts has the schemas. */
import { BACKUPS } from './backups.ts'
import { BALANCE } from './balance.ts'
import type { View, Views } from './column.ts'
import { EVENTS } from './events.ts'
import { GROUPS } from './groups.ts'
import { IMAGES } from './images.ts'
import { LOADS } from './load.ts'
import { OPERATORS } from './operators.ts'
import { ROLLOUTS } from './rollouts.ts'
import { PEERS } from './peers.ts'
import { SITES } from './sites.ts'
import { VMS } from './vms.ts'
import { WORK } from './work.ts'
import { POINTS } from './points.ts'
import { PLACEMENT_RULES } from './placement.ts'
import { NETWORKS } from './networks.ts'
import { FLEET_SITES } from './fleet-sites.ts'
import { PROJECTS } from './projects.ts'
import { VOLUMES } from './volumes.ts'
import { DEVICES } from './devices.ts'

const VIEWS: Views = {
  ...VMS,
  ...PLACEMENT_RULES,
  ...POINTS,
  ...BACKUPS,
  ...SITES,
  ...BALANCE,
  ...PEERS,
  ...OPERATORS,
  ...FLEET_SITES,
  ...PROJECTS,
  ...DEVICES,
  ...VOLUMES,
  ...NETWORKS,
  ...ROLLOUTS,
  ...GROUPS,
  ...WORK,
  ...IMAGES,
  ...EVENTS,
  ...LOADS,
}

/** @param own The views in the row of the command that prints the answer. */
export const viewOf = (kind: string, own?: Views): View =>
  own?.[kind] ?? VIEWS[kind] ?? { columns: [], name: String }

/** Identifies an item of a list. */
export const identity = (view: View, item: unknown): string =>
  (item as { id?: string }).id ?? view.name(item as never)
