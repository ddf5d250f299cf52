/** At a site's leader: puts what was decided for a fleet into the site's log, and into the journal. */
import type { Done } from '../../../protocols/outcome.ts'
import type { Entry } from './rules/members.ts'
import type { SiteFleet } from '../../state/site-fleets.ts'
import type { Context } from '../../toolkit/context.ts'
import { proposeSpecCb } from '../vms/changes.ts'

/** STALE if the fleet or the VM has changed since `fleet` was read. */
export function commitEntry(
  context: Context,
  fleet: SiteFleet,
  { dropped = [], ...entry }: Entry,
  done: Done<unknown>,
): void {
  const { agreement, observation, ports } = context
  const command = { kind: 'fleet-entry', name: fleet.name, version: fleet.version, ...entry } as const
  const vm = agreement.site.state.vms[entry.change?.id ?? '']
  const report = entry.head?.report
  const committed: Done<unknown> = (outcome) => {
    if (!outcome.ok) return done(outcome)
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
    done(outcome)
  }
  const spec = entry.change?.spec
  if (vm === undefined || spec === undefined) agreement.proposeSite(command, committed)
  else proposeSpecCb(context, vm, { name: vm.name, spec }, command, committed)
}

/** A check may hold a password, and viewers read events. */
const shown = (key: string, value: unknown): string =>
  value === null ? 'absent' : key === 'health' ? 'set' : JSON.stringify(value).slice(0, 300)
