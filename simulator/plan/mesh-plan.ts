/**
 * The plan of a network as its file describes it, with every default filled in. It is the input of the studies of
 * `godwit sim`. It is plain data, because it is sent to threads. Sites, VMs and images have names that a mesh accepts.
 * VM names are unique within a site, and other names within the plan.
 */

export type MeshPlan = {
  readonly name: string
  readonly sites: readonly PlannedSite[]
  /** The round trips in ms between sites, by their indexes in `sites`. The round trip from a site to itself is 0. */
  readonly roundTripMs: readonly (readonly number[])[]
  /** Share of the latency by which a frame may be later, 0..1. */
  readonly jitter: number
  /** The fraction of packets that is lost between two sites, from 0 to 1, by their indexes in `sites`. */
  readonly loss: readonly (readonly number[])[]
  readonly lines: readonly SharedLine[]
  readonly images: readonly PlannedImage[]
  readonly vms: readonly PlannedVm[]
  readonly events: readonly PlannedEvent[]
}

export type PlannedSite = {
  readonly name: string
  /** The name of the group of sites to which this site belongs, or an empty string. */
  readonly area: string
  readonly peers: number
  readonly upMbit: number
  readonly downMbit: number
  /** The CPUs and memory of each peer of the site. */
  readonly cpus: number
  readonly memoryMiB: number
  readonly metered?: true
  /**
   * The site of this site's witness. A witness on the site's own LAN is an additional peer, which `peers` does not
   * count.
   */
  readonly witness?: { readonly site: string }
}

/**
 * An uplink that several sites share. When it fails, these sites reach no other site, and with `alone` they do not
 * reach each other either.
 */
export type SharedLine = { readonly name: string; readonly sites: readonly string[]; readonly alone: boolean }

/** A disk image. `site` is the site that has the image before the first event. */
export type PlannedImage = { readonly name: string; readonly bytes: number; readonly site: string }

export type PlannedVm = {
  readonly name: string
  readonly site: string
  readonly memoryMiB: number
  readonly cpus?: number
  /** The VM's CPU utilisation as a fraction: `peak` during the minutes of the day in `busy`, and `load` at other times. */
  readonly load?: number
  readonly peak?: number
  readonly busy?: { readonly from: number; readonly until: number }
  /** The image of the VM's disk, or an empty string for a disk that starts blank. */
  readonly image: string
  /** The VM's protection. `replicas` names the sites that hold replicas, and `rpoMs` is the rpo of those replicas. */
  readonly protect?: {
    readonly isSynchronous: boolean
    readonly replicas: readonly string[]
    readonly rpoMs?: number
  }
  readonly failover?: 'automatic'
}

export type PlannedEvent = {
  readonly atMs: number
  /** The event's duration. Undefined means until the end of the run. */
  readonly forMs: number | undefined
  /**
   * `target` is a shared uplink, site or peer for cut; a site or peer for power and restart; an image for pull (by all
   * sites); a VM for move (to the site `to`). The second peer of site hq is `hq/2`, and its VM db is `hq/db`.
   */
  readonly kind: 'cut' | 'power' | 'restart' | 'pull' | 'move'
  readonly target: string
  readonly to?: string
}
