/** Defines the inputs and outputs of a row in the table of problems, and the text helpers that the rows share. */
import type { Clone } from '../../../../protocols/clones.ts'
import type { Failure } from '../../../../protocols/errors.ts'
import type {
  CopiesView,
  JobView,
  PeerView,
  ProblemView,
  SiteView,
  StatusView,
  VmView,
} from '../../../rpc/views.ts'
import type { HostVerdict } from '../../../rpc/operations/placement.ts'
import type { SignerView } from '../../../rpc/operations/signers.ts'
import type { Recommendation } from '../../../placement/policy/advice.ts'
import type { FleetStatus } from '../../../rpc/operations/rollouts.ts'
import type { Advice } from '../../../state/policies.ts'
import { mayAdvise } from '../../../state/advised-sites.ts'
import { listed } from '../../../base/text.ts'
import type { Breach } from '../../../placement/breaches.ts'
import { isHostSilent } from '../../../vm/vm-marks.ts'
import { isSameMachine } from '../../../vm/twins.ts'
import type { VmSpec } from '../../../vm/spec/spec.ts'
import type { Protection } from '../../../vm/spec/spec-protection.ts'
import type { UnmadeDisk } from '../../../rpc/operations/vms.ts'
import type { RecoveredVm } from '../../failover/lost-site/recovered.ts'
import type { PeerName } from '../../../toolkit/lookup.ts'
import type { LostGroup } from '../../failover/lost-site/removed-hosts.ts'
import type { DroppedVm } from '../../../state/spares.ts'
import type { LeftBehind } from '../../../state/estate-records.ts'
import type { Lost } from '../../volumes/views.ts'
import type { PauseReason } from '../../../drivers/guests.ts'
import type { Cause } from '../../../../protocols/causes.ts'

export type Known = {
  /** Whether the sites, hosts and VMs are only those of one operator's scope. */
  readonly isPartial?: true
  readonly nowMs: number
  readonly status: Omit<StatusView, 'problems'>
  readonly sites: readonly SiteView[]
  readonly peers: readonly PeerView[]
  readonly vms: readonly VmView[]
  readonly jobs: readonly JobView[]
  readonly fleets?: readonly FleetStatus[]
  readonly recovered?: readonly RecoveredVm[]
  readonly overdueTakeovers?: readonly OverdueTakeover[]
  /**
   * The ids of the hosts with signers that have not followed the recovery of the mesh's log, and the generation of that
   * log as `raft confirm` takes it.
   */
  readonly unconfirmed?: { readonly hosts: readonly string[]; readonly generation: string }
  readonly dropped?: readonly DroppedVm[]
  /** Returns the backups in the rule of a site, as far as this peer has that site's log. */
  readonly backupsOfSite?: (site: string) => readonly { readonly to: string; readonly via: string }[]
  /** How far the restore of this site has come, until the owner confirms it. */
  readonly restore?: 'unconfirmed' | 'unfinished' | undefined
  /** The VMs of this site that wait for `site release`. */
  readonly unreleased?: readonly PeerName[]
  readonly leftBehind?: readonly LeftBehind[]
  readonly lostGroups?: readonly LostGroup[]
  /**
   * The sites from which a host was removed and that have no known leader. The peers that store their logs are asked
   * for the state of these sites.
   */
  readonly unledSites?: readonly string[]
  /** The failure of the failover dry run for each VM on a removed host, keyed by VM id. */
  readonly refusals?: ReadonlyMap<string, Failure>
  /**
   * The result of the `site recover` dry run for each site whose last host was removed while it had VMs, keyed by site
   * name.
   */
  readonly recoveries?: ReadonlyMap<string, Recovery>
  /** The sites whose last host was removed while it had VMs. */
  readonly abandonedSites?: readonly string[]
  /** The removed hosts of those sites whose VMs a spare can get. */
  readonly replaceableHosts?: readonly PeerName[]
  /** The ids of the removed hosts whose VMs a spare is bringing back. */
  readonly beingReplaced?: readonly string[]
  /** The details of the VMs whose remedy needs them, keyed by VM id. A VM is missing if its site has not answered. */
  readonly details?: ReadonlyMap<string, Detail>
  /**
   * The ids of VMs on removed hosts, and the names of abandoned sites, for which no awake peer holds any data to
   * recover.
   */
  readonly unrecoverable?: ReadonlySet<string>
  readonly signers?: readonly SignerView[]
  readonly clones?: readonly Clone[] | undefined
  /** The ids of the peers that refuse this peer as a clone. */
  readonly refusers?: readonly string[] | undefined
  /** The placement rules that VMs of this site break. */
  readonly breaches?: readonly Breach[]
  /**
   * The kinds of their site's rule that VMs miss, keyed by VM id, and whether the mesh's level lets a rule say what it
   * inherits.
   */
  readonly missedRules?: {
    readonly kinds: ReadonlyMap<string, readonly string[]>
    readonly maySettle: boolean
  }
  readonly imageCopies?: readonly CopiesView[]
  readonly sharedPorts?: readonly SharedPort[]
  readonly lostVolumes?: readonly Lost[]
  /** The free volumes of this site whose backups fail. */
  readonly unsavedVolumes?: readonly (PeerName & { readonly kind: string; readonly why: string })[]
  /**
   * The faults and notices from the balancer at this site's leader. `recommended` has the steps that the leader of each
   * site advises.
   */
  readonly advice?: Pick<Advice, 'fault' | 'notices'> | undefined
  readonly recommended?: readonly Recommended[]
  /** The id of this site's witness in another site. */
  readonly witness?: string | undefined
}

