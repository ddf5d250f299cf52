/** Commits the decisions about a fleet to the site's log, and records them in the journal. Runs at a site's leader. */
import type { Routine } from '../../base/routine.ts'
import type { SiteFleet } from '../../state/fleets/site-fleets.ts'
import { proposeSite } from '../../toolkit/logs.ts'
import { proposeSpec } from '../vms/changes.ts'
import type { Entry } from './rules/members.ts'
import type { Context } from './context.ts'

/**
 * Commits one decision about a fleet to the site's log. Fails with STALE if the fleet or the VM has changed since
 * `fleet` was read.
 */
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
  // Health checks are not shown, because a check may contain a password and viewers can read events.
  return key === 'health' ? 'set' : JSON.stringify(value).slice(0, 300)
}
