/** Flattens a spec into values by dotted path, such as `protect.rpo`. Fleets merge and lock a spec by these paths. */
import { isDeepStrictEqual as isSame } from 'node:util'
import { slotted } from '../disk-slots.ts'
import type { VmSpec } from './spec.ts'
import { merge } from './changed-spec.ts'

/** The maps that are merged key by key. Any other value is treated as a whole. */
const MAPS = ['container', 'container.env', 'labels', 'placement', 'protect']

/** The keys that comparisons ignore, because no operator sets them on an existing VM. */
const UNCOMPARED = ['applied', 'cloudInit', 'removedDisks']

export const isUnder = (keys: readonly string[], key: string): boolean =>
  keys.some((each) => key === each || key.startsWith(`${each}.`))

/** Returns the dotted paths at which two specs differ. */
export function keysBetween(one: VmSpec, other: VmSpec): string[] {
  const a = flat(one)
  const b = flat(other)
  return [...new Set([...a.keys(), ...b.keys()])].filter((key) => !isSame(a.get(key), b.get(key)))
}

export function flat({ disks, ...spec }: VmSpec): Map<string, unknown> {
  const values = new Map<string, unknown>()
  const add = (key: string, value: unknown): void => {
    const inner = MAPS.includes(key) ? Object.entries(value ?? {}) : []
    for (const [part, each] of inner) add(`${key}.${part}`, each)
    // An empty `placement` or `protect` is kept as a value, because an empty rule differs from no rule.
    if (inner.length === 0 && !['container', 'container.env', 'labels'].includes(key)) values.set(key, value)
  }
  for (const [key, value] of Object.entries(spec)) if (!UNCOMPARED.includes(key)) add(key, value)
  for (const { mountable: _mark, slot, source: _source, ...disk } of slotted({ disks }))
    values.set(`disks.${slot}`, disk)
  return values
}

export function nested(values: ReadonlyMap<string, unknown>): Record<string, unknown> {
  let spec: unknown = {}
  for (const [path, value] of values) {
    const map = MAPS.findLast((each) => path.startsWith(`${each}.`))
    const keys = map === undefined ? [path] : [...map.split('.'), path.slice(map.length + 1)]
    if (value !== null && !isUnder(['disks'], path))
      spec = merge(
        spec,
        keys.reduceRight<unknown>((inner, key) => ({ [key]: inner }), value),
      )
  }
  return spec as Record<string, unknown>
}
