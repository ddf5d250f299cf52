/** Determines the bridge of this host that a NIC joins, and the VLANs of its port. */
import { existsSync, readdirSync } from 'node:fs'
import { textOf } from '../../../base/files.ts'
import { vlanBridge, vlansIn } from '../../../vm/vlans.ts'
import { filtersVlans } from '../bridges.ts'
import { run } from './programs.ts'

type Nic = Readonly<Partial<Record<'bridge' | 'trunks', string | undefined>>> & {
  readonly vlan?: number | undefined
}

/** The settings of a bridge port. `vlans` are arguments for `bridge vlan`, to which the caller appends `dev PORT`. */
export type BridgePort = { readonly bridge: string; readonly mtu: number; readonly vlans: readonly string[] }

const numberIn = (bridge: string, file: string): number => Number(textOf(`/sys/class/net/${bridge}/${file}`))

/**
 * Returns the port settings for a NIC. A bridge without VLAN filtering carries all tags, so trunks need no setup there.
 * `mtu` is 0 if the bridge does not exist.
 */
export function portOf({ bridge: named = '', trunks, vlan }: Nic): BridgePort {
  const isFiltering = filtersVlans(named)
  const bridge = isFiltering || vlan === undefined ? named : vlanBridge(named, vlan)
  const untagged = numberIn(bridge, 'bridge/default_pvid')
  const vlans = [
    ...(vlan === undefined || untagged === 0 ? [] : [`del vid ${untagged}`]),
    ...vlansIn(trunks).map((range) => `add vid ${range}`),
    // The untagged VLAN is added last, because a trunk range that includes it would make it tagged.
    ...(vlan === undefined ? [] : [`add vid ${vlan} pvid untagged`]),
    ...(vlan === undefined && trunks !== undefined && untagged !== 0
      ? [`add vid ${untagged} pvid untagged`]
      : []),
  ]
  return { bridge, mtu: numberIn(bridge, 'mtu'), vlans: isFiltering ? vlans : [] }
}

type Listed = { ifname: string; vlans: { vlan: number; vlanEnd?: number; flags?: string[] }[] }

/** Returns the VLANs of a bridge that only guests are in, so that their frames never leave this host. */
export async function strandedVlans(bridge: string): Promise<number[]> {
  const ports = [bridge, ...readdirSync(`/sys/class/net/${bridge}/brif`)]
  const all = (
    JSON.parse(await run('bridge', ['-json', '-compressvlans', 'vlan', 'show'])) as Listed[]
  ).filter(({ ifname }) => ports.includes(ifname))
  const isGuest = ({ ifname }: Listed): boolean =>
    ifname.startsWith('gwc') || existsSync(`/sys/class/net/${ifname}/tun_flags`)
  const others = all.filter((port) => !isGuest(port)).flatMap(({ vlans }) => vlans)
  const own = all.filter(isGuest).flatMap(({ vlans }) => vlans.filter(({ flags }) => flags?.includes('PVID')))
  return [...new Set(own.map(({ vlan }) => vlan))].filter(
    (id) => !others.some(({ vlan, vlanEnd = vlan }) => vlan <= id && id <= vlanEnd),
  )
}
