/** `usage`: asks each host what its VMs have used (node/observation/history/usage.ts), and adds that up. */
import { ok } from '../../../protocols/outcome.ts'
import { compare } from '../../base/collections.ts'
import { all } from '../../base/tasks.ts'
import { added, AMOUNTS, keptSpan, type UsageRow } from '../../observation/history/usage.ts'
import type { UsageView } from '../../rpc/operations/projects.ts'
import type { HandlersCb } from '../../toolkit/context.ts'
import { refuse } from '../../toolkit/old/forwarding.ts'
import { findSite } from '../../toolkit/old/ask-site.ts'
import { canAsk } from '../../toolkit/lookup.ts'

/** A dial over a slow link, and two years of records. */
const ASKED = { atOnce: 32, timeoutMs: 10_000 }

type Group = {
  readonly of: Pick<UsageView, 'project' | 'site' | 'vm' | 'id'>
  readonly vms: Set<string>
  readonly amounts: number[]
}

export const USAGE = {
  usage(context, { params, done }) {
    const { agreement, ports } = context
    const nowMs = Math.floor(ports.clock.wallMs())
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
    const ask = (peer: (typeof peers)[string], silent: (hosts: string[]) => void): void => {
      const site = sites[peer.site]?.name ?? peer.site
      if (!canAsk(context, peer.id)) return silent([`${site}/${peer.name}`])
      context.rpc.call(
        peer.id,
        'usage.read',
        span,
        (rows) => {
          for (const row of rows.ok ? rows.value : []) take(site, row)
          silent(rows.ok ? [] : [`${site}/${peer.name}`])
        },
        { timeoutMs: ASKED.timeoutMs },
      )
    }
    const answer = (silent: string[][]): void =>
      done(
        ok({
          since: new Date(span.sinceMs).toISOString(),
          until: new Date(span.untilMs).toISOString(),
          rows: [...groups].sort(([a], [b]) => compare(a, b)).map(([, group]) => shown(group)),
          missing: silent.flat().sort(),
        }),
      )
    all(
      Object.values(peers).filter(({ site }) => site === (only ?? site)),
      ask,
      answer,
      ASKED.atOnce,
    )
  },

  'usage.read': ({ loadHistory: { usage } }, { params, done }) =>
    usage === undefined ? done(ok([])) : usage.read(params, done),
} satisfies HandlersCb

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
