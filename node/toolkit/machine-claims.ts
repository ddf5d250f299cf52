/**
 * Makes jobs take turns that bring the same machine back, such as a failover and the restore of a backup. Each would
 * otherwise find that the machine does not run, and start it.
 *
 *   claim the machine ─▶ ask all connected peers for their claims ─▶ check that no twin runs ─▶ record the VM ─▶ the job ends
 *          ▲                         │ another job has one
 *          └── withdraw, and pause ──┘
 *
 * Invariant: a job claims before it asks, so of two jobs whose peers reach each other, at least one sees the other. Jobs
 * on both sides of a cut cannot see each other, and `status` reports their VMs as `running-twins` afterwards.
 */
import type { VmId } from '../../protocols/ids.ts'
import { refuse } from '../../protocols/outcome.ts'
import { attempt, parallel, type Routine, sleep } from '../base/routine.ts'
import { machineOf } from '../vm/twins.ts'
import { ask } from './ask.ts'
import type { Context } from './context.ts'
import { memory } from './feature.ts'
import type { Job } from './jobs/runner.ts'
import { checkNoTwinRuns, SEARCH_MS } from './resolver.ts'

/** The jobs of this peer that are bringing back a lost VM, by its machine identity. */
const claimsAt = memory(() => new Map<string, Job>())
/** The longest wait for another job. By then that job has usually recorded its VM, and only waits for the VM to start. */
const CLAIM_MS = 30_000
/** The longest pause before the next attempt. The pause is random, so that two jobs do not withdraw for each other again. */
const PAUSE_MS = 2_000

export const isClaimed = (context: Context, vm: VmId): boolean => claimsAt(context).has(machineOf(vm))

/** Waits for a job's turn to bring a machine back, and fails if a VM with the same machine identity runs or the turn does not come. */
export function* claimMachine(
  context: Context,
  job: Job,
  vm: Parameters<typeof checkNoTwinRuns>[1],
): Routine {
  const { clock, dice } = context.ports
  const claims = claimsAt(context)
  const machine = machineOf(vm.id)
  const withdraw = (): void => void (claims.get(machine) === job && claims.delete(machine))
  job.atEnd(withdraw)
  for (const endMs = clock.nowMs() + CLAIM_MS; clock.nowMs() < endMs;) {
    if (!claims.has(machine)) {
      claims.set(machine, job)
      if (!(yield* isClaimedElsewhere(context, vm.id))) return yield* checkNoTwinRuns(context, vm)
      withdraw()
    }
    yield* sleep(dice() * PAUSE_MS)
  }
  yield* checkNoTwinRuns(context, vm)
  refuse({ code: 'BUSY', vm: vm.name, by: 'another job is bringing it back' })
}

/** A peer that does not answer, or whose release lacks the question, counts as having no claim. */
function* isClaimedElsewhere(context: Context, name: VmId): Routine<boolean> {
  const { peer: self } = context.config.identity
  const peers = context.observation.liveness.reached().filter((peer) => peer !== self)
  const answers = yield* parallel(peers, (peer) =>
    attempt(ask(context, peer, 'vm.claimed', { name }, { timeoutMs: SEARCH_MS })),
  )
  return answers.some((answer) => answer.ok && answer.value.isClaimed)
}
