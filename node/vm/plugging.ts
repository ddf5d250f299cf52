/** Decides which changes of a spec can be hot-plugged into a running guest. Pure. */
import { isDeepStrictEqual } from 'node:util'
import type { DiskState } from '../../protocols/disk-state.ts'
import { areSameCards, changedKeys } from './spec/changed-spec.ts'
import { changesFor, type DiskChange, diskIn, slotted } from './disk-slots.ts'
import type { VmSpec } from './spec/spec.ts'
import { bootCpus, whyNoGrowth } from './growth.ts'
import { busOf, modelOf } from './hardware.ts'
import { isContainer } from './runtimes.ts'

/** The least number of ports for NICs in a machine of layout 2 or later. */
export const NIC_PORTS_MIN = 2

/**
 * Returns the least number of ports for disks in such a machine. A CD-ROM drive takes up a port too. The number cannot
 * be "one more than it has disks", because a live move after a hot-plug has to build the same machine.
 */
export const diskPortsMin = ({ machine = 1 }: Pick<VmSpec, 'machine'>): number => (machine >= 5 ? 4 : 2)

export type Plugs = {
  /** The spec of the machine after the hot-plug. A live move builds the same machine from it. */
  readonly spec: VmSpec
  /** The spec keys that the hot-plug changes. */
  readonly keys: readonly string[]
  readonly changes: readonly DiskChange[]
  /** The slots of the disks and CD-ROMs that the guest gets, and of the CD-ROMs that are ejected. */
  readonly slots: readonly number[]
  /** The positions in `nics` of the NICs that the guest gets. */
  readonly cards: readonly number[]
}

type Refused = { readonly why: string }

const PLUGGED = ['cpus', 'memoryMiB', 'disks', 'nics']

/**
 * Returns what to hot-plug so that the running machine matches `next`, or why that is impossible.
 * @param asked The keys that are to take effect. An empty list means all pending keys.
 */
export function plugsFor(
  started: VmSpec,
  next: VmSpec,
  state: DiskState,
  asked: readonly string[],
): Plugs | Refused {
  const keys = changedKeys(started, next).atNextStart.filter(
    (key) => key !== 'cloudInit' && (asked.length === 0 || asked.includes(key)),
  )
  const other = keys.find((key) => !PLUGGED.includes(key))
  if (other !== undefined) return { why: `${other} is fixed when its machine starts` }
  const hasOnlyNewRules =
    keys.join() === 'nics' && areSameCards(withoutRules(started.nics), withoutRules(next.nics))
  if (hasOnlyNewRules)
    return { spec: { ...started, nics: next.nics }, keys, changes: [], slots: [], cards: [] }
  if (isContainer(started) && keys.length > 0)
    return { why: 'a container gets its limits, disks and NICs when it starts' }
  const running = grown(started, next, keys)
  if ('why' in running) return running
  const disks = keys.includes('disks')
    ? diskPlugs(running, next, state)
    : { spec: running, changes: [], slots: [] }
  if ('why' in disks) return disks
  if (!keys.includes('nics')) return { ...disks, keys, cards: [] }
  const cards = [...next.nics.keys()].slice(running.nics.length)
  const why = whyNoCards(running, next)
  return why === undefined ? { ...disks, spec: { ...disks.spec, nics: next.nics }, keys, cards } : { why }
}

function grown(started: VmSpec, next: VmSpec, keys: readonly string[]): VmSpec | Refused {
  const { cpus } = keys.includes('cpus') ? next : started
  const { memoryMiB } = keys.includes('memoryMiB') ? next : started
  const moreMiB = memoryMiB - started.memoryMiB
  if (cpus === started.cpus && moreMiB === 0) return started
  const why = whyNoGrowth(started, { cpus, memoryMiB })
  const plugged = moreMiB > 0 && { pluggedMiB: [...(started.pluggedMiB ?? []), moreMiB] }
  // Hot-plugged CPUs are recorded only from machine layout 5 on, in which a NIC has a queue for each CPU that the guest
  // booted with. Older peers do not know the key `pluggedCpus`.
  const pluggedCpus = (started.machine ?? 1) >= 5 ? cpus - bootCpus(started) : 0
  return why === undefined
    ? { ...started, cpus, memoryMiB, ...plugged, ...(pluggedCpus > 0 && { pluggedCpus }) }
    : { why }
}

