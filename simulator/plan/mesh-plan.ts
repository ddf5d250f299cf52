/**
 * A network as its file describes it, with every default filled in: what the studies of `godwit sim` start from. Plain data, because
 * it is sent to threads. Sites, VMs and images have names that a mesh accepts; VMs are unique in their site, the others in the plan.
 */

export type MeshPlan = {
  readonly name: string
  readonly sites: readonly PlannedSite[]
  /** Round trips in ms between sites, by their places in `sites`; 0 from a site to itself. */
  readonly roundTripMs: readonly (readonly number[])[]
  /** Share of the latency by which a frame may be later, 0..1. */
  readonly jitter: number
  /** Share of packets that is lost between two sites, 0..1, by their places in `sites`. */
  readonly loss: readonly (readonly number[])[]
  readonly lines: readonly SharedLine[]
  readonly images: readonly PlannedImage[]
  readonly vms: readonly PlannedVm[]
  readonly events: readonly PlannedEvent[]
}

export type PlannedSite = {
  readonly name: string
  /** Group of sites to which the file refers as one; may be empty. */
  readonly area: string
  readonly peers: number
  readonly upMbit: number
  readonly downMbit: number
  /** Of each peer. */
  readonly cpus: number
  readonly memoryMiB: number
  readonly metered?: true
  /** Where its witness is. One on its own LAN is a further peer, which `peers` does not count. */
  readonly witness?: { readonly site: string }
}

/** What fails together. When it fails, its sites do not reach the others; with `alone`, they do not reach each other either. */
export type SharedLine = { readonly name: string; readonly sites: readonly string[]; readonly alone: boolean }

/** `site`: where it is before the first event. */
export type PlannedImage = { readonly name: string; readonly bytes: number; readonly site: string }

export type PlannedVm = {
  readonly name: string
  readonly site: string
  readonly memoryMiB: number
  readonly cpus?: number
  /** Busy shares of its CPUs, outside and inside the minutes of the day in `busy`. */
  readonly load?: number
  readonly peak?: number
  readonly busy?: { readonly from: number; readonly until: number }
  /** Empty for a disk that starts blank. */
  readonly image: string
  /** `replicas`: names of sites. `rpoMs`: of those. */
  readonly protect?: {
    readonly isSynchronous: boolean
    readonly replicas: readonly string[]
    readonly rpoMs?: number
  }
  readonly failover?: 'automatic'
}

export type PlannedEvent = {
  readonly atMs: number
  /** undefined: until the end. */
  readonly forMs: number | undefined
  /**
   * `target` is a line, site or peer for cut; a site or peer for power and restart; an image for pull (by all sites); a VM for move
   * (to the site `to`). The second peer of site hq is `hq/2`, and its VM db is `hq/db`.
   */
  readonly kind: 'cut' | 'power' | 'restart' | 'pull' | 'move'
  readonly target: string
  readonly to?: string
}
