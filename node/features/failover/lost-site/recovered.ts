/** VMs that came to their present site by `site recover`, as the mesh's log has them. It forgets that when they move on. */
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

/** `from` and `to`: names of sites. `was`: its name at `from`. */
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
