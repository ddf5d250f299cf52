/**
 * Finds a VM again when a command has missed it, because this peer's copies are a moment behind the operator's last command.
 *
 *   the VM was                          the command meets               it goes again to
 *   moving from this site to another    its mark, no VM, or no guest    its new site, if the mesh's log has the take by now
 *   created or renamed at another site  no VM                           the site that knows the name; one peer of each is asked
 *
 * Invariant: a peer repeats a command once at most, and only where the first try has not reached the VM.
 */
import { describeFailure, type Failure } from '../../../protocols/errors.ts'
import { type Done, failed, ok, type Outcome } from '../../../protocols/outcome.ts'
import { all, until } from '../../base/tasks.ts'
import { answering, type Call, type FoundVm } from '../../rpc/call.ts'
import type { Answer } from '../../rpc/operations.ts'
import type { Context, Handlers } from '../context.ts'
import { connectedOf, find, findVm, takenVms } from '../lookup.ts'
import { withCurrent } from '../raft-handlers.ts'

/** Some round trips over a slow link. A typing error waits this long for a site that is silent. */
const SEARCH_MS = 2_000
/** Sites that one line names. */
const SILENT_MAX = 8
const SILENCE: ReadonlySet<string> = new Set(['TIMEOUT', 'PEER_UNREACHABLE'])

type Named = Call<{ readonly name: string }>

/** Runs an operation on the VM that `call` names. */
export function followVm<C extends Named>(context: Context, call: C, run: (call: C) => void): void {
  const { peer, site } = context.config.identity
  const known = findVm(context, call.params.name)
  const before = known.ok ? known.value : undefined
  const isHere = before?.siteId === site
  const { host, move } = (isHere && context.agreement.site.state.vms[before.id]) || {}
  const hasMissed = (failure: Failure): boolean =>
    move !== undefined &&
    move.to !== site &&
    (isMissing(failure) ||
      (failure.code === 'BUSY' && describeFailure(failure).includes(move.m)) ||
      (failure.code === 'ILLEGAL_STATE' && host === peer))
  const answered: Done<unknown> = (outcome) => {
    const again = (found: Outcome<FoundVm> | undefined): void => {
      if (found?.ok === false && found.failure.code === 'AMBIGUOUS') return call.done(found)
      const isNew =
        found?.ok === true && (found.value.id !== before?.id || found.value.siteId !== before.siteId)
      if (isNew) answering(call.done, () => run({ ...call, found: found.value }))
      else call.done(found?.ok === false && 'silent' in found.failure ? found : outcome)
    }
    if (outcome.ok) return call.done(outcome)
    const { failure } = outcome
    if (isHere && hasMissed(failure)) return findTaken(context, before, (vm) => again(vm && ok(vm)))
    if (isMissing(failure) && !isHere && call.hops === 0) return askSites(context, call.params.name, again)
    call.done(outcome)
  }
  answering(answered, () => run({ ...call, done: answered }))
}

const isMissing = (failure: Failure): boolean => failure.code === 'NOT_FOUND' && failure.what === 'vm'

function findTaken(context: Context, { id }: FoundVm, done: (vm: FoundVm | undefined) => void): void {
  const taken = (): FoundVm | undefined => takenVms(context).find((vm) => vm.id === id)
  let isCurrent = false
  withCurrent(context, ['mesh'], () => (isCurrent = true))
  const answer = (): void => done(taken())
  until(context.ports.clock, SEARCH_MS, () => taken() ?? isCurrent, answer)
}

/** NOT_FOUND names the sites that have not answered. Peers of earlier versions do not know the question, which counts as an answer. */
function askSites(context: Context, typed: string, done: Done<FoundVm>): void {
  const { agreement, config, rpc } = context
  const meant = Object.values(agreement.mesh.state.sites).filter(
    ({ id, name }) => id !== config.identity.site && (!typed.includes('/') || typed.startsWith(`${name}/`)),
  )
  const ask = ({ id, name }: (typeof meant)[number], found: (vms: FoundVm[] | undefined) => void): void => {
    const peer = connectedOf(context, id).at(-1)
    if (peer === undefined) return found(undefined)
    const answered: Done<Answer<'vm.find'>> = (outcome) => {
      if (!outcome.ok) return found(SILENCE.has(outcome.failure.code) ? undefined : [])
      found(outcome.value.vm === undefined ? [] : [{ ...outcome.value.vm, siteId: id, site: name }])
    }
    rpc.call(peer, 'vm.find', { name: typed }, answered, { timeoutMs: SEARCH_MS })
  }
  all(meant, ask, (answers) => {
    const vms = answers.flatMap((each) => each ?? [])
    const found = find('vm', typed, vms, config.identity.siteName)
    const silent = meant.flatMap(({ name }, at) => (answers[at] === undefined ? [`site ${name}`] : []))
    if (found.ok || found.failure.code !== 'NOT_FOUND' || silent.length === 0) return done(found)
    done(failed({ ...found.failure, silent: silent.slice(0, SILENT_MAX) }))
  })
}

export const VM_SEARCH = {
  /** For a peer of another site. Without a VM of that name the answer is empty. */
  'vm.find'(context, { params, done }) {
    const { siteName: site } = context.config.identity
    withCurrent(context, ['site'], () => {
      const vms = Object.values(context.agreement.site.state.vms).map(({ host, id, name }) => ({
        host,
        id,
        name,
        site,
      }))
      const found = find('vm', params.name, vms, site)
      done(ok(found.ok ? { vm: found.value } : {}))
    })
  },
} satisfies Handlers
