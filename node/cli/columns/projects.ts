/** Columns of the `project` commands and of `usage`. */
import { humanBytes } from '../../../protocols/wording/amounts.ts'
import type { ProjectDetail, ProjectView, UsageView } from '../../rpc/operations/projects.ts'
import { bytes, type Column, count, list, MIB, shownAs, view, type View, type Views } from './column.ts'

const project: Column<ProjectView>[] = [
  { key: 'name', value: (v) => v.name },
  count('cpus', (v) => v.quota.cpus),
  bytes('memory', (v) => v.quota.memoryMiB && v.quota.memoryMiB * MIB),
  bytes('disk', (v) => v.quota.diskMiB && v.quota.diskMiB * MIB),
  ...(['fleets', 'networks', 'operators'] as const).map((key) => ({
    key,
    value: (v: ProjectView) => list(v[key]),
  })),
]

export const isAbove = ({ quota }: ProjectView, { used }: ProjectDetail['sites'][number]): boolean =>
  (['cpus', 'memoryMiB', 'diskMiB'] as const).some((key) => used[key] > (quota[key] ?? Infinity))

const hours = shownAs((value: number) => value.toFixed(2), { right: true })

const usage = (...keys: readonly ('project' | 'site' | 'vm' | 'id' | 'vms')[]): View<UsageView> =>
  view<UsageView>(
    (v) => v.vm ?? v.site ?? v.project ?? '',
    [
      ...keys.map((key) => ({ key, wide: key === 'id', value: (v: UsageView) => v[key] ?? null })),
      hours('running-hours', (v) => v.runningHours),
      hours('cpu-hours', (v) => v.cpuHours),
      hours('busy-cpu-hours', (v) => v.busyCpuHours),
      hours('memory-gib-hours', (v) => v.memoryGiBHours),
      hours('disk-gib-hours', (v) => v.diskGiBHours),
      bytes('received', (v) => v.receivedBytes),
      bytes('sent', (v) => v.sentBytes),
    ],
  )

export const PROJECTS: Views = {
  project: view<ProjectView>('name', project),
  'project-detail': {
    ...view<ProjectDetail>('name', project),
    sections: (v: ProjectDetail) => ({
      'in use': v.sites.map((each) => [
        each.site,
        `vms ${each.vms}`,
        `cpus ${each.used.cpus}`,
        `memory ${humanBytes(each.used.memoryMiB * MIB)}`,
        `disk ${humanBytes(each.used.diskMiB * MIB)}`,
        isAbove(v, each) ? 'above the quota' : '',
      ]),
    }),
  },
  'project-usage': usage('project', 'vms'),
  'site-usage': usage('site', 'vms'),
  'vm-usage': usage('vm', 'project', 'site', 'id'),
}
