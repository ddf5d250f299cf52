/** Says what `vm set` or `vm edit` has changed, and when each change takes effect. */
import type { Answer } from '../../rpc/operations.ts'
import type { Values } from '../invocation.ts'
import { humanKey } from './human.ts'

/** The keys of a spec that people know by another name. */
const NAMES: Readonly<Record<string, string>> = {
  cpus: 'CPUs',
  cpuModel: 'CPU model',
  memoryMiB: 'memory',
  nics: 'NICs',
  health: 'health checks',
  protect: 'protection rule',
  cloudInit: 'cloud-init data',
}

/** What each flag does to the disks. The peer reports only that the key `disks` has changed. */
const DISK_CHANGES: Readonly<Record<string, string>> = {
  addDisk: 'disk added',
  removeDisk: 'disk removed',
  diskSize: 'disk size',
  bus: 'disk bus',
  volume: 'volume attached',
  removeVolume: 'volume detached',
  image: 'image',
  cdrom: 'CD-ROM',
  eject: 'disc ejected',
}

export function changesText({ atNextStart, atOnce, name }: Answer<'vm.set'>, values: Values): string {
  const parts = Object.entries({ 'in effect now': atOnce, 'from its next start': atNextStart })
    .filter(([, keys]) => keys.length > 0)
    .map(([when, keys]) => `${keys.map((key) => nameOf(key, values)).join(', ')} (${when})`)
  return parts.length === 0 ? `${name} was not changed` : `${name} was changed: ${parts.join('; ')}`
}

function nameOf(key: string, values: Values): string {
  if (key !== 'disks') return NAMES[key] ?? humanKey(key.replace(/MiB$/, ''))
  const typed = Object.entries(DISK_CHANGES).filter(([flag]) => values[flag] !== undefined)
  return typed.map(([, change]) => change).join(', ') || key
}
