/**
 * The control groups that runc makes for a container: one in version 2, or one in each hierarchy of version 1.
 *
 * In cgroup v2 the container's group is at the root. Below the peer's unit it could have limits only if that unit's own
 * group stayed empty, and systemd could then not start the peer again. In cgroup v1 the groups are below the peer's
 * groups.
 */
import { existsSync, readdirSync, writeFileSync } from 'node:fs'
import { join } from 'node:path'
import { textOf } from '../../base/files.ts'
import type { ProcessUsage } from '../../base/processes.ts'
import { ownGroups, removeGroup } from '../common/control-group.ts'
import { poll } from '../common/waits.ts'

const ROOT = '/sys/fs/cgroup'
/** The mount point of cgroup v2 on a hybrid host, which also has v1. */
export const HYBRID = `${ROOT}/unified`
/** The timeout for freezing. A process freezes only after its current disk write has ended. */
const FREEZE_MS = 20_000

/** A container's CPU weight, which is a tenth of a systemd slice's. */
const CPU_SHARES = 256

export type Groups = {
  /** The cgroup's path in the form that runc expects. */
  readonly path: string
  readonly folders: string[]
  /** Whether the container has a v2 cgroup. That includes hybrid hosts, where the v2 cgroup has no limits. */
  readonly hasV2: boolean
  readonly countsSwap: boolean
  /**
   * The container's CPU weight. A cgroup at the root would otherwise weigh as much as the peer with all VMs and
   * services.
   */
  readonly cpuShares?: number
  /**
   * The peer's own cgroup in HYBRID. runc always starts from the root of that hierarchy, so this cgroup is presented to
   * it as the root.
   */
  readonly hybrid?: string | undefined
}

export const isUnified = (): boolean => existsSync(join(ROOT, 'cgroup.controllers'))

export function groupsNamed(name: string): Groups {
  if (isUnified())
    return {
      path: `/${name}`,
      folders: [join(ROOT, name)],
      hasV2: true,
      countsSwap: true,
      cpuShares: CPU_SHARES,
    }
  const own = [
    ...new Set(ownGroups(textOf('/proc/self/mountinfo', 'utf8'), textOf('/proc/self/cgroup', 'utf8'))),
  ]
  const hybrid = own.find((folder) => folder.startsWith(HYBRID))
  return {
    path: name,
    hybrid,
    folders: own.map((folder) => join(folder, name)),
    hasV2: hybrid !== undefined,
    countsSwap: fileIn(own, 'memory.memsw.limit_in_bytes') !== undefined,
  }
}

const fileIn = (folders: readonly string[], name: string): string | undefined =>
  folders.map((folder) => join(folder, name)).find((path) => existsSync(path))

const textIn = (folders: readonly string[], name: string): string =>
  textOf(fileIn(folders, name) ?? '', 'utf8')

/** The freezer files of both cgroup versions. v2 is preferred, because a process that it has frozen can still be killed. */
const FREEZERS = [
  { name: 'cgroup.freeze', on: '1', off: '0', state: 'cgroup.events', frozen: 'frozen 1' },
  { name: 'freezer.state', on: 'FROZEN', off: 'THAWED', state: 'freezer.state', frozen: 'FROZEN' },
] as const

/** Returns the container's freezer, or undefined while it has no cgroups, as between two boots and at its end. */
export const freezerOf = (
  folders: readonly string[],
): ((typeof FREEZERS)[number] & { path: string }) | undefined =>
  FREEZERS.map((each) => ({ ...each, path: fileIn(folders, each.name) ?? '' })).find(
    ({ path }) => path !== '',
  )

export function isFrozen(folders: readonly string[]): boolean {
  const freezer = freezerOf(folders)
  return freezer !== undefined && textIn(folders, freezer.state).includes(freezer.frozen)
}

/** Freezes the container, and returns whether all its processes are frozen. After a failure all are thawed. */
export async function freeze(folders: readonly string[]): Promise<boolean> {
  const freezer = freezerOf(folders)
  if (freezer === undefined) return false
  writeFileSync(freezer.path, freezer.on)
  await poll(FREEZE_MS, () => isFrozen(folders) || !existsSync(freezer.path))
  if (isFrozen(folders)) return true
  thaw(folders)
  return false
}

export function thaw(folders: readonly string[]): void {
  const freezer = freezerOf(folders)
  if (freezer !== undefined) unlessGone(() => writeFileSync(freezer.path, freezer.off))
}

/** Kills all processes in the cgroups, and returns whether there were any. */
export function killGroups(folders: readonly string[]): boolean {
  const pids = new Set(
    folders.flatMap(treeOf).flatMap((folder) => textIn([folder], 'cgroup.procs').match(/^[1-9]\d*/gm) ?? []),
  )
  for (const pid of pids) unlessGone(() => process.kill(Number(pid), 'SIGKILL'))
  thaw(folders)
  return pids.size > 0
}

/** Removes a container's cgroups. Normally runc has done that, unless the supervisor was killed. */
export async function removeGroups(folders: readonly string[]): Promise<void> {
  for (const folder of folders.flatMap(treeOf)) await removeGroup(folder)
}

/** Lists a cgroup and its descendants, innermost first. A system container creates cgroups of its own. */
function treeOf(folder: string): string[] {
  const entries = unlessGone(() => readdirSync(folder, { withFileTypes: true }))
  if (entries === undefined) return []
  return [...entries.flatMap((each) => (each.isDirectory() ? treeOf(join(folder, each.name)) : [])), folder]
}

/** Runs `work`, and returns undefined if it throws, because cgroups and processes can vanish at any moment. */
export function unlessGone<T>(work: () => T): T | undefined {
  try {
    return work()
  } catch {
    return undefined
  }
}

/**
 * Returns the CPU time and memory of a container. The memory excludes the inactive file cache, which Linux would drop
 * first.
 */
export function usageIn(folders: readonly string[]): Pick<ProcessUsage, 'cpuSeconds' | 'memoryBytes'> {
  const number = (name: string, pattern = /(\d+)/): number =>
    Number(pattern.exec(textIn(folders, name))?.[1] ?? 0)
  const used = number('memory.current') || number('memory.usage_in_bytes')
  return {
    cpuSeconds: number('cpuacct.usage') / 1e9 || number('cpu.stat', /^usage_usec (\d+)/m) / 1e6,
    memoryBytes: Math.max(0, used - number('memory.stat', /^inactive_file (\d+)/m)),
  }
}

/** Returns how many processes Linux has killed in the cgroups for lack of memory. Version 1 counts each group on its own. */
export const oomKillsIn = (folders: readonly string[]): number =>
  folders
    .filter((folder) => fileIn([folder], 'memory.stat') !== undefined)
    .flatMap(treeOf)
    .map((folder) => textIn([folder], 'memory.events.local') || textIn([folder], 'memory.oom_control'))
    .reduce((sum, text) => sum + Number(/^oom_kill (\d+)/m.exec(text)?.[1] ?? 0), 0)
