/**
 * Changes the spec of an existing VM. The changes are a merge patch (RFC 7396): a value replaces the one under its key, a map is
 * merged key by key, and null removes a key.
 */
import { isDeepStrictEqual } from 'node:util'
import { SPEC_BYTES_MAX } from '../../../protocols/limits.ts'
import { failed, ok, type Outcome } from '../../../protocols/outcome.ts'
import { parseYaml } from '../../base/config/yaml.ts'
import { BASE_MODEL, CPU_LEVELS, DEFAULT_LEVEL, LEVELS_SINCE_LAYOUT, needsLayout } from '../cpu-levels.ts'
import { SPEC_ALIASES } from './spec-size.ts'
import { vmSpec } from './spec-checks.ts'
import type { VmSpec } from './spec.ts'
import { isEmpty } from '../placement-rules.ts'
import { whyNotChanged } from '../hardware.ts'
import { keepingKernel } from '../kernel-disc.ts'
import { isSmallVm } from '../runtimes.ts'
import { isMap } from '../../base/plain-data.ts'
import { WITHHELD } from '../user-data/withheld-user-data.ts'

export type Changes = Readonly<Record<string, unknown>>

/** The keys of a spec that are neither hardware nor settings. */
const KEPT = ['version', 'cloudInit']

/** The settings that belong to a service's image, so that the restore of a stack takes them back too. */
const OF_SERVICE = ['health', 'readyWhen', 'services']

/**
 * The keys whose values cannot change, because the VM's disks are made for them. Other `settings` might name another
 * workload, which `vm delete` would then remove.
 */
const FIXED = ['runtime', 'arch', 'settings'] as const

const unchangeable = (key: string): Outcome<never> =>
  failed({ code: 'USAGE', why: `${key} of an existing VM cannot be changed: create another VM` })

/**
 * The keys of a VM's spec that only Godwit reads, whose new values apply at once. All other keys describe the guest's
 * machine, which is created at each start.
 */
export const AT_ONCE: ReadonlySet<string> = new Set([
  'name',
  'project',
  'applied',
  'autostart',
  'barred',
  'deletionLock',
  'dependsOn',
  'expendable',
  'labels',
  'placement',
  'policy',
  'failover',
  'health',
  'protect',
  'freeze',
  'tags',
  'services',
  'readyWhen',
  'reserve',
  'stack',
])

/**
 * Applies a merge patch to a spec, or fails with USAGE and names the wrong key. Changed disks stay as they were
 * written, and changed-disks.ts completes them.
 */
export function changeSpec(spec: VmSpec, changes: Changes): Outcome<VmSpec> {
  if (Object.hasOwn(changes, 'version')) return unchangeable('version')
  if (Object.hasOwn(changes, 'cloudInit') && !leavesSeed(changes['cloudInit']))
    return failed({
      code: 'USAGE',
      why: 'cloudInit of an existing VM cannot be changed in its spec',
      next: `godwit vm set ${spec.name} --user-data FILE`,
    })
  if (Object.hasOwn(changes, 'removedDisks'))
    return failed({ code: 'USAGE', why: 'removedDisks follows from disks, and cannot be set' })
  const before = { ...spec } as Record<string, unknown>
  const layout = changes['machine'] === null ? 1 : Number(changes['machine'])
  // The default CPU level needs a newer machine layout, so a return to an older layout also resets the CPU model.
  if (layout < LEVELS_SINCE_LAYOUT && spec.cpuModel === DEFAULT_LEVEL) before['cpuModel'] = BASE_MODEL
  if (['machine', 'memory', 'memoryMiB'].some((key) => Object.hasOwn(changes, key)))
    delete before['pluggedMiB']
  if (['machine', 'cpus'].some((key) => Object.hasOwn(changes, key))) delete before['pluggedCpus']
  if (Object.hasOwn(changes, 'cpus')) delete before['cpuLimit']
  if (['memory', 'memoryMiB'].some((key) => Object.hasOwn(changes, key))) delete before['memoryLimit']
  if (changes['devices'] === null && spec.container?.devices)
    before['container'] = merge(spec.container, { devices: null })
  // A size that is patched under its alias loses its stored key, because a spec with both names would be refused.
  for (const [alias, key] of Object.entries(SPEC_ALIASES))
    if (Object.hasOwn(changes, alias)) delete before[key]
  const parsed = parseYaml({
    code: 'SPEC_INVALID',
    file: spec.name,
    text: JSON.stringify(merge(before, changes)),
    bytesMax: SPEC_BYTES_MAX,
    schema: vmSpec,
    aliases: SPEC_ALIASES,
  })
  if (parsed.ok) {
    const { machine, ...rest } = parsed.value
    const fixed = FIXED.find((key) => !isDeepStrictEqual(rest[key], spec[key]))
    if (fixed !== undefined) return unchangeable(fixed)
    // `container.system` came from the image, so a patch that replaces the container's other keys does not remove it.
    if (spec.container?.system) rest.container = { ...rest.container, system: rest.container?.system ?? true }
    // An empty `placement` is dropped, so that the VM can move to a site of an older version again.
    if (isEmpty(rest.placement)) delete rest.placement
    // The spec of a new VM may name a CPU level without a machine layout. For an existing VM no layout means layout 1,
    // which has no levels.
    if (machine === undefined && CPU_LEVELS.has(rest.cpuModel))
      return failed({ code: 'USAGE', why: `cpuModel: ${needsLayout(rest.cpuModel)}` })
    const why = whyNotChanged(spec, parsed.value)
    if (why !== undefined) return failed({ code: 'USAGE', why })
    // Layout 1 is stored by leaving out the key `machine`.
    return ok(machine === undefined || machine === 1 ? rest : { ...rest, machine })
  }
  const { failure } = parsed
  return failed(
    failure.code === 'SPEC_INVALID' ? { code: 'USAGE', why: `${failure.key}: ${failure.why}` } : failure,
  )
}

