/**
 * Lists the VMs that `site recover` has brought to their present site, according to the mesh's log. The log forgets a
 * recovery when the VM moves to another site.
 */
import { movesHome } from '../../../toolkit/arriving-vms.ts'
import type { Context } from '../context.ts'

export function recoveredVms({ agreement: { mesh } }: Context): RecoveredVm[] {
  const nameOf = (site: string): string => mesh.state.sites[site]?.name ?? 'a removed site'
  return movesHome(mesh.state).flatMap(({ from, host, name, recovered, to, vm: id, wanted }) => {
    if (recovered === undefined) return []
    const { atMs, lostMs, was } = recovered
    return [
      { id, name, was, from: nameOf(from), to: nameOf(to), host, start: wanted === 'running', atMs, lostMs },
    ]
  })
}

/** A recovered VM. `from` and `to` are site names, and `was` is the name that the VM had at `from`. */
export type RecoveredVm = {
  readonly id: string
  readonly name: string
  readonly was: string
  readonly from: string
  readonly to: string
  readonly host: string
  readonly start: boolean
  readonly atMs: number
  readonly lostMs: number
}
