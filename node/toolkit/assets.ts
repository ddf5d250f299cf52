/** Finds the assets that do not follow a VM to another host, and records them for `godwit status`. */
import { PROTECTED_SITES } from '../../protocols/features.ts'
import type { PeerId, VmId } from '../../protocols/ids.ts'
import { LEFT_BEHIND_MAX } from '../../protocols/limits.ts'
import type { Routine } from '../base/routine.ts'
import type { Asset } from '../state/estate-records.ts'
import { assetsOf, isSameAsset } from '../state/estates.ts'
import { type MeshState, peersOfSite } from '../state/mesh.ts'
import type { Context } from './context.ts'
import { proposeMesh } from './logs.ts'
import { foldersOf, pinsOf } from '../vm/host-offers.ts'
import { specOf } from '../vm/spec/stored-spec.ts'

export function assetsOfVm(vm: VmId, described: { readonly spec: string }): Asset[] {
  const spec = specOf(described)
  return [
    ...foldersOf(spec).map((name): Asset => ({ kind: 'folder', name, of: spec.name, vm })),
    ...[...new Set([...(spec.devices ?? []), ...pinsOf(spec)])].map((name): Asset => ({
      kind: 'device',
      name,
      of: spec.name,
      vm,
    })),
  ]
}

/** Returns the hosts of a lost site, with the removed ones that have no heir. Those that were stolen are left out. */
export const lostHostsOf = (mesh: MeshState, site: string): PeerId[] => [
  ...peersOfSite(mesh, site),
  ...Object.values(mesh.removed ?? {}).flatMap(({ id, isStolen, site: at }) =>
    at === site && !isStolen && mesh.estates?.[id]?.heir === undefined ? id : [],
  ),
]

/** Whether an asset is a setting of a host, which another host can have in its place. */
export const isSetting = ({ kind }: Asset): boolean => kind === 'alerts' || kind === 'ping'

/** Whether an asset of a host does what `lost` did. */
export const replaces = (present: Asset, lost: Asset): boolean =>
  isSetting(lost) ? present.kind === lost.kind : isSameAsset(present, lost)

/** Returns the assets of a lost site's hosts that the site `to` has no match for. */
export function lackedAt(mesh: MeshState, site: string, to: string): Asset[] {
  const present = peersOfSite(mesh, to).flatMap((host) => assetsOf(mesh, host))
  const lacked: Asset[] = []
  for (const lost of lostHostsOf(mesh, site).flatMap((host) => assetsOf(mesh, host)))
    if (![...present, ...lacked].some((each) => replaces(each, lost))) lacked.push(lost)
  return lacked
}

export function* recordLeft(context: Context, site: string, to: string, all: readonly Asset[]): Routine {
  if (all.length === 0 || context.agreement.mesh.level < PROTECTED_SITES) return
  const atMs = Math.round(context.ports.clock.wallMs())
  yield* proposeMesh(context, { kind: 'assets-left', site, to, atMs, assets: all.slice(0, LEFT_BEHIND_MAX) })
}
