/** What a row of the table of problems gets and gives, and the words that rows share. */
import type { Failure } from '../../../../protocols/errors.ts'
import type { JobView, PeerView, ProblemView, SiteView, StatusView, VmView } from '../../../rpc/views.ts'
import type { HostVerdict } from '../../../rpc/operations/placement.ts'
import type { SignerView } from '../../../rpc/operations/signers.ts'
import type { Recommendation } from '../../../placement/policy/advice.ts'
import type { FleetStatus } from '../../../rpc/operations/rollouts.ts'
import type { Advice } from '../../../state/policies.ts'
import { listed } from '../../../base/text.ts'
import type { Breach } from '../../../placement/breaches.ts'
import { isHostSilent } from '../../../vm/vm-marks.ts'
import { isSameMachine } from '../../../vm/twins.ts'
import type { VmSpec } from '../../../vm/spec.ts'
import type { Protection } from '../../../vm/spec-protection.ts'
import { PAUSED_BY_LEASE } from '../../../reconcile/local-vm.ts'
import type { UnmadeDisk } from '../../../rpc/operations/vms.ts'
import type { RecoveredVm } from '../../failover/lost-site/recovered.ts'
import type { Place } from '../../../toolkit/lookup.ts'
import type { LostGroup } from '../../failover/lost-site/removed-hosts.ts'
import type { Lost } from '../../volumes/views.ts'

export type Known = {
  readonly nowMs: number
  readonly status: Omit<StatusView, 'problems'>
  readonly sites: readonly SiteView[]
  readonly peers: readonly PeerView[]
  readonly vms: readonly VmView[]
  readonly jobs: readonly JobView[]
  readonly fleets?: readonly FleetStatus[]
  readonly recovered?: readonly RecoveredVm[]
  readonly lostGroups?: readonly LostGroup[]
  /** Sites that have lost a host by removal, and of which no leader is known. The peers with their logs are asked. */
  readonly unledSites?: readonly string[]
  /** By the id of a stranded VM: why the dry run of its failover has failed. */
  readonly refusals?: ReadonlyMap<string, Failure>
  /** By the name of an abandoned site. */
  readonly recoveries?: ReadonlyMap<string, Recovery>
  /** Sites whose last host was removed with VMs on it. */
  readonly abandonedSites?: readonly string[]
  /** By the id of a VM whose remedy needs it, if its site has answered. */
  readonly details?: ReadonlyMap<string, Detail>
  /** The ids of stranded VMs, and the names of abandoned sites, for which all peers that are awake hold nothing to bring back. */
  readonly unrecoverable?: ReadonlySet<string>
  readonly signers?: readonly SignerView[]
  /** This host names signers, and an older peer keeps them out of the mesh's log. */
  readonly hasUnpublishedSigners?: boolean
  /** Of this site. */
  readonly breaches?: readonly Breach[]
  readonly lostVolumes?: readonly Lost[]
  /** Of this site's leader; and the steps that the leader of any site advises. */
  readonly advice?: Pick<Advice, 'fault' | 'notices'> | undefined
  readonly recommended?: readonly Recommended[]
  /** The id of this site's witness in another site. */
  readonly witness?: string | undefined
  /** Whether the status endpoint of this peer answers other machines without a token, and no operator has configured that. */
  readonly isEndpointOpen: boolean
}

export type Detail = {
  readonly spec: Pick<VmSpec, 'nics'>
  readonly protect?: Protection | undefined
  /** Whether the place of each rule in `protect.backups` has a backup of the VM; undefined where that is unknown. */
  readonly hasBackups?: readonly (boolean | undefined)[]
  /** A disk that it is still to get, if no host that may have the data can return. */
  readonly lostDisk?: UnmadeDisk
  /** The move for which it is down. */
  readonly move?: Pick<JobView, 'phase' | 'toPeer' | 'toSite'>
  /** What excludes each host of its site, for a VM that has failed. */
  readonly verdicts?: readonly Pick<HostVerdict, 'isPresent' | 'refusal'>[]
}
export type Remedy = { readonly next: readonly string[]; readonly does: string; readonly on?: Place }
export type Recommended = Recommendation & { readonly name: string }
/** The site that is to get the VMs of an abandoned one, and why its dry run has found a host for none of them. */
export type Recovery = { readonly to: string; readonly refusal?: string }
export type Level = ProblemView['level']
export type Cases<C> = readonly [C, ...C[]]
export type Row<C> = {
  readonly level: Level
  readonly of: (known: Known) => readonly C[]
  /** Each case needs a command of its own, so the first few are not joined. */
  readonly isApart?: boolean
  readonly title: (cases: Cases<C>, known: Known) => string
  readonly text: (cases: Cases<C>, known: Known) => string
  /** When it began, or when it happens: in ms, of each case. */
  readonly since?: (one: C, known: Known) => number | undefined
  readonly due?: (one: C) => number | undefined
  /** The host on which to type the command, unless any will do. */
  readonly on?: (cases: Cases<C>, known: Known) => Place | undefined
  readonly next: (cases: Cases<C>, known: Known) => readonly string[]
  readonly does: (cases: Cases<C>, known: Known) => string
}

