/** What `fleet show` prints. */
import type { FleetSite } from '../../rpc/operations/fleet-sites.ts'
import { view, type Views } from './column.ts'

const print = (value: unknown): string => (value === null ? 'absent' : JSON.stringify(value))

export const FLEET_SITES: Views = {
  'fleet-site': {
    ...view<FleetSite>('name', [
      'name',
      'site',
      'revision',
      'target',
      'state',
      { key: 'why', isSparse: true, value: (v) => v.why || null },
      { key: 'failed', isSparse: true, value: (v) => v.failed || null },
    ]),
    sections: (v: FleetSite) => ({
      vms: v.vms.map(({ name, phase, revision, wanted }) => [name, `revision ${revision}`, phase, wanted]),
      'changed at the site': v.changes.map(({ conflict, files, key, site, vm }) => [
        vm,
        key,
        print(site),
        `files: ${print(files)}`,
        conflict ? 'conflict' : '',
      ]),
    }),
  },
}
