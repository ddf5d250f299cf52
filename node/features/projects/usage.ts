/** Handles `usage`: asks each host what its VMs have used (node/observation/history/usage.ts), and adds that up. */
import { refuse } from '../../../protocols/outcome.ts'
import { compare } from '../../base/collections.ts'
import { attempt, parallel, type Routine, waitFor } from '../../base/routine.ts'
import { added, AMOUNTS, keptSpan, type UsageRow } from '../../observation/history/usage.ts'
import type { UsageView } from '../../rpc/operations/projects.ts'
import { findSite } from '../../toolkit/ask-site.ts'
import { ask } from '../../toolkit/ask.ts'
import { canAsk } from '../../toolkit/lookup.ts'
import { seesSite } from '../../toolkit/own-rights.ts'
import type { Handlers } from './context.ts'

/** The timeout for reading a host's usage allows for a dial over a slow link, and for two years of records. */
const READ = { timeoutMs: 10_000 }
const HOSTS_AT_ONCE = 32

type Group = {
  readonly of: Pick<UsageView, 'project' | 'site' | 'vm' | 'id'>
  readonly vms: Set<string>
  readonly amounts: number[]
}

export const USAGE = {
  *usage(context, { params }) {
    const { agreement, observation } = context
    const { nowMs } = observation.time()
    const span = keptSpan({ sinceMs: params.sinceMs, untilMs: params.untilMs ?? nowMs }, nowMs)
    if (params.untilMs !== undefined && span.untilMs <= span.sinceMs)
      refuse({
        code: 'USAGE',
        why: '--until must be in a later hour than --since; more than 31 days ago, in a later day',
      })
    const only = params.site === undefined ? undefined : findSite(context, params.site).id
    const { peers, sites } = agreement.mesh.state
    const groups = new Map<string, Group>()
    const take = (site: string, { amounts, id, name: vm, project }: UsageRow): void => {
      if (project !== (params.project ?? project)) return
      const of = {
        project: { project },
        site: { site },
        vm: { project, site, vm, id },
      }[params.by]
      const key = { project, site, vm: `${project} ${site} ${id}` }[params.by]
      const before = groups.get(key)
      groups.set(key, {
        of,
        vms: (before?.vms ?? new Set<string>()).add(id),
        amounts: added(amounts, before?.amounts),
      })
    }
    const missing: string[] = []
    function* readHost(peer: (typeof peers)[string]): Routine {
      const site = sites[peer.site]?.name ?? peer.site
      const rows = canAsk(context, peer.id)
        ? yield* attempt(ask(context, peer.id, 'usage.read', span, READ))
        : undefined
      if (rows?.ok) for (const row of rows.value) take(site, row)
      else missing.push(`${site}/${peer.name}`)
    }
    const hosts = Object.values(peers).filter(
      ({ site }) => site === (only ?? site) && seesSite(context, site),
    )
    yield* parallel(hosts, readHost, HOSTS_AT_ONCE)
    return {
      since: new Date(span.sinceMs).toISOString(),
      until: new Date(span.untilMs).toISOString(),
      rows: [...groups].sort(([a], [b]) => compare(a, b)).map(([, group]) => shown(group)),
      missing: missing.sort(),
    }
  },

  'usage.read': ({ loadHistory: { usage } }, { params }) =>
    usage === undefined ? [] : waitFor<UsageRow[]>((done) => usage.read(params, done)),
} satisfies Handlers

function shown({ amounts, of, vms }: Group): UsageView {
  const rounded = AMOUNTS.map((key, at) => [
    key,
    Number((amounts[at] ?? 0).toFixed(key.endsWith('Bytes') ? 0 : 6)),
  ])
  return {
    ...of,
    vms: vms.size,
    ...(Object.fromEntries(rounded) as Record<(typeof AMOUNTS)[number], number>),
  }
}
