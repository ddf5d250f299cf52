/**
 * Interprets the leases of VMs that fail over between sites (protocols/site-leases.ts). This is part of the state
 * machines, so a change needs a feature level.
 */
import { because, type Reason } from '../../protocols/causes.ts'
import { compareHomes } from '../../protocols/epoch.ts'
import type { PeerId, VmId } from '../../protocols/ids.ts'
import type { MeshArming } from '../../protocols/site-leases.ts'
import { homeOf, type MeshState } from './mesh.ts'
import { generationOf } from './recovery.ts'
import { namesSigners } from './access/signers.ts'
import { isLimited } from './access/site-rights.ts'
import type { SiteState, SiteVm } from './site.ts'

export type Armed = MeshArming & { readonly vm: VmId; readonly holder: PeerId }

/**
 * Returns the arming under which the holder may take a VM. An arming ends when the VM changes its home. It also ends
 * with a recovery of the mesh's log, which may have lost the disarming.
 */
export function armedIn(mesh: MeshState, vm: VmId): Armed | undefined {
  const arming = mesh.armings?.[vm]
  if (arming?.holder === undefined || arming.generation !== generationOf(mesh)) return undefined
  const isOfHome = compareHomes(arming.epoch, homeOf(mesh, vm).epoch) === 0
  return isOfHome ? { ...arming, vm, holder: arming.holder } : undefined
}

export const allArmed = (mesh: MeshState): Armed[] =>
  Object.keys(mesh.armings ?? {}).flatMap((vm) => armedIn(mesh, vm) ?? [])

/** Returns the armings under which a peer may take VMs. */
export const armedAt = (mesh: MeshState, holder: PeerId): Armed[] =>
  allArmed(mesh).filter((armed) => armed.holder === holder)

/**
 * Returns why a site can neither lose a VM to an automatic takeover nor take one over. Nobody is there to sign a
 * takeover, and a limited site is not trusted to place a VM at another site or to take one.
 */
export function whyNoSiteFailover(mesh: MeshState, site = ''): Reason | undefined {
  const name = mesh.sites[site]?.name ?? site
  if (namesSigners(mesh, site))
    return because('other', `${name} has signers, and nobody can sign an automatic takeover`)
  return isLimited(mesh, site)
    ? because('other', `${name} is a limited site, and both sites must be trusted`)
    : undefined
}

/**
 * Marks the lease of a VM that another host of its site has just taken over, if the site's log was recovered since the
 * earlier host last stated its terms. That host may have had a lease which the log has lost.
 */
export function doubtLease(state: SiteState, vm: SiteVm): void {
  const siteGeneration = generationOf(state)
  const { lease } = vm
  if ((lease?.siteGeneration ?? 0) === siteGeneration) return
  if (lease === undefined && (JSON.parse(vm.spec) as { failover?: string }).failover !== 'site') return
  const meshGeneration = lease?.meshGeneration ?? 0
  vm.lease = { epoch: vm.epoch, n: 0, state: 'doubted', meshGeneration, siteGeneration }
}
