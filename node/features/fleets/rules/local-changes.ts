/**
 * Finds a site's local changes to a fleet's VM, and combines them with a new revision in a three-way merge of specs.
 * The code is pure.
 *
 * No command records a change. A local change is whatever differs from the VM's *base*, the spec that the fleet's files
 * alone would give the VM. An update records each change in `noted`, so that the change outlasts a revision that
 * happens to have the same value.
 *
 * Invariants: a local change ends only by a lock or a reset. No disk is removed or shrinks, and only a system disk gets
 * another image.
 */
import { isDeepStrictEqual as isSame } from 'node:util'
import { failed, ok, type Outcome } from '../../../../protocols/outcome.ts'
import type { Member } from '../../../state/fleets/site-fleets.ts'
import { diskIn, plainly, slotted, type SlottedDisk } from '../../../vm/disk-slots.ts'
import { vmSpec } from '../../../vm/spec/spec-checks.ts'
import type { VmSpec } from '../../../vm/spec/spec.ts'
import { specOf } from '../../../vm/spec/stored-spec.ts'
import { withoutUserData } from '../../../vm/user-data/withheld-user-data.ts'
import { whyNotChanged } from '../../../vm/hardware.ts'
import { looksDerived } from '../../../vm/mac.ts'
import { isUnder, flat, nested } from '../../../vm/spec/spec-paths.ts'

/**
 * A spec key with its value at the site and in the fleet's files. `was` is the files' value when the change was made. A
 * value of `null` means that the key is absent.
 */
export type LocalChange = {
  readonly key: string
  readonly site: unknown
  readonly files: unknown
  readonly was: unknown
}
type Known = Pick<Member, 'has' | 'noted' | 'systems'>

export const baseOf = ({ has }: Pick<Member, 'has'>): VmSpec => specOf({ spec: has.base })

export const isConflict = ({ files, site, was }: LocalChange): boolean =>
  !isSame(files, was) && !isSame(files, site)

/**
 * Returns whether a site's own change to a fleet's VM survives even if the fleet locks the key or resets the VM. Disk
 * changes cannot be undone, and other VMs may depend on a name.
 */
export const isLasting = (key: string): boolean => isUnder(['disks', 'name'], key)

export function localChanges(member: Known, spec: VmSpec): LocalChange[] {
  const noted = JSON.parse(member.noted) as LocalChange[]
  const inherited = inheritedMacs(member, spec)
  const nics = spec.nics.map(({ mac, ...nic }, at) => (mac === inherited[at] ? nic : { ...nic, mac }))
  const base = flat(baseOf(member))
  const own = flat({ ...spec, nics })
  return [...new Set([...base.keys(), ...own.keys(), ...noted.map(({ key }) => key)])].flatMap((key) => {
    const site = own.get(key) ?? null
    const files = base.get(key) ?? null
    const note = noted.find((each) => each.key === key && isSame(each.site, site))
    return note === undefined && isSame(site, files)
      ? []
      : [{ key, site, files, was: note ? note.was : files }]
  })
}

/**
 * Returns, by NIC, the MAC addresses that a VM has kept from its old id after coming back under a new id. They are
 * preserved, and do not count as a local change.
 */
function inheritedMacs(member: Known, { nics }: VmSpec): (string | undefined)[] {
  const ofFiles = baseOf(member).nics
  return nics.map(({ mac = '' }, at) =>
    ofFiles[at] && ofFiles[at].mac === undefined && looksDerived(mac) ? mac : undefined,
  )
}

export type Merged = {
  /** The new revision's spec merged with the VM's local changes, without its user data. */
  readonly spec: VmSpec
  readonly base: VmSpec
  readonly noted: string
  readonly dropped: readonly LocalChange[]
}

/**
 * Merges a VM's local changes into the spec of a new revision.
 * @param next The revision's spec. Each of its disks with an image must have its `source`.
 * @param replace The slots that get the image of `next`.
 * @param drops The keys for which `next` overrides a local change.
 */
