/**
 * The faults of the simulated Raft cores: one row for each kind, with its rate and its effect. Each row has its own
 * random stream. It returns one line about its effect, or nothing when there was nothing to strike. Seeds are drawn in
 * the order of the rows.
 */
import { DISKS } from './faults/disks.ts'
import type { Fault } from './faults/fault.ts'
import { GROUPS } from './faults/groups.ts'
import { CLOCKS, CRASHES, UPGRADES } from './faults/hosts.ts'
import { LINKS } from './faults/links.ts'

const rows = [...CRASHES, ...DISKS, ...CLOCKS, ...LINKS, ...GROUPS, ...UPGRADES] as const

export type FaultName = (typeof rows)[number]['name']
export const FAULTS: readonly (Fault & { readonly name: FaultName })[] = rows
