/** Defines the data of the status page, which is a subset of the peer's answers. Every list item has an id. */
import type { ProblemView } from '../../../rpc/views.ts'
import type {
  eventOf,
  fleetOf,
  fleetSiteOf,
  hostOf,
  jobOf,
  linkOf,
  siteOf,
  tunnelOf,
  vmOf,
} from '../page-items.ts'

export type Site = ReturnType<typeof siteOf>
export type Link = ReturnType<typeof linkOf>
export type Tunnel = ReturnType<typeof tunnelOf>
export type Fleet = ReturnType<typeof fleetOf>
export type FleetSite = ReturnType<typeof fleetSiteOf>
export type Host = ReturnType<typeof hostOf>
export type Vm = ReturnType<typeof vmOf>
export type Job = ReturnType<typeof jobOf>
export type Happened = ReturnType<typeof eventOf>
/** A time series of percentages, newest last. A missing sample is null. */
type Line = readonly (number | null)[]
export type History = Readonly<
  Record<string, { readonly cpu?: Line | undefined; readonly memory?: Line | undefined }>
>

export type PageData = {
  readonly asOf: string
  readonly peer: string
  readonly site: string
  readonly problems: readonly ProblemView[]
  /** Which failures the site of this peer survives: a headline, and its details. */
  readonly survival?: readonly string[]
  readonly sites: readonly Site[]
  readonly links: readonly Link[]
  /** The tunnels of this host. */
  readonly tunnels?: readonly Tunnel[]
  readonly fleets?: readonly Fleet[]
  readonly fleetSites?: readonly FleetSite[]
  readonly hosts: readonly Host[]
  readonly vms: readonly Vm[]
  /** The running jobs. */
  readonly jobs: readonly Job[]
  /** The latest events, newest first. */
  readonly events: readonly Happened[]
  /** The latest warning or error event. */
  readonly lastTrouble?: Happened
  /** The CPU and memory history of each VM. */
  readonly history?: History
}

/** The view state of the page, such as the user's search, filter and sort order. */
export type Look = {
  readonly find: string
  readonly only: string
  readonly sort: string
  /**
   * Whether the page is rendered for a browser without JavaScript. All rows are then included, and a script hides the
   * rows of class `more` before it draws.
   */
  readonly isStill: boolean
  /** The sites whose VMs are shown. Null means all sites, as long as there are few. */
  readonly open: ReadonlySet<string> | null
  /** The tables that are expanded to show all their rows. */
  readonly whole: ReadonlySet<string>
  /** The site under the pointer on the map. */
  readonly pointed: string
  /** The width of the map in pixels. */
  readonly width: number
  /** The time since the last update from the peer. */
  readonly silentMs: number
}

export const FIRST_LOOK: Look = {
  find: '',
  only: 'all',
  sort: 'site',
  isStill: false,
  open: null,
  whole: new Set(),
  pointed: '',
  width: 700,
  silentMs: 0,
}
