/** Defines the problem of what has not followed VMs to a spare or to another site (node/state/estates.ts). */
import { describeAssets } from '../../../rpc/asset-text.ts'
import type { PeerView } from '../../../rpc/views.ts'
import type { Asset, LeftBehind } from '../../../state/estate-records.ts'
import { assetsOf } from '../../../state/estates.ts'
import { homeOf, type MeshState } from '../../../state/mesh.ts'
import { networkNamed } from '../../../state/networks.ts'
import type { SiteState } from '../../../state/site.ts'
import { specOf } from '../../../vm/spec/stored-spec.ts'
import { isSetting, replaces } from '../../../toolkit/assets.ts'
import { isOut, type Known, type Remedy, row } from './row.ts'

const DAY_MS = 86_400_000
/** The time for which an asset is reported, unless it comes back. Nothing tells when the files of a folder have. */
const reportedMs = ({ kind }: Asset): number => (kind === 'folder' ? DAY_MS : 7 * DAY_MS)

/** Returns the recorded assets that are still missing. */
export function findLeftBehind(
  mesh: MeshState,
  { nowMs, peers, vms }: Pick<Known, 'nowMs' | 'peers' | 'vms'>,
  logOf: (site: string) => SiteState | undefined,
): LeftBehind[] {
  function isMissing(lost: LeftBehind): boolean {
    const { kind, name, of, site, to, vm: id } = lost
    if (id !== undefined) {
      const vm = logOf(mesh.sites[homeOf(mesh, id).site]?.name ?? '')?.vms[id]
      const isBack = kind === 'device' && vm !== undefined && specOf(vm).devices?.includes(name) === true
      return !isBack && vms.some((each) => each.id === id)
    }
    const serves = (peer: PeerView): boolean =>
      !isOut(peer) &&
      (kind === 'laptop' || [site, to].includes(mesh.peers[peer.id]?.site ?? '')) &&
      assetsOf(mesh, peer.id).some((each) => replaces(each, lost))
    return (isSetting(lost) || networkNamed(mesh, of) !== undefined) && !peers.some(serves)
  }
  return (mesh.leftBehind ?? []).filter((each) => nowMs - each.atMs < reportedMs(each) && isMissing(each))
}

const REMEDIES: Record<Asset['kind'], (asset: Asset) => Remedy & { readonly text: string }> = {
  port: ({ name, of, target = '' }) => ({
    text: 'No host of the site publishes the port, so its clients get no answer.',
    next: ['network', 'publish', of, target, '--port', name],
    does: 'publish it at this host',
  }),
  route: ({ of }) => ({
    text: 'No host of the site routes its LAN into the network.',
    next: ['network', 'route', of],
    does: 'open the route at this host',
  }),
  laptop: ({ of }) => ({
    text: 'No host that answers has the key that its file names. It connects again when its old host is back, or a spare has got that key. Otherwise it needs a new file.',
    next: ['network', 'join', of],
    does: 'make a new file',
  }),
  folder: ({ of, vm = of }) => ({
    text: 'Replicas hold no folder of a host, so the container sees what its new host has there. Copy the files into that folder.',
    next: ['vm', 'show', vm],
    does: 'see its host and its mounts',
  }),
  device: ({ name, of, vm = of }) => ({
    text: 'The VM was recovered without its devices.',
    next: ['vm', 'set', vm, '--device', name],
    does: 'give it the device again, once its host has one of that name',
  }),
  alerts: () => ({
    text: "Their targets were in the lost host's configuration, so nobody hears of the next failure. Add `alerts` to the configuration of a host, and restart its peer.",
    next: ['alert', 'test'],
    does: 'check the alerts of this host',
  }),
  ping: () => ({
    text: 'Only the lost host had the URL, so its monitor hears of no backup. Give the URL again with --ping, in godwit site protect or vm backup.',
    next: ['site', 'protect'],
    does: "see the site's repositories",
  }),
}
const remedyOf = (asset: Asset) => REMEDIES[asset.kind](asset)

export const LEFT_BEHIND = {
  'left-behind': row<LeftBehind>({
    level: 'act',
    isApart: true,
    of: (known) => known.leftBehind ?? [],
    title: (assets) => `Left behind with a lost host: ${describeAssets(assets)}`,
    text: ([asset]) => remedyOf(asset).text,
    since: ({ atMs }) => atMs,
    next: ([asset]) => ['godwit', ...remedyOf(asset).next],
    does: ([asset]) => remedyOf(asset).does,
  }),
}
