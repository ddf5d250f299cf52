/**
 * Keeps what backups, verifications and drills have found wrong, until a later one of the same kind succeeds.
 *
 *   a job ends ─▶ its peer stores the finding ─▶ tells the VM's host, again and again ─▶ the host marks the VM
 *
 * The peer that has run the job owns the finding, because it has the repository. The VM's host holds a copy only in
 * memory, and gets it again after a restart or a move.
 *
 * Invariant: the owner forgets a VM only once its host knows that nothing is left, or the VM is gone.
 */
import type { PeerId, VmId } from '../../../protocols/ids.ts'
import { type BackupFinding, findingsIn, findingsOp } from '../../../storage/backup-findings.ts'
import type { Store } from '../../../storage/store.ts'
import { because } from '../../../protocols/causes.ts'
import { forGossip } from '../../base/reasons.ts'
import type { Agreement } from '../../cluster/agreement/agreement.ts'
import type { Vms } from '../../reconcile/vms.ts'
import { peersNamed } from '../../state/replica-targets.ts'
import type { ConfirmedCopy, VmMarks } from '../../vm/vm-marks.ts'
import type { Points } from '../points/host/points.ts'
import type { BackupTurns } from './backup-turns.ts'
import { BACKUP_FINDINGS_MAX, FINDING_VMS_MAX } from '../../../protocols/limits.ts'

/** The kinds of findings that are faults of a VM's backups, the gravest first. */
const FAULTS = ['verify', 'drill', 'backup'] as const

/** Returns whether a verification or a drill has failed for the backups in a repository. */
export const speakAgainst = (findings: readonly BackupFinding[], place: string): boolean =>
  findings.some(({ kind, to }) => to === place && (kind === 'verify' || kind === 'drill'))

export class BackupFindings {
  readonly #store: Pick<Store, 'recovered' | 'write'>
  /** The findings of this peer's jobs. An empty list has yet to reach the VM's host. */
  readonly #own: Map<VmId, readonly BackupFinding[]>
  /** The findings about this host's VMs, by their owners. */
  readonly #told = new Map<VmId, Map<PeerId, { via: string; findings: readonly BackupFinding[] }>>()

  constructor(store: Pick<Store, 'recovered' | 'write'>) {
    this.#store = store
    this.#own = findingsIn(store)
  }

