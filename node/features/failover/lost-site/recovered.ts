/** VMs that came to their present site by `site recover`, as the mesh's log has them. It forgets that when they move on. */
import type { RecoveredVm } from '../../monitoring/problems/recovered-sites.ts'
import type { Context } from '../../../toolkit/context.ts'
import { movesHome } from '../../../toolkit/arriving-vms.ts'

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