export function merged(
  member: Known,
  own: VmSpec,
  next: VmSpec,
  replace: readonly number[],
  drops: readonly string[],
): Outcome<Merged> {
  // The VM may have the new image already, if a recovery of the log has lost its update.
  const known = { ...member, systems: [...member.systems, ...systemsIn(next, member.has.replace)] }
  const taken = slotted(own).find(({ slot }) => replace.includes(slot) && !isSystem(known, own, slot))
  if (taken !== undefined)
    return failed({
      code: 'USAGE',
      why: `disk ${taken.slot} of ${own.name} is no system disk of the fleet, so it is not replaced`,
    })
  // A command writes `inherit` into a VM's first rule by itself. Once the files have a rule, they say what it inherits.
  const isFirstRule = baseOf(member).protect === undefined && next.protect !== undefined
  const changes = localChanges(member, own).filter(
    ({ key, site }) =>
      !isUnder(['disks'], key) && !(isFirstRule && key === 'protect.inherit' && site === true),
  )
  const dropped = changes.filter(({ key }) => isUnder(drops, key) && !isLasting(key))
  const kept = changes.filter((each) => !dropped.includes(each))
  const values = flat(next)
  for (const { key, site } of kept) values.set(key, site)
  const inherited = inheritedMacs(member, own)
  const nics = values.get('nics') as VmSpec['nics']
  values.set(
    'nics',
    nics.map((nic, at) => (inherited[at] ? { mac: inherited[at], ...nic } : nic)),
  )
  const base = baseOf(member)
  // A container that has run with `isolation: vm` can never return to the host's kernel (node/vm/mountable.ts).
  if (own.isolation === 'vm') values.set('isolation', 'vm')
  const disks = mergedDisks(base, own, next, replace).map(({ mountable, ...disk }) =>
    mountable && values.get('isolation') !== 'vm' ? { ...disk, mountable } : disk,
  )
  const removedDisks = own.removedDisks?.filter(({ slot }) => disks.every((disk) => disk.slot !== slot)) ?? []
  const parsed = vmSpec.safeParse({
    ...nested(values),
    name: own.name,
    ...(next.cloudInit && { cloudInit: withoutUserData(next).cloudInit }),
    ...(removedDisks.length > 0 ? { disks, removedDisks } : { disks: plainly(disks) }),
  })
  if (!parsed.success) {
    const [issue] = parsed.error.issues
    return failed({
      code: 'USAGE',
      why: `the changes of ${own.name} do not fit the files: ${issue?.path.join('.')}: ${issue?.message}`,
    })
  }
  const why = whyNotChanged(own, parsed.data)
  if (why !== undefined) return failed({ code: 'USAGE', why })
  return ok({
    spec: parsed.data,
    base: { ...next, disks: mergedDisks(base, base, next, replace) },
    noted: JSON.stringify(kept),
    dropped: dropped.map((each) => ({ ...each, files: values.get(each.key) ?? null })),
  })
}

/**
 * Returns a VM's spec from before a fleet's update, for a rollback. A key that the site has since set to the revision's
 * value does not differ from the base spec, which the fleet's files alone would give, but it keeps that value like any
 * other local change.
 */
export function specBefore(member: Known, own: VmSpec, before: NonNullable<Member['before']>): VmSpec {
  const present = localChanges(member, own).map(({ key }) => key)
  const matched = (JSON.parse(member.noted) as LocalChange[]).filter(({ key }) => !present.includes(key))
  return withValuesOf(own, matched, specOf(before))
}

/** Returns `spec` with the values that `source` has for the keys of these changes. */
export function withValuesOf(
  source: VmSpec,
  changes: readonly Pick<LocalChange, 'key'>[],
  spec: VmSpec,
): VmSpec {
  if (changes.length === 0) return spec
  const values = flat(spec)
  const given = flat(source)
  for (const { key } of changes) values.set(key, given.get(key) ?? null)
  const { cloudInit, disks, removedDisks } = spec
  return specOf({ spec: JSON.stringify({ ...nested(values), cloudInit, disks, removedDisks }) })
}

export const isSystem = ({ systems }: Known, spec: Pick<VmSpec, 'disks'>, slot: number): boolean =>
  systemsIn(spec, [slot]).some((each) => systems.includes(each))

/** Returns the "slot image" entries that identify a spec's system disks, as `Member.systems` stores them. */
export const systemsIn = (spec: Pick<VmSpec, 'disks'>, replace: readonly number[]): string[] =>
  slotted(spec).flatMap(({ image = '', slot }) =>
    replace.includes(slot) ? `${slot} ${image}`.slice(0, 64) : [],
  )

export function mergedDisks(
  base: VmSpec,
  own: VmSpec,
  next: VmSpec,
  replace: readonly number[],
): SlottedDisk[] {
  const present = slotted(own).map((disk): SlottedDisk => {
    const was = diskIn(base, disk.slot)
    const wanted = diskIn(next, disk.slot)
    if (was === undefined || wanted === undefined || (wanted.media ?? 'disk') !== (disk.media ?? 'disk'))
      return disk
    if (disk.media === 'cdrom') return disk.image === was.image && disk.image !== wanted.image ? wanted : disk
    const sizeMiB = Math.max(disk.sizeMiB ?? 0, wanted.sizeMiB ?? 0)
    const isNew = replace.includes(disk.slot) && disk.image !== wanted.image
    const isAsFiles = disk.volume === was.volume && disk.mount === was.mount && disk.readOnly === was.readOnly
    const use = isAsFiles && wanted.mount !== undefined && { mount: wanted.mount, readOnly: wanted.readOnly }
    return {
      ...(isNew ? wanted : disk),
      ...use,
      ...(isSame(disk.shares ?? null, was.shares ?? null) &&
        (wanted.shares ?? disk.shares) && { shares: wanted.shares }),
      ...(sizeMiB > 0 && { sizeMiB }),
      ...(wanted.bus !== was.bus && { bus: wanted.bus }),
    }
  })
  // Only new disks of the revision are added. A disk that the previous revision's spec (`base`) has and the VM lacks
  // was removed at the site, and stays removed.
  return [...present, ...slotted(next).filter(({ slot }) => !diskIn(own, slot) && !diskIn(base, slot))]
}
