/** At a site's leader: puts what was decided for a fleet into the site's log, and into the journal. */
import type { Routine } from '../../base/routine.ts'
import type { SiteFleet } from '../../state/site-fleets.ts'
import { proposeSite } from '../../toolkit/logs.ts'
import { proposeSpec } from '../vms/changes.ts'
import type { Entry } from './rules/members.ts'
import type { Context } from './context.ts'

/** STALE if the fleet or the VM has changed since `fleet` was read. */
export function* commitEntry(context: Context, fleet: SiteFleet, { dropped = [], ...entry }: Entry): Routine {
  const { agreement, observation, ports } = context
  const command = { kind: 'fleet-entry', name: fleet.name, version: fleet.version, ...entry } as const
  const vm = agreement.site.state.vms[entry.change?.id ?? '']
  const report = entry.head?.report
  const spec = entry.change?.spec
  if (vm === undefined || spec === undefined) yield* proposeSite(context, command)
  else yield* proposeSpec(context, vm, { name: vm.name, spec }, command)
  for (const { files, key, site } of dropped)
    ports.events.record('vm-change-dropped', {
      vm: vm?.id ?? '',
      name: vm?.name ?? '',
      key,
      here: shown(key, site),
      files: shown(key, files),
    })
  if (report !== undefined && report !== fleet.head.report) {
    const { running, state, target: revision, why = '' } = report
    ports.events.record('fleet-site', { fleet: fleet.name, revision, state, running, why })
    observation.publishSoon()
  }
}

function shown(key: string, value: unknown): string {
  if (value === null) return 'absent'
  // A check may hold a password, and viewers read events.
  return key === 'health' ? 'set' : JSON.stringify(value).slice(0, 300)
}