/** Whether a patch of `cloudInit` has only the keys that accompany new user data, which the VM's host keeps. */
function leavesSeed(patch: unknown): boolean {
  if (!isMap(patch)) return false
  const { revokedKeys: _keys, run: _run, userData = WITHHELD, ...others } = patch
  return userData === WITHHELD && Object.keys(others).length === 0
}

/** Returns the keys that differ, grouped by when the change reaches the guest. */
export function changedKeys(before: VmSpec, after: VmSpec): { atOnce: string[]; atNextStart: string[] } {
  const keys = new Set([...Object.keys(before), ...Object.keys(after)]) as Set<keyof VmSpec>
  keys.delete('removedDisks')
  keys.delete('pluggedMiB')
  keys.delete('pluggedCpus')
  keys.delete('bootedFrom')
  keys.delete('pinnedBy')
  const changed = [...keys].filter((key) => JSON.stringify(before[key]) !== JSON.stringify(after[key]))
  const isAtOnce = (key: string): boolean =>
    AT_ONCE.has(key) || (key === 'nics' && areSameCards(before.nics, after.nics))
  return { atOnce: changed.filter(isAtOnce), atNextStart: changed.filter((key) => !isAtOnce(key)) }
}

/** Whether two lists of NICs are the same hardware. The rate limit is ignored, because the router enforces it. */
export function areSameCards(one: VmSpec['nics'], other: VmSpec['nics']): boolean {
  const bare = (nics: VmSpec['nics']): unknown => nics.map((card) => ({ ...card, rateMbit: 0 }))
  return isDeepStrictEqual(bare(one), bare(other))
}

/**
 * Returns the spec of the machine that runs: the hardware with which it was started, and the present values of all
 * other keys.
 */
export function asRunning(present: VmSpec, started: VmSpec): VmSpec {
  const isHardware = ([key]: [string, unknown]): boolean => !AT_ONCE.has(key) && !KEPT.includes(key)
  // The seed of cloud-init is a disk, which a guest that started without user data does not have.
  const isLacking = ([key]: [string, unknown]): boolean =>
    key === 'cloudInit' && started.cloudInit === undefined
  const others = Object.entries(present).filter((entry) => !isHardware(entry) && !isLacking(entry))
  return Object.fromEntries([...others, ...Object.entries(started).filter(isHardware)]) as VmSpec
}

/**
 * Returns the spec of a VM that is restored to an earlier state: the disks and hardware of that time, and the present
 * values of all other keys.
 */
export function restoredSpec(
  present: VmSpec,
  earlier: VmSpec,
  isOfStack = present.stack !== undefined,
): VmSpec {
  // The present `devices` and `mounts` stay, because the earlier ones may belong to another VM or be on another host.
  const stays = (key: string): boolean =>
    (AT_ONCE.has(key) && !(isOfStack && OF_SERVICE.includes(key))) || key === 'devices' || key === 'mounts'
  const kept = Object.entries(present).filter(([key]) => stays(key))
  const restored = Object.fromEntries([...Object.entries(earlier).filter(([key]) => !stays(key)), ...kept])
  if (present.pinnedBy)
    restored['pinnedBy'] = [...new Set([...present.pinnedBy, ...(earlier.pinnedBy ?? [])])]
  // A point lacks the kernel if it was made while the change to `isolation: vm` waited for the next start.
  return isSmallVm(earlier) ? keepingKernel(present, restored as VmSpec) : (restored as VmSpec)
}

export function merge(target: unknown, patch: unknown): unknown {
  if (!isMap(patch)) return patch
  const result = new Map(Object.entries(isMap(target) ? target : {}))
  for (const [key, value] of Object.entries(patch)) {
    if (value === null) result.delete(key)
    else result.set(key, merge(result.get(key), value))
  }
  return Object.fromEntries(result)
}