function diskPlugs(running: VmSpec, next: VmSpec, state: DiskState): Omit<Plugs, 'cards' | 'keys'> | Refused {
  const own = slotted(running)
  const wanted = slotted(next)
  const gone = own.find(({ slot }) => diskIn(next, slot) === undefined)
  if (gone !== undefined)
    return { why: `disk ${gone.slot} goes only while the guest is off, so that the snapshot has all of it` }
  const added = wanted.filter(({ slot }) => diskIn(running, slot) === undefined)
  if (added.some(({ media }) => media === 'cdrom'))
    return { why: 'a CD-ROM drive cannot be plugged in; only its ISO file can be changed' }
  const all = changesFor(state, next)
  const changes = all.filter(({ slot }) => diskIn(next, slot) !== undefined)
  // The disks of a VM fill its slots in order, and the slot of a disk that was removed before it was made is still empty.
  const empty = all.find(({ slot }) => slot >= state.length && diskIn(next, slot) === undefined)
  if (empty !== undefined && changes.some(({ slot }) => slot > empty.slot))
    return { why: `the slot of the removed disk ${empty.slot} is closed only when its machine starts` }
  for (const disk of wanted.filter(({ media }) => media !== 'cdrom')) {
    const bus = busOf(next, disk)
    const before = diskIn(running, disk.slot)
    if ([before ?? disk, disk].some((each) => busOf(running, each) !== bus))
      return { why: `the bus of disk ${disk.slot} is fixed when its machine starts` }
    if (bus === 'sata' && (before === undefined || changes.some(({ slot }) => slot === disk.slot)))
      return {
        why: `disk ${disk.slot} is on SATA, where a guest finds a new disk or size only when it starts`,
      }
  }
  const portless = added.find(({ slot }) => slot >= Math.max(diskPortsMin(running), state.length))
  if (portless !== undefined) return { why: `its machine has no free port for disk ${portless.slot}` }
  // The order of the disks must not change, because it assigns each CD-ROM its drive.
  if (own.some(({ slot }, at) => wanted.filter((disk) => !added.includes(disk))[at]?.slot !== slot))
    return { why: 'the order of its disks is fixed when its machine starts' }
  const discs = own.filter(({ ejected, slot, source }) => {
    const disc = diskIn(next, slot)
    return ejected !== disc?.ejected || !isDeepStrictEqual(source, disc?.source)
  })
  const { removedDisks: _, ...rest } = running
  return {
    spec: { ...rest, disks: next.disks, ...(next.removedDisks && { removedDisks: next.removedDisks }) },
    changes,
    slots: [...discs, ...added].map(({ slot }) => slot),
  }
}

const withoutRules = (nics: VmSpec['nics']): VmSpec['nics'] =>
  nics.map(({ default: _default, rules: _rules, ...card }) => card)

function whyNoCards(running: VmSpec, { nics }: VmSpec): string | undefined {
  const count = running.nics.length
  if (!areSameCards(withoutRules(nics.slice(0, count)), withoutRules(running.nics)))
    return 'its NICs can only be added to, not changed or removed'
  if ((running.machine ?? 1) === 1 || nics.length > NIC_PORTS_MIN)
    return 'its machine has no free port for another NIC'
  if (nics.slice(count).some((card) => modelOf(running, card) !== 'virtio'))
    return 'an e1000e NIC cannot be plugged in'
  const tapped = nics.slice(count).find(({ kind }) => kind !== 'user')
  return (
    tapped &&
    `its QEMU gets NICs on ${tapped.kind === 'lan' ? 'the LAN' : `${tapped.kind}s`} only when it starts`
  )
}
