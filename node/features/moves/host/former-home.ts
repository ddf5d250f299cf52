/**
 * Makes the record of the sites that a VM has left (node/state/former-homes.ts), for a move to another site or a
 * recovery. The functions are pure.
 *
 *   the VM leaves                    its absences
 *   for a site that it is absent     lose that site and all later ones
 *   from
 *   by an evacuation or a recovery   gain the site that it leaves
 *   by any other move                are deleted, because an operator has chosen the VM's site
 */
import { compareHomes } from '../../../../protocols/epoch.ts'
import type { PeerId, VmId } from '../../../../protocols/ids.ts'
import { FORMER_HOMES_MAX } from '../../../../protocols/limits.ts'
import type { Point, Replication } from '../../../../protocols/points.ts'
import type { Absence, Anchor, Departure } from '../../../state/former-homes.ts'
import { type MeshState, takenEpoch } from '../../../state/mesh.ts'
import { absencesOf, renamed } from '../../../state/returning-vms.ts'
import { replicationOf } from '../../../state/replica-targets.ts'
import type { SiteVm } from '../../../state/site.ts'
import { hasReplicaAt, type SiteInMesh } from '../../../state/turned-rule.ts'
import { siteRule } from '../../../vm/protection/site-rule.ts'
import type { Context } from '../../../toolkit/context.ts'
import { macOf } from '../../../vm/mac.ts'
import { specOf, writeSpec } from '../../../vm/spec/stored-spec.ts'
import { type BridgeMap, nicKey, withBridges } from '../../../vm/spec/bridge-map.ts'
import { ruleForReplicas } from '../../../vm/protection/rule-kinds.ts'

type Named = { readonly name: string; readonly spec: string }

type Leaving = {
  readonly vm: VmId
  readonly from: string
  readonly to: string
  readonly host: PeerId | undefined
  readonly by: 'move' | 'evacuation' | 'recovery'
  /** The VM at the site that it leaves. */
  readonly before: Named
  /** The VM as it arrives. */
  readonly after: Named
  /** The replicas that the rule of the site `from` asks for. */
  readonly byDefault: Replication | undefined
}

/** Returns the departure for a move of a VM of this site, which arrives at the site `to` as `after`. */
export function departureFrom(
  { mesh, site, state }: SiteInMesh,
  before: SiteVm,
  after: Named,
  to: string,
  isEvacuation: boolean,
): Departure {
  const byDefault = replicationOf(mesh, site, siteRule(state.protect))
  const by = isEvacuation ? 'evacuation' : 'move'
  return departureOf(mesh, { vm: before.id, from: site, to, host: before.host, by, before, after, byDefault })
}

/** Returns the departure for a VM that this site recovers from a point of the lost site `from`. */
export function recoveredFrom(
  { agreement, config: { identity } }: Pick<Context, 'agreement' | 'config'>,
  from: string,
  point: Point,
  after: Named,
): Departure {
  // A point of an earlier version lacks the rule of its site, but that rule has asked for a replica.
  const { byDefault = { replicas: [identity.siteName] }, vm } = point
  // If the site was lost right after the VM had moved there, the point has the name and the host from before that move.
  const move = agreement.mesh.state.moves[vm]
  const isOlder =
    move?.state === 'taken' && move.to === from && compareHomes(takenEpoch(move), point.epoch) > 0
  const before = isOlder ? move : point
  const leaving = { vm, from, to: identity.site, host: before.host, by: 'recovery' } as const
  return departureOf(agreement.mesh.state, { ...leaving, before, after, byDefault })
}

function departureOf(mesh: MeshState, leaving: Leaving): Departure {
  const earlier = absencesOf(mesh, leaving.vm)
  const back = earlier.findIndex(({ site }) => site === leaving.to)
  const anchor = anchorOf(mesh, leaving, { isAbsent: earlier.length > 0, isReturn: back >= 0 })
  const absences = (): Absence[] => {
    if (back >= 0) return earlier.slice(0, back)
    // The VM's first home is the last to be forgotten.
    return leaving.by === 'move' ? [] : [...earlier.slice(0, FORMER_HOMES_MAX - 1), absenceOf(leaving)]
  }
  return { absences: absences(), ...(anchor && { anchor }) }
}