export type Detail = {
  readonly spec: Pick<VmSpec, 'nics'>
  readonly protect?: Protection | undefined
  /**
   * Whether the repository of each rule in `protect.backups` has a backup of the VM. An entry is `undefined` if that is
   * unknown.
   */
  readonly hasBackups?: readonly (boolean | undefined)[]
  /** A disk that the VM has yet to get, if no host that may have the disk's data can return. */
  readonly lostDisk?: UnmadeDisk
  /** The move for which the VM is down. */
  readonly move?: Pick<JobView, 'phase' | 'toPeer' | 'toSite'>
  /** For a failed VM, the reason why placement excludes each host of its site. */
  readonly verdicts?: readonly Pick<HostVerdict, 'cause' | 'isPresent' | 'refusal'>[]
}
/** A port that several entry hosts publish for the same target. `port` includes the protocol, as in `443/tcp`. */
export type SharedPort = {
  readonly network: string
  readonly port: string
  readonly answering: readonly PeerName[]
  readonly silent: readonly (PeerName & Pick<PeerView, 'outOfSightSince'>)[]
}
/** A VM that is armed for the loss of its site, and that `holder` should have started by now. */
export type OverdueTakeover = {
  readonly name: string
  readonly site: string
  readonly holder: PeerView
  /** The time since which the VM's host has not answered. */
  readonly silentSinceMs: number
}
export type Remedy = { readonly next: readonly string[]; readonly does: string; readonly on?: PeerName }
export type Recommended = Recommendation & { readonly name: string }
/**
 * The site that should get the VMs of an abandoned site. `refusal` says why the dry run has found a host for none of
 * those VMs.
 */
export type Recovery = {
  readonly to: string
  readonly refusal?: string
  readonly causes?: Cause[] | undefined
}
export type Level = ProblemView['level']
export type Cases<C> = readonly [C, ...C[]]
export type Row<C> = {
  readonly level: Level
  readonly of: (known: Known) => readonly C[]
  /**
   * Whether each case of this problem, such as each affected VM, needs its own command. The first few cases are then
   * shown as separate problems.
   */
  readonly isApart?: boolean
  readonly title: (cases: Cases<C>, known: Known) => string
  readonly text: (cases: Cases<C>, known: Known) => string
  /**
   * Returns the time in ms at which a case of this problem began. `due` returns the time at which a predicted case will
   * happen.
   */
  readonly since?: (one: C, known: Known) => number | undefined
  readonly due?: (one: C) => number | undefined
  /** Returns the host on which to type the command, or `undefined` if any host will do. */
  readonly on?: (cases: Cases<C>, known: Known) => PeerName | undefined
  readonly next: (cases: Cases<C>, known: Known) => readonly string[]
  readonly does: (cases: Cases<C>, known: Known) => string
}

export const namesOf = (all: readonly { readonly name: string }[]): string =>
  listed(all.map(({ name }) => name))
export const placeOf = ({ site, name }: PeerName): string => `${site}/${name}`

export const placesOf = (all: readonly PeerName[]): string => listed(all.map(placeOf))
export const isOut = ({ outOfSightSince }: SiteView | PeerView): boolean => outOfSightSince !== null
export const othersOf = ({ sites }: Known): SiteView[] =>
  sites.filter(({ peers, self }) => !self && peers > 0)
/**
 * Returns whether a VM is paused in a way that `vm resume` can end. That excludes a pause by the watchdog, which sets
 * `health`, and a pause after the lease has expired.
 */
export const isPaused = ({ cause, copy, health, job, state, wanted }: VmView): boolean =>
  state === 'paused' &&
  !isPausedBy({ cause }, 'fenced') &&
  health === undefined &&
  copy?.state !== 'disarming' &&
  wanted === 'running' &&
  job === ''
