/** Warns of a move that takes a VM to the host or the site of its own replica. */
import type { PeerId } from '../../../protocols/ids.ts'
import type { MeshState } from '../../state/mesh.ts'
import { fullName } from '../../state/peer-names.ts'
import { holdersFor } from '../../state/replica-targets.ts'
import { isSynchronous } from '../../vm/protection.ts'
import type { Protection } from '../../vm/spec-protection.ts'

type Move = { readonly name: string; readonly from: PeerId; readonly to: PeerId }

export function replicaWarnings(mesh: MeshState, { from, name, to }: Move, rule: Protection = {}): string[] {
  const site = mesh.peers[from]?.site ?? ''
  const toSite = mesh.peers[to]?.site ?? ''
  const { replicas = [] } = rule
  return replicas.flatMap((target) => {
    const holders = holdersFor(mesh, target, { site })
    if (!holders.ok || !holders.value.includes(to)) return []
    const isOnlyHolder = holders.value.length === 1
    // Within the site, another host becomes the standby or takes the replica without a command.
    if (toSite === site && (isSynchronous(rule) || !isOnlyHolder)) return []
    const flags = replicas.map((each) => `--replica ${each === target ? fullName(mesh, from) : each}`)
    return (
      `${target} holds the replica of ${name}, which then no longer protects it against the loss of its ${isOnlyHolder ? 'host' : 'site'}. ` +
      `If it is to stay there: godwit vm protect ${mesh.sites[toSite]?.name}/${name} ${flags.join(' ')}`
    )
  })
}
