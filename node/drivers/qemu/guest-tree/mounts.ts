/** Decides what a guest has mounted where: from the fstab and mount units of a VM, or from the spec of a container. Pure. */
import { type Member, mountsOf, textFileOf } from '../../../vm/containers/container-members.ts'
import { CHANGES_SLOT } from '../../../vm/runtimes.ts'
import type { VmSpec } from '../../../vm/spec/spec.ts'
import {
  describeLocked,
  type Disks,
  type Entry,
  type Filesystem,
  filesystemsNamed,
  isLocked,
} from './filesystems.ts'
import { bytesOf, type Mount, type Source } from './tree.ts'

/** These file systems show the kernel's state, and hide no files. */
const OF_KERNEL =
  /^(proc|sysfs|devtmpfs|devpts|debugfs|tracefs|securityfs|efivarfs|cgroup2?|mqueue|hugetlbfs)$/
/** Installers list these drives in fstab. */
const REMOVABLE = /^\/dev\/(sr\d|cdrom|fd\d)/
/** Only these options of a guest reach mount(8). They decide which files it shows, and with which owners and modes. */
const KEPT_OPTION = /^(subvol=[^"]*|(subvolid|offset|uid|gid|[ufd]mask)=\d+)$/

export function readFstab(text: string): Entry[] {
  return text.split('\n').flatMap((line) => {
    const fields = line.match(/[^ \t\r]+/g) ?? []
    const [source = '#', at = '', type = '', options = ''] = fields.map(unescaped)
    return source.startsWith('#') ? [] : { source, at, type, options: options.split(',') }
  })
}

/** Decodes the octal escapes of fstab, such as `\040` for a space. */
const unescaped = (field: string): string =>
  field.replaceAll(/\\([0-3][0-7]{2})/g, (_, octal: string) =>
    String.fromCodePoint(Number.parseInt(octal, 8)),
  )

/** Reads an enabled mount unit of systemd. */
export function readUnit(text: string): Entry {
  const values = new Map(
    text.split('\n').map((line) => {
      const [key = '', ...value] = line.split('=')
      return [key.trim(), value.join('=').trim()]
    }),
  )
  const [source = '', at = '', type = '', options = ''] = ['What', 'Where', 'Type', 'Options'].map((key) =>
    values.get(key),
  )
  return { source, at, type, options: options.split(',').filter((option) => option !== 'noauto') }
}

/** Returns the mounts of a VM other than its root. */
export const mountsOfVm = (entries: readonly Entry[], disks: Disks): Mount[] =>
  entries
    .filter(({ at, type }) => /^\/+[^/]/.test(at) && type !== 'swap' && !OF_KERNEL.test(type))
    .filter(({ source }) => !REMOVABLE.test(source))
    .map((entry) => ({
      at: entry.at,
      name: entry.source,
      source: sourceOf(entry, disks),
      isManual: entry.options.includes('noauto') && !entry.options.includes('x-systemd.automount'),
    }))

function sourceOf({ options, source, type }: Entry, disks: Disks): Source {
  const kept = options.filter((option) => KEPT_OPTION.test(option))
  if (['tmpfs', 'ramfs'].includes(type)) return { kind: 'memory' }
  if (options.includes('rbind')) return { kind: 'rbind', path: source }
  if ([type, ...options].includes('bind')) return { kind: 'bind', path: source }
  if (/^\/(?!\/|dev\/)/.test(source)) return { kind: 'loop', path: source, options: kept }
  const absent = (why: string): Source => ({ kind: 'absent', why })
  if (!isDevice(source)) return absent(`is of type ${type}, and on no disk`)
  const [filesystem, twin] = filesystemsNamed(source, disks)
  const locked = disks.filesystems.filter(isLocked).map(describeLocked).join(' or ')
  if (filesystem === undefined) return absent(locked === '' ? 'is on no disk' : `may be in ${locked}`)
  if (twin !== undefined) return absent(`may be ${filesystem.device} or ${twin.device}`)
  if (isLocked(filesystem)) return absent(`is ${describeLocked(filesystem)}`)
  return { kind: 'device', filesystem, options: kept }
}

const isDevice = (source: string): boolean => /^(\/dev\/|(PART)?(UUID|LABEL)=)/.test(source)

/** Returns the locked volumes, unless fstab has enough lines that lead to no other device to account for them all. */
export function unplacedVolumes(entries: readonly Entry[], disks: Disks): Filesystem[] {
  const locked = disks.filesystems.filter(isLocked)
  const open = entries
    .filter(({ source }) => isDevice(source) && source !== '/dev/root' && !REMOVABLE.test(source))
    .filter(({ source }) => filesystemsNamed(source, disks).every(isLocked))
  return locked.length > open.length ? locked : []
}

/** Returns the mounts of a container or of its sidecar, as ../../container/plan.ts makes them. */
export const mountsOfContainer = (spec: VmSpec, member: Member): Mount[] =>
  mountsOf(spec, member).map(({ folder, path, slot, subpath = '', text }): Mount => {
    const at = bytesOf(path)
    if (slot !== undefined)
      return { at, name: `disk ${slot}`, source: { kind: 'volume', slot, subpath: bytesOf(subpath) } }
    if (text !== undefined) {
      const file = `mounted/${textFileOf(member.sidecar, path)}`
      return { at, name: 'a text of its spec', source: { kind: 'volume', slot: CHANGES_SLOT, subpath: file } }
    }
    if (folder === undefined) return { at, name: 'tmpfs', source: { kind: 'memory' } }
    return { at, name: `the folder ${folder}`, source: { kind: 'absent', why: 'stays on its host' } }
  })
