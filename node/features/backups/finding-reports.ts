/** Records how jobs on backups end, and brings what they have found to the hosts of their VMs (findings.ts). */
import { describeFailure } from '../../../protocols/errors.ts'
import type { VmId } from '../../../protocols/ids.ts'
import { must, type Outcome } from '../../../protocols/outcome.ts'
import type { BackupFinding } from '../../../storage/backup-findings.ts'
import { attempt, poll, type Routine } from '../../base/routine.ts'
import { shortened } from '../../base/text.ts'
import { fullName } from '../../state/peer-names.ts'
import { askHere } from '../../toolkit/ask.ts'
import { atHost } from '../../toolkit/forwarding.ts'
import type { Loop } from '../../toolkit/loops.ts'
import { resolveVm } from '../../toolkit/resolver.ts'
import type { Context, Handlers } from './context.ts'

/** The interval at which a VM's host is told of its findings again, because it forgets them at a restart or a move. */
const AGAIN_MS = 60_000
/** A host that does not answer is reported as a problem of its own, so the loop only tries again. */
const RETRY_MS = 10_000
const WHY_LENGTH_MAX = 300

/** Records the outcome of a job for a VM's backups in the repository `to`. A cancelled job has found nothing. */
export function noteOutcome(
  { findings, loops }: Pick<Context, 'findings' | 'loops'>,
  vm: VmId,
  job: { readonly kind: Exclude<BackupFinding['kind'], 'unseen'>; readonly to: string },
  outcome: Outcome<unknown>,
): void {
  if (outcome.ok) return findings.record(vm, job)
  const { failure } = outcome
  if (failure.code === 'CANCELLED' || failure.code === 'STOPPING') return
  const kind = failure.code === 'BOOT_NOT_SEEN' ? 'unseen' : job.kind
  findings.record(vm, job, { kind, to: job.to, why: shortened(describeFailure(failure), WHY_LENGTH_MAX) })
  loops.wake(TELLING_FINDINGS.name)
}

/** Runs the work of a backup that an operator has asked for, and records its outcome. */
export function* notingBackup<T>(context: Context, vm: VmId, to: string, work: Routine<T>): Routine<T> {
  const outcome = yield* attempt(work)
  noteOutcome(context, vm, { kind: 'backup', to }, outcome)
  return must(outcome)
}

export const FINDING_REPORTS = {
  *'backup.findings'(context, call) {
    const { findings, owner } = call.params
    const { id } = yield* atHost(context, call)
    const via = fullName(context.agreement.mesh.state, owner)
    if (via !== undefined) context.findings.hear(id, owner, via, findings)
    return {}
  },
} satisfies Handlers

/** The loop with which a peer tells the hosts of VMs what its jobs have found. */
export const TELLING_FINDINGS: Loop<Context> = {
  name: 'backup-findings',
  on: 'every-peer',
  due({ agreement, findings, vms }) {
    findings.keepOnly(
      (vm) => vms.grantOf(vm) !== undefined,
      (peer) => peer in agreement.mesh.state.peers,
    )
    return findings.vms()
  },
  delayMs: 0,
  *run(context, vm) {
    const { config, findings } = context
    const found = findings.of(vm)
    const told = yield* attempt(
      askHere(context, 'backup.findings', { name: vm, owner: config.identity.peer, findings: [...found] }),
    )
    // A peer that has just started knows no VM of another site, so the sites are asked whether the VM is gone.
    const isUnknown = !told.ok && told.failure.code === 'NOT_FOUND'
    const isGone = isUnknown && (yield* resolveVm(context, vm)).kind === 'gone'
    const isChanged = (): boolean => findings.of(vm) !== found
    if (isGone || (told.ok && found.length === 0 && findings.of(vm).length === 0)) return findings.forget(vm)
    yield* poll(told.ok || isUnknown ? AGAIN_MS : RETRY_MS, isChanged, 1_000)
  },
}
