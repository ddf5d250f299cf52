/** Columns of fleets, their sites and their revisions. */
import type { FleetSiteView, FleetStatus, FleetView, RevisionView } from '../../rpc/operations/rollouts.ts'
import { list, shownAs, time, view, type Views } from './column.ts'

const why = { key: 'why', wide: true, isSparse: true, value: (v: { why: string }) => v.why || null } as const

const revision = shownAs((number: number, _, isBrief) => (isBrief ? `revision ${number}` : String(number)))

const fleet = view<FleetView>('name', [
  'name',
  'project',
  'state',
  revision('stable', (v) => v.stable),
  revision('candidate', (v) => v.candidate),
  { key: 'wave', value: (v) => v.wave, text: (v) => (v.wave === null ? '-' : `${v.wave}/${v.waves}`) },
  { key: 'updated', value: (v) => v.updated, text: (v) => `${v.updated}/${v.total}` },
  'failed',
  'away',
  why,
])

const member = view<FleetSiteView>('site', [
  'fleet',
  'site',
  'revision',
  'target',
  'wave',
  'state',
  'contact',
  'running',
  'changes',
  'conflicts',
  why,
])

export const ROLLOUTS: Views = {
  fleet,
  'fleet-member': member,
  'fleet-status': {
    ...fleet,
    sections({ sites }: FleetStatus) {
      const columns = member.columns
        .slice(1)
        .filter(({ key, value }) => key === 'revision' || sites.some(value))
      return {
        sites: [
          columns.map(({ key }) => key.toUpperCase()),
          ...sites.map((site) => columns.map(({ value }) => String(value(site) ?? '-'))),
        ],
      }
    },
  },
  revision: view<RevisionView>('revision', [
    'revision',
    'state',
    time('published', (v) => v.publishedAt),
    'waves',
    { key: 'images', value: (v) => list(v.images), text: (v) => list(v.images.map((id) => id.slice(0, 12))) },
    { key: 'restores', wide: true, isSparse: true, value: (v) => v.restores },
    { key: 'keepers', wide: true, value: (v) => list(v.keepers) },
    why,
  ]),
}
