/** Builds the text that `godwit status` shows for a day after `site recover` has taken over the VMs of a lost site. */
import { listed } from '../../../base/text.ts'
import type { RecoveredVm } from '../../failover/lost-site/recovered.ts'

export const RECOVERED_MS = 24 * 3_600_000

const distinct = (names: readonly string[]): string => listed([...new Set(names)])

export const recoveredTitle = (vms: readonly RecoveredVm[]): string =>
  `${vms.length === 1 ? vms[0]?.was : `${vms.length} VMs`} of ${distinct(vms.map(({ from }) => from))} ${vms.length === 1 ? 'was' : 'were'} recovered at ${distinct(vms.map(({ to }) => to))}`

/** @param isBack Whether the lost site answers again. */
export function recoveredText(vms: readonly RecoveredVm[], isBack: boolean): string {
  const site = distinct(vms.map(({ from }) => from))
  const losses = vms.map(({ lostMs, name }) => `${name} lacks the last ${Math.ceil(lostMs / 1_000)} s`)
  const old = isBack
    ? `${site} is back: it ends its guests, and keeps their disks as recovery points.`
    : `If ${site} is only cut off, its guests run there too until it is back.`
  return `An operator has forced that, which is unsafe: ${listed(losses)}. ${old} Nothing moves back by itself.`
}
