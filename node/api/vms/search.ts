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
import type { PeerId } from '../../../protocols/ids.ts'
import { type Done, ok, type Outcome } from '../../../protocols/outcome.ts'
import { all, until } from '../../base/tasks.ts'
import { answering, type Call, type FoundVm } from '../../rpc/call.ts'
import type { Answer } from '../../rpc/operations.ts'
import type { Context, Handlers } from '../context.ts'
import { find, findVm, takenVms } from '../lookup.ts'
import { withCurrent } from '../raft-handlers.ts'

/** Some round trips over a slow link. A typing error waits this long for a site that is silent. */
const SEARCH_MS = 2_000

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
      else call.done(outcome)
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

/** Sites without a connection to this peer are left out, and so are peers of earlier versions, which do not know the question. */
function askSites({ agreement, rpc, config, ports }: Context, typed: string, done: Done<FoundVm>): void {
  const { peers, sites } = agreement.mesh.state
  const asked = new Map<string, PeerId>()
  for (const peer of ports.transport.connected()) {
    const site = sites[peers[peer]?.site ?? '']
    const isMeant = site !== undefined && (!typed.includes('/') || typed.startsWith(`${site.name}/`))
    if (isMeant && site.id !== config.identity.site) asked.set(site.id, peer)
  }
  const ask = ([siteId, peer]: [string, PeerId], found: (vms: FoundVm[]) => void): void => {
    const answered: Done<Answer<'vm.find'>> = (outcome) => {
      const vm = outcome.ok ? outcome.value.vm : undefined
      found(vm === undefined ? [] : [{ ...vm, siteId, site: sites[siteId]?.name ?? siteId }])
    }
    rpc.call(peer, 'vm.find', { name: typed }, answered, { timeoutMs: SEARCH_MS })
  }
  all(asked, ask, (found) => done(find('vm', typed, found.flat(), config.identity.siteName)))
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
