/**
 * Chooses a host that can really start a lost VM. Placement knows only what hosts publish, so the host that it chooses is asked to run the
 * checks of a start. A host that fails them is left out, and placement chooses again.
 */
import type { PeerId, VmId } from '../../../protocols/ids.ts'
import { attempt, type Routine } from '../../base/routine.ts'
import type { Host } from '../../placement/filters.ts'
import { ask } from '../../toolkit/ask.ts'
import { cannotStart } from '../../vm/protection/copy-advice.ts'
import { whyNoStartHere } from '../moves/start-here.ts'
import { sentenceFor } from './standby-preparation.ts'
import type { Context, Handlers } from './context.ts'
import { because } from '../../../protocols/causes.ts'

/**
 * The timeout for one host's start check. It is short because the check reads only a few small files, and one request
 * may ask several hosts.
 */
const ASK_MS = 3_000

type Lost = { readonly id: VmId; readonly spec: string; readonly wanted: string }

export const START_CHECK = {
  *'failover.start-check'(context, { params: { isDrill, spec, vm } }) {
    // The VM itself may hold its ports on this machine. During a drill it still runs, and a move whose source is lost
    // may have left a machine here that waits for the guest's memory until the failover ends that move.
    const isListening = isDrill || context.vms.moving.mayHaveMachine(vm)
    const lacks = yield* whyNoStartHere(context, { id: vm, spec }, isListening)
    return lacks ? { lacks: sentenceFor(lacks), cause: lacks.cause } : {}
  },
} satisfies Handlers

/** Returns the hosts, marking as unavailable each host that `choose` selects but that fails the start check. */
export function* withoutUnableHosts(
  context: Context,
  { id, spec, wanted }: Lost,
  all: readonly Host[],
  choose: (hosts: readonly Host[]) => PeerId | undefined,
  isDrill = false,
): Routine<readonly Host[]> {
  let hosts = all
  if (wanted !== 'running') return hosts
  for (const _ of all) {
    const chosen = choose(hosts)
    if (chosen === undefined) break
    const question = { vm: id, spec, isDrill }
    const answer = yield* attempt(
      ask(context, chosen, 'failover.start-check', question, { timeoutMs: ASK_MS }),
    )
    // A host that sleeps is judged by what it has published.
    if (!answer.ok || answer.value.lacks === undefined) break
    const reason = cannotStart(because(answer.value.cause ?? 'other', answer.value.lacks))
    hosts = hosts.map((host) => (host.id === chosen ? { ...host, available: false, ...reason } : host))
  }
  return hosts
}
