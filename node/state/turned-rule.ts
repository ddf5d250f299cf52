/**
 * Turns replication round for a VM that has arrived where its replica was. The functions are pure.
 *
 *   a target that was written at another site names     the replica goes to
 *   the VM's present site, or a peer of it              that other site, the anchor (former-homes.ts)
 *   anything else                                       the target
 *
 *   a target names the VM's host, since a move or       the VM's former host, or else another host of the site
 *   a takeover inside the site
 *
 * Invariant: a limited site that a VM has left gets no replica of it that an operator has not asked for since. A shop
 * that went dark may have been stolen. The target is *held* until `site return`.
 */
import type { PeerId, VmId } from '../../protocols/ids.ts'
import { REPLICA_TARGETS_MAX } from '../../protocols/limits.ts'
import { DEFAULT_RPO, isSynchronous, rpoMsOf } from '../vm/protection/protection.ts'
import { ruleInForce } from '../vm/protection/rule-kinds.ts'
import { siteRule } from '../vm/protection/site-rule.ts'
import { protection, type Protection } from '../vm/spec/spec-protection.ts'
import { specOf } from '../vm/spec/stored-spec.ts'
import type { Anchor, FormerHome } from './former-homes.ts'
import { type MeshState, peersOfSite } from './mesh.ts'
import { fullName } from './peer-names.ts'
import { nearTo, peersNamed, siteOfTarget } from './replica-targets.ts'
import { isLimited } from './access/site-rights.ts'
import { isWitness, type SiteState } from './site.ts'

/** The state of the mesh, and the id and the state of the VM's site. */
export type SiteInMesh = { readonly mesh: MeshState; readonly site: string; readonly state: SiteState }
/** A VM's record or its grant. Callers pass it as it is, because parsed specs are cached for each such object. */
export type RuledVm = { readonly spec: string } & ({ readonly id: VmId } | { readonly vm: VmId })

const idOf = (vm: RuledVm): VmId => ('id' in vm ? vm.id : vm.vm)

export type Turned = {
  readonly rule: Protection
  /** The targets in `rule` that stand for the VM's former site. */
  readonly former: readonly string[]
  /** The name of the former site, if its targets are held. */
  readonly heldAt?: string
  /** The target in `rule` that stands for the VM's own host. */
  readonly heir?: string
}

/** Returns a VM's rule in force before it is turned round. */
export function writtenRule(place: SiteInMesh, vm: RuledVm): Protection {
  return ruleInForce(specOf(vm).protect, defaultRule(place, vm), nearTo(place.mesh, place.site))
}

/** Returns the rule of a VM's site, together with the replicas that the VM had by the rule of its former site. */
export function defaultRule({ mesh, site, state }: SiteInMesh, vm: RuledVm): Protection {
  const here = siteRule(state.protect)
  const anchor = mesh.formerHomes?.[idOf(vm)]?.anchor
  if (anchor?.isDefault !== true || anchor.site === site) return here
  const brought = protection.safeParse(anchor.rule).data
  if (brought === undefined || isSynchronous(brought)) return here
  const replicas = [...new Set([...(brought.replicas ?? []), ...(here.replicas ?? [])])]
  const key = isSynchronous(here) ? 'remoteRpo' : 'rpo'
  const isStricter = here.replicas !== undefined && rpoMsOf({ rpo: here[key] }) < rpoMsOf(brought)
  const history = here.every === undefined && here.replicas === undefined && brought
  const rpo = !isStricter && { [key]: brought.rpo ?? DEFAULT_RPO }
  return { ...history, ...here, ...rpo, replicas: replicas.slice(0, REPLICA_TARGETS_MAX) }
}

export function turnedRule(place: SiteInMesh, vm: RuledVm): Turned {
  const { mesh, site, state } = place
  const known = mesh.formerHomes?.[idOf(vm)]
  const turned = betweenSites(mesh, site, known, writtenRule(place, vm))
  const record = state.vms[idOf(vm)]
  const hasArrived = record !== undefined && (record.formerHost ?? known) !== undefined
  return hasArrived ? { ...turned, ...insideSite(place, record, turned.rule) } : turned
}

/** Turns the rule of a VM that is at the site `site`, or is about to arrive there. */
export function betweenSites(
  mesh: MeshState,
  site: string,
  { anchor, isCleared }: Partial<FormerHome> = {},
  rule: Protection,
): Turned {
  const home = anchor && anchor.site !== site ? mesh.sites[anchor.site] : undefined
  if (anchor === undefined || home === undefined || rule.replicas === undefined) return { rule, former: [] }
  const isAt = (at: string, target: string): boolean =>
    anchor.rule.replicas.includes(target) && siteOfTarget(mesh, target, home.id) === at
  const others = rule.replicas.filter((target) => !isAt(site, target))
  // Two targets at one site could choose the same holder, and would then cancel each other's transfers.
  const isNamed = others.some((target) => siteOfTarget(mesh, target, site) === home.id)
  const added = others.length < rule.replicas.length && !isNamed ? [home.name] : []
  const former = [...added, ...others.filter((target) => anchor.wasLost && isAt(home.id, target))]
  // A site without peers cannot return, so its VM is reported as one that needs another holder.
  const mayReturn = former.length > 0 && peersOfSite(mesh, home.id).length > 0
  const isHeld = mayReturn && isLimited(mesh, home.id) && isCleared !== true
  return { rule: { ...rule, replicas: [...added, ...others] }, former, ...(isHeld && { heldAt: home.name }) }
}

/** Whether the anchor's rule has a replica at the site `site`. */
export const hasReplicaAt = (mesh: MeshState, anchor: Pick<Anchor, 'rule' | 'site'>, site: string): boolean =>
  anchor.rule.replicas.some((target) => siteOfTarget(mesh, target, anchor.site) === site)

function insideSite(
  { mesh, site, state }: SiteInMesh,
  { formerHost = '', host }: { readonly host: PeerId; readonly formerHost?: PeerId },
  rule: Protection,
): Pick<Turned, 'heir' | 'rule'> {
  // With `rpo: 0` a target in the site names the standby, and the two hosts swap their roles (`pointRuleOf`).
  if (rule.replicas === undefined || isSynchronous(rule)) return { rule }
  const alone = rule.replicas.map((target) => peersNamed(mesh, target, site).join())
  if (!alone.includes(host)) return { rule }
  const other = [formerHost, ...Object.keys(state.hosts).toSorted()].find(
    (peer) => mesh.peers[peer]?.site === site && !isWitness(state.hosts[peer]) && !alone.includes(peer),
  )
  const heir = other && fullName(mesh, other)
  if (!heir) return { rule }
  const replicas = rule.replicas.map((target, at) => (alone[at] === host ? heir : target))
  return { rule: { ...rule, replicas: [...new Set(replicas)] }, heir }
}