  vms(): VmId[] {
    return [...this.#own.keys()]
  }

  of(vm: VmId): readonly BackupFinding[] {
    return this.#own.get(vm) ?? []
  }

  /**
   * Records how a job has ended for a VM, in place of what earlier jobs of its kind have found. A verification or
   * a drill speaks only for its own repository.
   * @param found The job's finding, if it has one.
   */
  record(vm: VmId, { kind, to }: Pick<BackupFinding, 'kind' | 'to'>, found?: BackupFinding): void {
    // A drill that has not seen the guest boot disproves no failure.
    const kinds = found?.kind === 'unseen' ? ['unseen'] : kind === 'drill' ? [kind, 'unseen'] : [kind]
    const isReplaced = (each: BackupFinding): boolean =>
      kinds.includes(each.kind) && (kind === 'backup' || each.to === to)
    const left = this.of(vm).filter((each) => !isReplaced(each))
    if (found === undefined && left.length === this.of(vm).length) return
    if (!this.#own.has(vm) && this.#own.size >= FINDING_VMS_MAX) return
    this.#put(vm, [...left, ...(found ? [found] : [])].slice(-BACKUP_FINDINGS_MAX))
  }

  /** Drops what was found in a repository that this peer does not use any more. */
  dropPlace(place: string): void {
    for (const [vm, findings] of this.#own)
      if (findings.some(({ to }) => to === place))
        this.#put(
          vm,
          findings.filter(({ to }) => to !== place),
        )
  }

  forget(vm: VmId): void {
    this.#put(vm, undefined)
  }

  /** A failed write is ignored, because a full disk is a common finding. The finding then lasts until a restart. */
  #put(vm: VmId, findings: readonly BackupFinding[] | undefined): void {
    if (findings === undefined) this.#own.delete(vm)
    else this.#own.set(vm, findings)
    this.#store.write([findingsOp(vm, findings)], true, () => {})
  }

  /** Takes the findings that the peer `from`, whose name is `via`, has about a VM of this host. */
  hear(vm: VmId, from: PeerId, via: string, findings: readonly BackupFinding[]): void {
    const owners = this.#told.get(vm) ?? new Map()
    if (findings.length > 0) owners.set(from, { via, findings })
    else owners.delete(from)
    if (owners.size > 0) this.#told.set(vm, owners)
    else this.#told.delete(vm)
  }

  /** Drops the copies of findings whose VMs have left this host, or whose owners have left the mesh. */
  keepOnly(isHere: (vm: VmId) => boolean, isMember: (peer: PeerId) => boolean): void {
    for (const [vm, owners] of this.#told)
      for (const peer of owners.keys()) if (!isHere(vm) || !isMember(peer)) this.hear(vm, peer, '', [])
  }

  /** Returns the marks of a VM of this host. Of the faults of its backups, only the gravest is shown. */
  marksOf(vm: VmId): VmMarks {
    const all = this.#about(vm)
    const [backupFault] = FAULTS.flatMap((kind) =>
      all
        .filter((each) => each.kind === kind)
        .map(({ to, via, why }) => ({ kind, ...forGossip(because('other', why)), to, via })),
    )
    const replica = all.find(({ kind }) => kind === 'replica')
    return {
      backupFault,
      bootUnseen: backupFault === undefined && all.some(({ kind }) => kind === 'unseen'),
      replicaFault: replica && { why: forGossip(because('other', replica.why)).why, to: replica.to },
    }
  }

  /** Whether a finding speaks against the backups of a VM of this host in a repository. */
  doubts(vm: VmId, place: string): boolean {
    return speakAgainst(this.#about(vm), place)
  }

  #about(vm: VmId): (BackupFinding & { readonly via: string })[] {
    return [...(this.#told.get(vm)?.values() ?? [])].flatMap(({ findings, via }) =>
      findings.map((each) => ({ ...each, via })),
    )
  }
}

type Host = {
  readonly site: string
  readonly agreement: Pick<Agreement, 'mesh'>
  readonly vms: Pick<Vms, 'grantOf'>
  readonly points: Pick<Points, 'ruleOf'>
  readonly findings: BackupFindings
  readonly turns: BackupTurns
}

/** Plugs backups into the VMs of this host. The part follows that of recovery points, to whose `copies` it adds. */
export const backupsPart = (host: Host) => ({
  marksOf(vm: VmId, { copies: replicas = [] }: VmMarks): VmMarks {
    const { backupFault: found, bootUnseen, replicaFault } = host.findings.marksOf(vm)
    const { backupFault: scheduled } = host.turns.marksOf(vm)
    return {
      // Backups that cannot be restored are graver than any fault of a schedule.
      backupFault: found?.kind === 'verify' ? found : (scheduled ?? found),
      bootUnseen,
      // No drill could disprove the fault of replicas that have ended.
      ...(replicas.length > 0 && { replicaFault }),
      copies: [...replicas, ...undoubtedBackups(host, vm)],
    }
  },
})

/** Returns the newest backup of each of the VM's schedules, unless a finding speaks against it. */
function undoubtedBackups(
  { agreement, findings, points, site, turns, vms }: Host,
  vm: VmId,
): ConfirmedCopy[] {
  const grant = vms.grantOf(vm)
  return ((grant && points.ruleOf(grant).backups) ?? []).flatMap((rule): ConfirmedCopy[] => {
    const newest = findings.doubts(vm, rule.to) ? undefined : turns.newestOf(vm, rule)
    const writers = peersNamed(agreement.mesh.state, turns.writerOf(vm, rule), site)
    const where = !rule.to.startsWith('/') && { isRemote: true }
    return newest ? writers.map((holder) => ({ kind: 'backup', holder, ...newest, ...where })) : []
  })
}
