/** Checks that the recovery of a site's log after the death of a host keeps each VM that a living peer's copy had. */
import { siteGroupOf } from '../../../node/state/genesis.ts'
import { deletedUnder } from '../../../node/state/site.ts'
import type { SimHost } from '../../host.ts'
import type { Flag } from '../orders.ts'
import type { Shops } from '../shops.ts'

/** The running peer that has applied the most entries of a site's log, and the VMs in that log. */
export type NewestLog = {
  readonly holder: SimHost
  readonly generation: number
  readonly vms: readonly { readonly id: string; readonly name: string }[]
}

/** Looks into all running peers. Among equal logs, that of a host of the site is returned. */
export function findNewestLog(shops: Shops, site: string): NewestLog | undefined {
  const [newest] = [...shops.up(site), ...shops.up()]
    .flatMap((holder) => {
      const context = holder.node?.context
      const log =
        holder.terms.site === site
          ? context?.agreement.site
          : context?.copies.get(siteGroupOf({ siteName: site }))
      return log !== undefined && log.appliedIndex > 0 ? { holder, log } : []
    })
    .toSorted((a, b) => b.log.generation - a.log.generation || b.log.appliedIndex - a.log.appliedIndex)
  if (newest === undefined) return undefined
  const { generation, state } = newest.log
  return {
    holder: newest.holder,
    generation,
    vms: Object.values(state.vms).map(({ id, name }) => ({ id, name })),
  }
}

/** @param before The newest log before the recovery. */
export function checkRecovered(shops: Shops, flag: Flag, site: string, before: NewestLog | undefined): void {
  const state = shops.stateOf(site)
  if (before === undefined || state === undefined || (state.recovery?.generation ?? 0) <= before.generation)
    return
  for (const { id, name } of before.vms)
    if (state.vms[id] === undefined && deletedUnder(state, id) === undefined && !shops.vms().has(id))
      flag(
        'older log',
        `${site}/${name}`,
        `the recovered log lacks it, although ${before.holder.terms.name} had it`,
      )
}
