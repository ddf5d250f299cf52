/** The VLANs of a NIC on a bridge. Pure. */

/** Returns the name of the extra bridge that Proxmox creates for each tag on a bridge that is not VLAN aware. */
export const vlanBridge = (bridge: string, vlan: number): string => `${bridge}v${vlan}`

/** Splits a value of `trunks` such as `10 20-29` into ranges. Commas and semicolons also separate them. */
export const vlansIn = (trunks = ''): string[] => trunks.split(/[\s,;]+/).filter(Boolean)

export const areTrunks = (trunks: string): boolean =>
  vlansIn(trunks).length > 0 &&
  vlansIn(trunks).every((range) => {
    const [, first, last] = /^([1-9]\d*)(?:-([1-9]\d*))?$/.exec(range) ?? []
    return Number(last ?? first) <= 4_094 && Number(first) < Number(last ?? Infinity)
  })

/**
 * Returns advice on making a bridge VLAN aware. It also adds the VLANs to the uplink, because filtering alone would cut
 * off this VLAN and the tags of other guests.
 */
export const howToGetVlans = (bridge: string, vlan: number | string = 'VLAN'): string =>
  `ip link set ${bridge} type bridge vlan_filtering 1, and bridge vlan add dev UPLINK vid ${vlan} for each VLAN in use; on Proxmox, make it VLAN aware`
