/**
 * Flattens a VM into *aspects*: the properties that operators can change. Each item of a list is an aspect of its own,
 * so that a lost item is noticed.
 */
import type { Vm } from './shops.ts'

/** A VM's changeable properties by name. A property that the VM lacks counts as an empty string. */
export type Aspects = Readonly<Record<string, string>>

type Described = Pick<Vm, 'host' | 'spec'> & {
  readonly record: Pick<Vm['record'], 'deleting' | 'name' | 'wanted'>
}

export function aspectsOf({ host, record, spec }: Described): Aspects {
  // Three keys are left out because the site changes them itself: it writes `applied` and `removedDisks`, and updates
  // `dependsOn` when a VM is renamed.
  const {
    applied: _applied,
    removedDisks: _removed,
    dependsOn: _dependencies,
    disks,
    protect,
    tags = [],
    ...others
  } = spec
  const { backups = [], remoteRpo, rpo, ...written } = protect ?? {}
  // The standby and the age limit of the replicas share the key `rpo`, and are separate aspects.
  const rule = { ...written, standby: rpo === '0' ? 'yes' : '', age: rpo === '0' ? remoteRpo : rpo }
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
