/** Arguments that several commands have. */
export const VM = {
  name: 'vm',
  summary: 'name, site/name or id',
  complete: 'vm',
} as const

/** The argument of commands that take several VMs: `vm stop web db`. */
export const VMS = { ...VM, several: 'at once' } as const

export const IMAGE = { name: 'image', summary: 'name or id of the image', complete: 'image' } as const

export const PEER = { name: 'peer', summary: 'name, site/name or id', complete: 'peer' } as const
export const PEER_OR_SELF = { ...PEER, summary: 'name, site/name or id; self for this peer' } as const

/** Matches the name of a catalog image, such as `debian:13`. No image of a site has such a name. */
export const CATALOG_NAME = /^[a-z][a-z0-9-]*:[a-z0-9][a-z0-9.-]*$/i
