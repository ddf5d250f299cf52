/** The feature level that a site needs for a spec. A peer does not start a VM whose spec has a key that it does not know. */
import { HOMELABS, PROTECTED_SITES, SAFE_DEFAULTS, SIGNS_OF_LIFE } from '../../../protocols/features.ts'
import { saysWhatItInherits } from '../protection/rule-kinds.ts'
import type { NewSpec } from './spec.ts'
import { hasKernelKeys } from '../containers/container-spec.ts'
import { hasRules } from '../nic-rules.ts'

/**
 * The spec keys that are newer than the baseline. Each row has a feature level, and a test of whether a spec uses the keys of
 * that level.
 */
const KEYS: readonly (readonly [level: number, isUsed: (spec: NewSpec) => boolean])[] = [
  [SAFE_DEFAULTS, ({ protect }) => saysWhatItInherits(protect)],
  [SIGNS_OF_LIFE, ({ expendable }) => expendable !== undefined],
  [PROTECTED_SITES, ({ deletionLock }) => deletionLock !== undefined],
  [HOMELABS, (spec) => (spec.reserve ?? spec.cpuLimit ?? spec.memoryLimit ?? spec.readyWhen) !== undefined],
  [HOMELABS, (spec) => (spec.stack ?? spec.mounts ?? spec.pinnedBy) !== undefined || hasKernelKeys(spec)],
  [
    HOMELABS,
    ({ cloudInit }) => (cloudInit?.isClone ?? cloudInit?.run ?? cloudInit?.revokedKeys) !== undefined,
  ],
  [
    HOMELABS,
    ({ nics }) => nics.some((nic) => nic.kind === 'lan' || nic.fixedAddress !== undefined || hasRules(nic)),
  ],
]

export const levelOfSpec = (spec: NewSpec): number =>
  Math.max(0, ...KEYS.flatMap(([level, isUsed]) => (isUsed(spec) ? [level] : [])))
