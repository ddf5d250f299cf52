/**
 * Builds what `godwit status` shows for a day after `site recover`, `vm failover` or an automatic failover has taken over the VMs of a lost site, and for a day
 * after that site has returned.
 */
import { SITE_LEASE_MS } from '../../../../protocols/limits.ts'
import { listed } from '../../../base/text.ts'
import type { RecoveredVm } from '../../failover/lost-site/recovered.ts'
import type { Cases, Known, Remedy } from './row.ts'

export const RECOVERED_MS = 24 * 3_600_000

const distinct = (names: readonly string[]): string => listed([...new Set(names)])

export const recoveredTitle = (vms: readonly RecoveredVm[]): string =>
  `${vms.length === 1 ? vms[0]?.was : `${vms.length} VMs`} of ${distinct(vms.map(({ from }) => from))} ${vms.length === 1 ? 'was' : 'were'} recovered at ${distinct(vms.map(({ to }) => to))}`

const isBack = ({ backMs }: RecoveredVm): boolean => backMs !== undefined

export function recoveredText(vms: readonly RecoveredVm[]): string {
  const site = distinct(vms.map(({ from }) => from))
  // A loss of 0 is never shown, because the guests may have written after their site was last heard.
  const losses = vms.map(
    ({ lostMs, name }) => `${name} lacks about the last ${Math.max(1, Math.round(lostMs / 1_000))} s`,
  )
  const isAutomatic = vms.every((vm) => vm.isAutomatic)
  // The losses count until the last renewal. A guest that was cut off has written on until its lease ended.
  const more = isAutomatic
    ? `, and up to ${SITE_LEASE_MS / 1_000} s more unless ${site} lost power`
    : `, and whatever was written at ${site} after it fell silent`
  const ifCutOff = `If ${site} is only cut off, its guests ${isAutomatic ? 'are frozen there' : 'run there too until it is back'}.`
  const back = vms.every(({ from }) => from === site)
    ? `${site} is back: it ends its guests, and keeps their disks as recovery points.`
    : `${site} are back: they end their guests, and keep the disks as recovery points.`
  const old = vms.every(isBack) ? back : ifCutOff
  const how = isAutomatic
    ? `${site} has stopped renewing the lease`
    : 'An operator has forced that, which is unsafe'
  return `${how}: ${listed(losses)}${more}. ${old} Nothing moves back by itself.`
}

/**
 * Advises the way back once the old site answers. The VMs are that site's own data, even if it is limited. Further such
 * sites are named too, because the return of the first may be refused for good.
 */
export function forRecovered(vms: Cases<RecoveredVm>, { sites }: Known): Remedy {
  const [site, ...others] = new Set(vms.filter((vm) => isBack(vm) && vm.isAway).map(({ from }) => from))
  if (site === undefined) {
    const [{ name, to }] = vms
    return {
      next: ['godwit', 'vm', 'points', `${to}/${name}`],
      does: 'see its points, also those that the old site has kept',
    }
  }
  const isLimited = (each: string): boolean =>
    sites.some(({ limited, name }) => name === each && limited !== undefined)
  const ifYours = (...named: string[]): string =>
    named.some(isLimited) ? ', if you know that its hosts are still yours' : ''
  const likewise = others.length === 0 ? '' : `; do the same for ${listed(others)}${ifYours(...others)}`
  return {
    next: ['godwit', 'site', 'return', site],
    does: `move the VMs of ${site} back${ifYours(site)}${likewise}`,
  }
}
