/** The feature level that a site needs for a spec. A peer does not start a VM whose spec has a key that it does not know. */
import {
  BARRED_VMS,
  DISKS_HELD_ONCE,
  FAST_DISKS,
  FLEETS,
  NETWORKS,
  OWNED_FACTS,
  PAIRS,
  PLACEMENT,
  POINTS,
  RUNTIMES,
  SAFE_DEFAULTS,
  SIGNS_OF_LIFE,
  SITE_FAILOVER,
  SITE_RIGHTS,
  STACKS,
} from '../../protocols/features.ts'
import { isSynchronous } from './protection.ts'
import { saysWhatItInherits } from './rule-kinds.ts'
import type { Protection } from './spec-protection.ts'
import type { NewSpec } from './spec.ts'
import { hardwareKeys } from './hardware.ts'
import { hasPrefix } from './check-text.ts'
import { isStack } from './container-members.ts'

/**
 * The spec keys that older releases lack. Each row has a feature level, and a test of whether a spec uses the keys of
 * that level.
 */
const KEYS: readonly (readonly [level: number, isUsed: (spec: NewSpec) => boolean])[] = [
  [
    POINTS,
    ({ disks, removedDisks }) =>
      removedDisks !== undefined || disks.some(({ slot, source }) => (slot ?? source) !== undefined),
  ],
  [POINTS, ({ protect }) => protect !== undefined],
  [PAIRS, ({ health, watchdog }) => (health ?? watchdog) !== undefined],
  [PAIRS, ({ protect = {} }) => isSynchronous(protect) || protect.remoteRpo !== undefined],
  [FLEETS, ({ project }) => project !== undefined],
  [FLEETS, ({ applied }) => applied !== undefined],
  [RUNTIMES, ({ arch, runtime }) => (arch ?? runtime) !== undefined],
  [
    RUNTIMES,
    ({ disks, removedDisks = [] }) => [...disks, ...removedDisks].some(({ volume }) => volume !== undefined),
  ],
  [RUNTIMES, (spec) => hardwareKeys(spec).length > 0],
  [RUNTIMES, ({ devices }) => devices !== undefined],
  [DISKS_HELD_ONCE, ({ pool }) => pool !== undefined],
  [SITE_RIGHTS, ({ container }) => container?.expand !== undefined],
  [STACKS, ({ freeze, protect = {} }) => freeze !== undefined || hasHour(protect)],
  [STACKS, ({ machine = 1, nics }) => machine >= 4 || nics.some(({ trunks }) => trunks !== undefined)],
  [STACKS, (spec) => isStack(spec) || spec.health?.checks.some(hasPrefix) === true],
  [BARRED_VMS, ({ barred }) => barred !== undefined],
  [FAST_DISKS, ({ machine = 1, pluggedCpus }) => machine >= 5 || pluggedCpus !== undefined],
  [OWNED_FACTS, ({ disks, removedDisks = [] }) => [...disks, ...removedDisks].some(({ ejected }) => ejected)],
  [SITE_FAILOVER, ({ failover }) => failover === 'site'],
  [SAFE_DEFAULTS, ({ protect }) => saysWhatItInherits(protect)],
  [SIGNS_OF_LIFE, ({ expendable }) => expendable !== undefined],
  [PLACEMENT, ({ placement }) => placement !== undefined],
  [
    NETWORKS,
    ({ nics, services, tags }) =>
      (services ?? tags) !== undefined || nics.some(({ kind }) => kind === 'network'),
  ],
]

export const hasHour = ({ backups = [] }: Protection): boolean => backups.some(({ at }) => at !== undefined)

export const levelOfSpec = (spec: NewSpec): number =>
  Math.max(0, ...KEYS.flatMap(([level, isUsed]) => (isUsed(spec) ? [level] : [])))
