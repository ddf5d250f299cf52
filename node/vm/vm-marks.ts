/** Marks describe unusual conditions of a VM. The VM's host sets them, and samples, digests and views pass them on. */
import type { COPY_STATES } from '../../protocols/pairs.ts'
import type { SITE_FAILOVER_STATES } from '../../protocols/site-leases.ts'
import type { TAKEOVER_KINDS } from '../../protocols/points.ts'
import type { HealthMark } from '../../protocols/health.ts'
import type { Cause } from '../../protocols/causes.ts'

/**
 * The state of a VM's synchronous copy. `at` is the name of the standby, or empty if there is none. `why` says why the
 * VM is not armed for automatic failover.
 */
export type CopyMark = {
  readonly state: (typeof COPY_STATES)[number]
  readonly at: string
  readonly why: string
  readonly cause?: Cause | undefined
  readonly isAutomatic?: boolean | undefined
  /**
   * The time since which the VM's synchronous copy has not met the VM's spec. It is absent for the first few seconds,
   * which are not a problem.
   */
  readonly since?: string | undefined
}

/** The state of a VM with `failover: site`. `at` names the holder of its replica, and `why` says why it is not armed. */
export type SiteFailoverMark = {
  readonly state: (typeof SITE_FAILOVER_STATES)[number]
  readonly at: string
  readonly why: string
  readonly cause?: Cause | undefined
  /** The time since which the VM has waited or has not been armed. It is absent for the first seconds. */
  readonly since?: string | undefined
}

type TakeoverMark = {
  readonly from: string
  readonly how: (typeof TAKEOVER_KINDS)[number]
  readonly at: string
  readonly stateAt: string
}

/** How much of the disks of a VM that has started early is on its host. `stalled` says why nothing arrives. */
export type IncompleteMark = {
  readonly doneBytes: number
  readonly totalBytes: number
  readonly leftMs?: number | undefined
  readonly stalled?: string | undefined
  /** Whether the download has stalled because the host's disk or its quota for images is full. */
  readonly isFull?: boolean | undefined
}

/** The newest recovery point of a VM that a peer has confirmed to hold, or to have written into a repository. */
export type ConfirmedCopy = {
  readonly kind: 'replica' | 'backup'
  readonly holder: string
  readonly atMs: number
  /** Whether the VM has been off since that point. */
  readonly isCurrent?: boolean | undefined
  /** Whether the copy is in a bucket, and so on no host. */
  readonly isRemote?: boolean | undefined
  /** Whether it cannot be confirmed at present, as after a restart, or while a repository has a fault. */
  readonly isUnconfirmed?: boolean | undefined
}

export type VmMarks = {
  /** The cause of the VM's `why`. */
  readonly cause?: Cause | undefined
  readonly takeover?: TakeoverMark | undefined
  readonly incomplete?: IncompleteMark | undefined
  readonly copy?: CopyMark | undefined
  readonly siteFailover?: SiteFailoverMark | undefined
  readonly health?: HealthMark | undefined
  readonly lacksDisks?: { readonly hasPoint: boolean } | undefined
  readonly slow?: boolean | undefined
  readonly deviceFault?: { readonly device: string; readonly why: string } | undefined
  readonly asRoot?: boolean | undefined
  /** A `LoopbackOpen`, or a code of a later release. */
  readonly loopbackOpen?: string | undefined
  readonly runsWith?: { readonly cpus: number; readonly memoryMiB: number } | undefined
  readonly expendable?: boolean | undefined
  readonly bootUnseen?: boolean | undefined
  readonly backupFault?:
    | {
        readonly kind: 'backup' | 'drill' | 'verify'
        readonly why: string
        readonly cause?: Cause | undefined
        readonly to?: string | undefined
        readonly via?: string | undefined
      }
    | undefined
  /** Why a replica has failed the drill of a recovery at the site `to`. */
  readonly replicaFault?: { readonly why: string; readonly to: string } | undefined
  readonly safeAt?: string | undefined
  readonly copies?: readonly ConfirmedCopy[] | undefined
  readonly unprotected?:
    | { readonly kind: 'late' | 'paused'; readonly why: string; readonly cause?: Cause | undefined }
    | undefined
}

/** Why a guest behind NAT can reach its host's loopback: it needs a restart, or its host has no means against that. */
export type LoopbackOpen = 'until-restart' | 'host-lacks'

/** Returns the marks (the fields for a VM's unusual conditions) that are set, without the other fields of `vm`. */
export function marksOf(vm: VmMarks | undefined) {
  const { asRoot, backupFault, copy, deviceFault, health, runsWith, safeAt, slow, takeover, unprotected } =
    vm ?? {}
  return {
    ...(vm?.cause && { cause: vm.cause }),
    ...(slow && { slow }),
    ...(vm?.lacksDisks && { lacksDisks: vm.lacksDisks }),
    ...(vm?.incomplete && { incomplete: withoutUnset(vm.incomplete) }),
    ...(deviceFault && { deviceFault }),
    ...(asRoot && { asRoot }),
    ...(vm?.loopbackOpen && { loopbackOpen: vm.loopbackOpen }),
    ...(runsWith && { runsWith }),
    ...(backupFault && { backupFault: withoutUnset(backupFault) }),
    ...(vm?.replicaFault && { replicaFault: vm.replicaFault }),
    ...(vm?.expendable && { expendable: true }),
    ...(vm?.bootUnseen && { bootUnseen: true }),
    ...(takeover && { takeover }),
    ...(health && { health }),
    ...(copy && { copy: withoutUnset(copy) }),
    ...(vm?.siteFailover && { siteFailover: withoutUnset(vm.siteFailover) }),
    ...(safeAt && { safeAt }),
    ...(vm?.copies?.length && { copies: vm.copies.map(withoutUnset) }),
    ...(unprotected && { unprotected: withoutUnset(unprotected) }),
  }
}

const withoutUnset = <T extends object>(mark: T) =>
  Object.fromEntries(Object.entries(mark).filter(([, value]) => value !== undefined)) as {
    [K in keyof T]: Exclude<T[K], undefined>
  }

/** Returns the CPUs and memory of the running guest, or those of the next start if the VM is off. */
export const sizeOf = (vm: VmMarks & NonNullable<VmMarks['runsWith']>): NonNullable<VmMarks['runsWith']> =>
  vm.runsWith ?? { cpus: vm.cpus, memoryMiB: vm.memoryMiB }

/** Whether the host of a VM does not answer, so that its last report may be outdated. */
export const isHostSilent = (hostState: string): boolean =>
  hostState === 'unreachable' || hostState === 'lost' || hostState === 'removed'

/** Whether a view of a VM rests on a current report of its host, so that it is evidence of the VM's state. */
export const isReportCurrent = (vm: { readonly hostState: string; readonly stale: boolean }): boolean =>
  !vm.stale && !isHostSilent(vm.hostState)
