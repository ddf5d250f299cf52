/** A VM as a flat list of what operators can change of it. An item of a list is an aspect of its own, so that a lost one shows. */
import type { Vm } from './shops.ts'

/** An aspect that a VM lacks reads as empty. */
export type Aspects = Readonly<Record<string, string>>

export function aspectsOf({ host, record, spec }: Vm): Aspects {
  // The site writes the first two keys, and renames dependencies along with their VMs.
  const {
    applied: _applied,
    removedDisks: _removed,
    dependsOn: _dependencies,
    disks,
    protect,
    tags = [],
    ...others
  } = spec
  const { backups = [], ...rule } = protect ?? {}
  const entries: [string, unknown][] = [
    ...Object.entries({
      ...others,
      name: record.name,
      exists: record.deleting ? '' : 'yes',
      host: host.terms.name,
      wanted: record.wanted,
    }),
    ['disks', disks.filter(({ volume }) => volume === undefined).map(({ image, media }) => [image, media])],
  ]
  for (const [key, value] of Object.entries(rule)) entries.push([`protect.${key}`, value])
  for (const { every, to } of backups) entries.push([`backup ${to}`, every])
  for (const { volume } of disks) if (volume !== undefined) entries.push([`volume ${volume}`, 'yes'])
  for (const tag of tags) entries.push([`tag ${tag}`, 'yes'])
  return Object.fromEntries(
    entries.map(([key, value = '']) => [key, typeof value === 'string' ? value : JSON.stringify(value)]),
  )
}