export const namesOf = (all: readonly { readonly name: string }[]): string =>
  listed(all.map(({ name }) => name))
export const placeOf = ({ site, name }: Place): string => `${site}/${name}`

export const placesOf = (all: readonly Place[]): string => listed(all.map(placeOf))
export const isOut = ({ outOfSightSince }: SiteView | PeerView): boolean => outOfSightSince !== null
export const othersOf = ({ sites }: Known): SiteView[] =>
  sites.filter(({ peers, self }) => !self && peers > 0)
/** Only where `vm resume` helps: not after the watchdog has fired, which sets `health`, nor after the lease has ended. */
export const isPaused = ({ copy, health, job, state, wanted, why }: VmView): boolean =>
  state === 'paused' &&
  why !== PAUSED_BY_LEASE &&
  health === undefined &&
  copy?.state !== 'disarming' &&
  wanted === 'running' &&
  job === ''
export const isFenced = ({ state, why }: VmView): boolean => state === 'paused' && why === PAUSED_BY_LEASE
export const hasFailed = ({ state, wanted }: VmView): boolean => state === 'failed' && wanted === 'running'
export const isLost = ({ hostState }: VmView): boolean => isHostSilent(hostState)
/** The VM because of which a start or a failover of this one fails with TWIN_RUNS. */
export const runningTwinOf = ({ id }: Pick<VmView, 'id'>, vms: readonly VmView[]): VmView | undefined =>
  vms.find((vm) => vm.id !== id && vm.wanted === 'running' && !isLost(vm) && isSameMachine(vm.id, id))

export const row = <C>(made: Row<C>): Row<C> => made

/** The title of a problem of VMs, from what one of them does and what several do. */
export const vmsThat =
  (one: string, several: string) =>
  (vms: Cases<VmView>): string =>
    vms.length === 1
      ? `${vms[0].name} at ${vms[0].site} ${one}`
      : `${vms.length} VMs ${several}: ${placesOf(vms)}`
export const reasonsOf = (vms: readonly VmView[]): string =>
  `${listed(vms.map((vm) => (vm.why === '' ? placeOf(vm) : `${placeOf(vm)}: ${vm.why}`)))}.`

export const hostOf = ([{ host, site }]: Cases<VmView>): Place => ({ site, name: host })

/** A line with more VMs is hard to read. The others are named once these are mended. */
const VMS_TYPED_MAX = 8
export const vmCommand = (verb: string, vms: readonly VmView[], ...flags: string[]): string[] => [
  'godwit',
  'vm',
  verb,
  ...vms.slice(0, VMS_TYPED_MAX).map(placeOf),
  ...flags,
]

/** More problems of one kind fill a screen. */
export const APART_MAX = 5

export const timeOf = (iso: string | null | undefined): number | undefined =>
  iso === null || iso === undefined ? undefined : Date.parse(iso)
export const copySince = ({ copy }: VmView): number | undefined => timeOf(copy?.since)
export const thisPeer = (_: unknown, { status }: Known): Place => ({ site: status.site, name: status.peer })
export const isReachable = ({ sites }: Known, name: string): boolean =>
  sites.some((site) => site.name === name && site.peersAlive > 0)

/** With a capital and a full stop. The name of a program stays as it is (`qemu-img: …`), and so does one that an operator gave. */
export function sentence(text: string, { jobs, peers, sites, vms }: Known): string {
  const names = [
    ...[...vms, ...peers, ...sites].map(({ name }) => name),
    ...jobs.map(({ subject }) => subject),
  ]
  const [word] = /^[a-z]+(?=\s|$)/.exec(text) ?? []
  const isWord = word !== undefined && !names.includes(word)
  return `${isWord ? text.charAt(0).toUpperCase() : text.charAt(0)}${text.slice(1)}${/[.!?…]$/.test(text) ? '' : '.'}`
}
