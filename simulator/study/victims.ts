/**
 * Chooses the host or site that loses power. Unless `--target` names it, a host or site whose loss takes VMs down is
 * preferred.
 */
import type { SimHost } from '../host.ts'
import type { MeshPlan } from '../plan/mesh-plan.ts'
import type { Scene } from './scene.ts'
import { meshLeader } from './watch.ts'

/** The value of `--target` that means the mesh's leader, unless a site has that name. */
const LEADER = 'leader'

/**
 * Returns why `target` is invalid, or `undefined` if it is valid. With `takesPeers`, a target such as `hq/2` names the
 * second peer of hq.
 */
export function whyNoTarget(
  { sites }: MeshPlan,
  target: string | undefined,
  takesPeers: boolean,
): string | undefined {
  if (target === undefined || target === LEADER) return undefined
  const [name, peer] = takesPeers ? target.split(/\/(.*)/s) : [target]
  const site = sites.find((each) => each.name === name)
  if (site === undefined) return `no site is called ${name}`
  const isThere = peer === undefined || (/^[1-9]\d*$/.test(peer) && Number(peer) <= site.peers)
  return isThere ? undefined : `${name} has the hosts ${name}/1 to ${name}/${site.peers}`
}

/**
 * Returns the hosts that are to lose power. It prefers a host or site with protected VMs, then one with any VMs. Ties
 * go to the mesh's leader, and then to the candidate with the most VMs.
 */
export function victimOf(scene: Scene, what: 'host' | 'site', target: string | undefined): SimHost[] {
  const { cluster, plan } = scene
  const leader = meshLeader(scene)
  const [site = '', peer] = target?.split('/') ?? []
  const isSite = plan.sites.some(({ name }) => name === site)
  const hosts = isSite
    ? cluster.hostsOf(site)
    : target === LEADER
      ? cluster.hosts.filter((host) => host === leader)
      : cluster.hosts
  const named = peer === undefined ? hosts : hosts.slice(Number(peer) - 1, Number(peer))
  const placed = scene.vms.map((vm) => ({ host: scene.hostOf(vm.id ?? ''), protect: vm.plan.protect }))
  const ranked = named.map((host) => {
    const group = what === 'host' ? [host] : cluster.hostsOf(host.terms.site)
    const vms = placed.filter((vm) => vm.host !== undefined && group.includes(vm.host))
    const survives = vms.some(({ protect }) =>
      what === 'host' ? protect !== undefined : protect?.replicas.some((name) => name !== host.terms.site),
    )
    const rank = [
      Number(survives),
      Number(vms.length > 0),
      Number(group.some((each) => each === leader)),
      vms.length,
    ]
    return { group, rank }
  })
  const [first] = ranked.toSorted(
    (a, b) => b.rank.map((each, at) => each - (a.rank[at] ?? 0)).find((by) => by !== 0) ?? 0,
  )
  return first?.group ?? []
}
