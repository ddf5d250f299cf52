/**
 * What a lost host leaves to its heir, which is the host that takes its place (node/features/estates/). State machines
 * read this file, so it is frozen.
 *
 *   a host's ingress ──it is removed by force, or replaced──▶ parked ──its heir joins──▶ the heir's ports and route
 *                                                                └──the heir has opened their key──▶ the heir's laptops
 *
 * Invariants: a parked ingress is closed, and keeps its addresses. Nothing of a stolen host is opened again.
 */
import type { PeerId } from '../../protocols/ids.ts'
import { ENTRY_HOSTS_MAX, LEFT_BEHIND_MAX } from '../../protocols/limits.ts'
import type { Asset, LeftBehind } from './estate-records.ts'
import type { MeshState } from './mesh.ts'
import { entriesOf, type Entry } from './network-entries.ts'
import { giveBack, type MeshNetwork, networksOf } from './networks.ts'

export const isSameAsset = (one: Asset, other: Asset): boolean =>
  one.kind === other.kind && one.name === other.name && one.of === other.of

export function noteLeft(
  state: MeshState,
  assets: readonly Asset[],
  loss: Omit<LeftBehind, keyof Asset>,
): void {
  if (assets.length === 0) return
  const isAgain = (old: LeftBehind): boolean =>
    old.site === loss.site && assets.some((each) => isSameAsset(each, old))
  const earlier = (state.leftBehind ?? []).filter((old) => !isAgain(old))
  state.leftBehind = [...assets.map((each) => ({ ...each, ...loss })), ...earlier].slice(0, LEFT_BEHIND_MAX)
}

/** Returns a host's ingress to each network, whether it is open or parked. */
export const ingressOf = (state: MeshState, host: PeerId): [MeshNetwork, Entry][] =>
  networksOf(state).flatMap((network) => {
    const found = network.entries?.[host] ?? state.estates?.[host]?.parked?.[network.id]
    return found === undefined ? [] : [[network, found]]
  })

/** Returns the assets that the mesh's log knows of a host. */
export function assetsOf(state: MeshState, host: PeerId): Asset[] {
  const assets: Asset[] = []
  for (const [{ name: of }, { lan, laptops, ports }] of ingressOf(state, host)) {
    for (const { name: to, port, protocol, targetPort } of ports)
      assets.push({ kind: 'port', name: `${port}/${protocol}`, of, target: `${to}:${targetPort}` })
    if (lan !== undefined) assets.push({ kind: 'route', name: '', of })
    for (const laptop of laptops?.all ?? []) assets.push({ kind: 'laptop', name: laptop.name, of })
  }
  const record = state.peers[host] ?? state.removed?.[host]
  const { hasAlerts, hasPings } = state.estates?.[host]?.will ?? {}
  if (record !== undefined && hasAlerts === true) assets.push({ kind: 'alerts', name: '', of: record.name })
  if (record !== undefined && hasPings === true) assets.push({ kind: 'ping', name: '', of: record.name })
  return assets
}

/** Whether the heir of a host would get an asset of this kind. */
export function isInherited(state: MeshState, host: PeerId, kind: Asset['kind']): boolean {
  if (state.removed?.[host]?.isStolen === true) return false
  if (kind === 'laptop') return state.estates?.[host]?.will.laptopKeys !== undefined
  return kind === 'port' || kind === 'route'
}

export function park(state: MeshState, host: PeerId): void {
  for (const [network, open] of ingressOf(state, host)) {
    const own = ((state.estates ??= {})[host] ??= { will: {} })
    own.parked = { ...own.parked, [network.id]: open }
    delete network.entries?.[host]
  }
}

/** Gives the ports and routes of a removed host to a host that has just joined. Its laptops count as left until they follow. */
export function inherit(state: MeshState, host: PeerId, heir: PeerId, atMs: number): void {
  const own = state.estates?.[host]
  const site = state.removed?.[host]?.site
  if (own === undefined || own.heir !== undefined || site === undefined) return
  const left = assetsOf(state, host).filter(
    ({ kind }) => kind === 'laptop' || !isInherited(state, host, kind),
  )
  noteLeft(state, left, { site, to: site, atMs })
  if (!isInherited(state, host, 'port')) return endEstate(state, host)
  for (const [network, { laptops, ...open }] of ingressOf(state, host)) {
    const awaitsKey = laptops !== undefined && isInherited(state, host, 'laptop')
    const isUsed = awaitsKey || open.lan !== undefined || open.ports.length > 0
    if (isUsed && entriesOf(network).length < ENTRY_HOSTS_MAX) (network.entries ??= {})[heir] = open
    else giveBack(network, open)
    if (awaitsKey) continue
    for (const laptop of laptops?.all ?? []) giveBack(network, laptop)
    delete own.parked?.[network.id]
  }
  own.heir = heir
  if (ingressOf(state, host).length === 0) endEstate(state, host)
}

/** Forgets a host's estate, and frees the addresses that are still parked. */
export function endEstate(state: MeshState, host: PeerId): void {
  const { heir, parked = {} } = state.estates?.[host] ?? {}
  for (const [id, each] of Object.entries(parked)) {
    const network = state.networks?.[id]
    const held = [...(heir === undefined ? [each] : []), ...(each.laptops?.all ?? [])]
    if (network !== undefined) for (const one of held) giveBack(network, one)
  }
  delete state.estates?.[host]
}

/** Ends the estates that no host can inherit any more. */
export function endUnclaimed(state: MeshState): void {
  for (const [host, { heir }] of Object.entries(state.estates ?? {})) {
    const site = (state.peers[host] ?? state.removed?.[host])?.site ?? ''
    if (!(site in state.sites) || (heir !== undefined && !(heir in state.peers))) endEstate(state, host)
  }
}