export const isPausedBy = ({ cause }: Pick<VmView, 'cause'>, by: PauseReason): boolean =>
  cause?.code === 'paused' && cause.by === by
export const isFenced = (vm: VmView): boolean => vm.state === 'paused' && isPausedBy(vm, 'fenced')
/** Whether a VM is frozen or off because another site may have taken it over. */
export const waitsForMesh = (vm: VmView): boolean =>
  vm.siteFailover?.state === 'waits' && (vm.siteFailover.since !== undefined || isFenced(vm))
export const hasFailed = ({ state, wanted }: VmView): boolean => state === 'failed' && wanted === 'running'
export const isLost = ({ hostState }: VmView): boolean => isHostSilent(hostState)
/** Returns the running twin because of which a start or a failover of the given VM fails with TWIN_RUNS. */
export const runningTwinOf = ({ id }: Pick<VmView, 'id'>, vms: readonly VmView[]): VmView | undefined =>
  vms.find((vm) => vm.id !== id && vm.wanted === 'running' && !isLost(vm) && isSameMachine(vm.id, id))

/** Whether advice may name the site `name` as the place for data of the site `owner`. */
export const mayHold = ({ sites }: Pick<Known, 'sites'>, name: string, owner: string): boolean =>
  mayAdvise(
    sites.find((each) => each.name === name),
    owner,
  )
/** Returns the peers that advice may name as the place for data of the site `owner`. */
export function peersFor({ peers, sites }: Known, owner: string): PeerView[] {
  const allowed = new Set(sites.filter((site) => mayAdvise(site, owner)).map(({ name }) => name))
  return peers.filter(({ site }) => allowed.has(site))
}

/** Returns the site that should get the VMs of a lost site: this site if it may, or else another that answers. */
export function siteFor(lost: string, known: Known): string {
  const others = known.sites.filter((site) => site.peersAlive > 0).map(({ name }) => name)
  return [known.status.site, ...others].find((name) => name !== lost && mayHold(known, name, lost)) ?? 'SITE'
}

export const row = <C>(made: Row<C>): Row<C> => made

/** Builds the title of a problem of VMs from a singular and a plural verb phrase. */
export const vmsThat =
  (one: string, several: string) =>
  (vms: Cases<Pick<VmView, 'name' | 'site'>>): string =>
    vms.length === 1
      ? `${vms[0].name} at ${vms[0].site} ${one}`
      : `${vms.length} VMs ${several}: ${placesOf(vms)}`
export const reasonsOf = (vms: readonly VmView[]): string =>
  `${listed(vms.map((vm) => (vm.why === '' ? placeOf(vm) : `${placeOf(vm)}: ${vm.why}`)))}.`

export const hostOf = ([{ host, site }]: Cases<VmView>): PeerName => ({ site, name: host })

/**
 * The most VMs in one advised command, because a longer command is hard to read. Further VMs are named once the first
 * ones are fixed.
 */
const VMS_TYPED_MAX = 8
export const vmCommand = (verb: string, vms: readonly VmView[], ...flags: string[]): string[] => [
  'godwit',
  'vm',
  verb,
  ...vms.slice(0, VMS_TYPED_MAX).map(placeOf),
  ...flags,
]

/** The most cases of one kind that are shown as separate problems. More would fill the screen. */
export const APART_MAX = 5

export const timeOf = (iso: string | null | undefined): number | undefined =>
  iso === null || iso === undefined ? undefined : Date.parse(iso)
export const copySince = ({ copy }: VmView): number | undefined => timeOf(copy?.since)
export const thisPeer = (_: unknown, { status }: Known): PeerName => ({
  site: status.site,
  name: status.peer,
})
export const isReachable = ({ sites }: Known, name: string): boolean =>
  sites.some((site) => site.name === name && site.peersAlive > 0)

/**
 * Capitalizes a text and ends it with a full stop. A leading name keeps its case, whether it names a program
 * (`qemu-img: …`) or was chosen by an operator.
 */
export function sentence(text: string, { jobs, peers, sites, vms }: Known): string {
  const names = [
    ...[...vms, ...peers, ...sites].map(({ name }) => name),
    ...jobs.map(({ subject }) => subject),
  ]
  const [word] = /^[a-z]+(?=\s|$)/.exec(text) ?? []
  const isWord = word !== undefined && !names.includes(word)
  return `${isWord ? text.charAt(0).toUpperCase() : text.charAt(0)}${text.slice(1)}${/[.!?…]$/.test(text) ? '' : '.'}`
}
