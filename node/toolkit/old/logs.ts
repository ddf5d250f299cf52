import { type Done, failed, ok, type Outcome } from '../../../protocols/outcome.ts'
import { until } from '../../base/tasks.ts'
import type { GroupName } from '../../state/genesis.ts'
import type { Context } from '../context.ts'

const TRANSFER_MS = 6_000
const timeout = (what: string): Outcome<never> => failed({ code: 'TIMEOUT', what, afterMs: TRANSFER_MS })

type Reader = Pick<Context, 'agreement' | 'rpc'> & { readonly ports: Pick<Context['ports'], 'clock'> }

/** Calls `done` once this peer's copy has everything that was committed before the call. */
export function caughtUp({ agreement, rpc, ports }: Reader, which: GroupName, done: Done<void>): void {
  const group = agreement[which]
  const untilMs = ports.clock.nowMs() + TRANSFER_MS
  rpc.callLocal('raft.read', { group: group.name }, (outcome) => {
    if (!outcome.ok) return done(outcome)
    const late = timeout(`catching up with ${group.name}`)
    const isCurrent = (): boolean => group.appliedIndex >= outcome.value.index
    until(ports.clock, untilMs - ports.clock.nowMs(), isCurrent, (is) => done(is ? ok(undefined) : late))
  })
}

/** Runs once the copies of these groups are current. Without a leader it runs with the present copy. */
export function withCurrent(context: Reader, groups: readonly GroupName[], run: () => void): void {
  const [first, ...others] = groups
  if (first === undefined) run()
  else caughtUp(context, first, () => withCurrent(context, others, run))
}
