/** The VLANs of a card on a bridge. Pure. */

/** Proxmox makes a bridge of this name for each tag on a bridge that does not keep VLANs apart. */
export const vlanBridge = (bridge: string, vlan: number): string => `${bridge}v${vlan}`

/** Of `trunks`: `10 20-29`, also with commas or semicolons. */
export const vlansIn = (trunks = ''): string[] => trunks.split(/[\s,;]+/).filter(Boolean)

export const areTrunks = (trunks: string): boolean =>
  vlansIn(trunks).length > 0 &&
  vlansIn(trunks).every((range) => {
    const [, first, last] = /^([1-9]\d*)(?:-([1-9]\d*))?$/.exec(range) ?? []
    return Number(last ?? first) <= 4_094 && Number(first) < Number(last ?? Infinity)
  })

/** Filtering alone would cut the VLAN, and the tags of other guests, off from the uplink. */
export const howToGetVlans = (bridge: string, vlan: number | string = 'VLAN'): string =>
  `ip link set ${bridge} type bridge vlan_filtering 1, and bridge vlan add dev UPLINK vid ${vlan} for each VLAN in use; on Proxmox, make it VLAN aware`