/**
 * Chooses the site for which the VM's replica targets count as written. That stays an earlier site while the VM is on
 * its way from there and back, unless an operator has named new targets meanwhile. The replicas of a site's rule go
 * along with a VM, because the destination may have no rule, and a move must not end them.
 */
function anchorOf(
  mesh: MeshState,
  { before, by, byDefault, from, host, to, vm }: Leaving,
  { isAbsent, isReturn }: Record<'isAbsent' | 'isReturn', boolean>,
): Anchor | undefined {
  const own = ruleForReplicas(specOf(before).protect)
  const replicas = own?.replicas ?? []
  const rule = own ? { replicas } : byDefault
  const old = mesh.formerHomes?.[vm]?.anchor
  if (old !== undefined && old.site !== from && old.site in mesh.sites) {
    const isUnchanged = own ? replicas.every((each) => old.rule.replicas.includes(each)) : old.isDefault
    const isOnItsWay = isAbsent || old.site === to || hasReplicaAt(mesh, old, from)
    if (isUnchanged && (isOnItsWay || rule === undefined)) return old
  }
  if (rule === undefined || rule.replicas.length === 0) return undefined
  // A site's rule stays behind when a VM goes home, where it has the rule that it had before it left.
  if (!own && isReturn) return undefined
  return { site: from, ...(host && { host }), rule, isDefault: !own, wasLost: by === 'recovery' }
}

function absenceOf({ after, before, from, host, vm }: Leaving): Absence {
  const old = specOf(before)
  const { dependsOn } = specOf(after)
  const names = [[after.name, before.name], ...old.dependsOn.map((was, at) => [dependsOn[at] ?? was, was])]
  const bridges = old.nics.flatMap(({ bridge, mac }, at) => (bridge ? [[mac ?? macOf(vm, at), bridge]] : []))
  return {
    site: from,
    ...(host && { host }),
    names: Object.fromEntries(names.filter(([now, was]) => now !== was)) as Absence['names'],
    bridges: Object.fromEntries(bridges) as Absence['bridges'],
  }
}

/**
 * Returns the map that gives each NIC its old bridge again. NICs are found by their MAC addresses, because two bridges
 * may have been mapped to one, and NICs may have been removed since.
 * @param typed The operator's own map, which takes precedence.
 */
export function bridgesBack(
  vm: { readonly id: VmId; readonly spec: string },
  { bridges }: Absence,
  typed: BridgeMap = {},
): BridgeMap {
  const changed = specOf(vm).nics.flatMap(({ bridge, mac }, at) => {
    const old = bridge && (Object.hasOwn(typed, bridge) ? typed[bridge] : bridges[mac ?? macOf(vm.id, at)])
    return old === undefined || old === bridge ? [] : [[nicKey(at), old] as const]
  })
  return Object.fromEntries(changed)
}

export type Changes = {
  readonly bridges?: BridgeMap | undefined
  /** The new names of the VM and its dependencies, keyed by their present names. */
  readonly renames?: Readonly<Record<string, string>> | undefined
}

/** Returns a VM with the name and the spec that it has at its destination. */
export function asArriving<T extends Named>(vm: T, { bridges, renames = {} }: Changes): T {
  const spec = withBridges(vm, bridges)
  const old = specOf({ spec })
  if (![vm.name, ...old.dependsOn].some((each) => renamed(renames, each) !== each)) return { ...vm, spec }
  const name = renamed(renames, vm.name)
  const dependsOn = old.dependsOn.map((each) => renamed(renames, each))
  return { ...vm, name, spec: writeSpec({ ...old, name, dependsOn }) }
}
