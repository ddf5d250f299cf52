/**
 * Makes commands take turns that start the same machine, such as a failover, the restore of a backup, and `vm start` of a
 * twin. Each would otherwise find that the machine does not run, and start it.
 *
 *   claim the machine ─▶ ask all connected peers for their claims ─▶ check that no twin runs ─▶ record the VM ─▶ the command ends
 *          ▲                         │ another command has one
 *          └── withdraw, and pause ──┘
 *
 * Invariant: a command claims before it asks, so of two commands whose peers reach each other, at least one sees the
 * other. Commands on both sides of a cut cannot see each other, and `status` reports their VMs as `running-twins`
 * afterwards.
 */
import type { VmId } from '../../protocols/ids.ts'
import { TWIN_BOOT_MS } from '../../protocols/limits.ts'
import { refuse } from '../../protocols/outcome.ts'
import { attempt, parallel, type Routine, sleep } from '../base/routine.ts'
import type { Answer } from '../rpc/operations.ts'
import { isSameMachine, machineOf } from '../vm/twins.ts'
import { ask } from './ask.ts'
import type { Context } from './context.ts'
import { memory } from './feature.ts'
import type { Job } from './jobs/runner.ts'
import { reportedVms } from './lookup.ts'
import { checkNoTwinRuns, SEARCH_MS } from './resolver.ts'

type Subject = Parameters<typeof checkNoTwinRuns>[1]
type Claims = Answer<'vm.claimed'>

/** The commands of this peer that are starting a machine, by its machine identity. */
const claimsAt = memory(() => new Map<string, object>())
/** The longest wait for another command. By then that command has usually recorded its VM, and only waits for the VM to start. */
const CLAIM_MS = 30_000
/** The longest pause before the next attempt. The pause is random, so that two commands do not withdraw for each other again. */
const PAUSE_MS = 2_000

export const isClaimed = (context: Context, vm: VmId): boolean => claimsAt(context).has(machineOf(vm))

/** Whether some site has reported a twin of the VM. Only then need a start wait for the answers of other sites. */
export const hasTwin = (context: Context, vm: VmId): boolean =>
  reportedVms(context).some(({ id }) => id !== vm && isSameMachine(id, vm))

/** Returns the VMs that this host has started by itself, during the first TWIN_BOOT_MS of its peer. */
export const justBooted = ({ ports, startedMs, vms }: Context): VmId[] =>
  ports.clock.nowMs() - startedMs < TWIN_BOOT_MS ? vms.autostarted() : []

/** Waits for a job's turn to bring a machine back, and fails if a VM with the same machine identity runs or the turn does not come. */
export function* claimMachine(context: Context, job: Job, vm: Subject): Routine {
  job.atEnd(() => withdraw(context, job, vm.id))
  yield* claim(context, job, vm)
}

/** Runs `start` in the machine's turn, for a command that has no job. It fails like `claimMachine`. */
export function* withMachine<T>(context: Context, vm: Subject, start: () => Routine<T>): Routine<T> {
  const command = {}
  try {
    yield* claim(context, command, vm)
    return yield* start()
  } finally {
    withdraw(context, command, vm.id)
  }
}

function* claim(context: Context, command: object, vm: Subject): Routine {
  const { clock, dice } = context.ports
  for (const endMs = clock.nowMs() + CLAIM_MS; clock.nowMs() < endMs;) {
    if (!isClaimed(context, vm.id)) {
      claimsAt(context).set(machineOf(vm.id), command)
      const answers = yield* askHosts(context, vm.id)
      if (!answers.some((answer) => answer.isClaimed)) {
        yield* checkNoTwinRuns(context, vm)
        // The hosts' own answers count too, because a site without a majority has not recorded what its hosts start.
        const [twin] = answers.flatMap((answer) => answer.twins ?? [])
        return twin && refuse({ code: 'TWIN_RUNS', vm: vm.name, twin: twin.name })
      }
      withdraw(context, command, vm.id)
    }
    yield* sleep(dice() * PAUSE_MS)
  }
  yield* checkNoTwinRuns(context, vm)
  refuse({ code: 'BUSY', vm: vm.name, by: 'another job is bringing it back' })
}

function withdraw(context: Context, command: object, vm: VmId): void {
  const claims = claimsAt(context)
  if (claims.get(machineOf(vm)) === command) claims.delete(machineOf(vm))
}

/**
 * Asks this peer and those that it reaches for their claims and their running twins of a VM. The claim of this peer is
 * left out. A peer that does not answer, or whose release lacks the question, counts as having no claim.
 */
export function* askHosts(context: Context, name: VmId): Routine<Claims[]> {
  const { peer: self } = context.config.identity
  const peers = new Set([self, ...context.observation.liveness.reached()])
  const answers = yield* parallel([...peers], function* (peer) {
    const answer = yield* attempt(ask(context, peer, 'vm.claimed', { name }, { timeoutMs: SEARCH_MS }))
    return answer.ok ? [{ ...answer.value, isClaimed: answer.value.isClaimed && peer !== self }] : []
  })
  return answers.flat()
}
