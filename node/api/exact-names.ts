/**
 * Enforces the rule of node/rpc/exact-names.ts on the peer that an operator or a program asks. Other peers get ids.
 *
 * Invariant: the handler gets a bare name as `SITE/NAME` of this site. So it cannot reach a namesake, even if the name's
 * owner is deleted while the request waits.
 */
import type { Failure } from '../../protocols/errors.ts'
import { ok, type Outcome, refuse, refuseIf } from '../../protocols/outcome.ts'
import { attempt, type Routine } from '../base/routine.ts'
import type { Context } from '../features/context.ts'
import type { Call } from '../rpc/call.ts'
import {
  exactKindOf,
  type Meant,
  type NameKind,
  onlyElsewhere,
  whyNotExact,
  whyNotWhole,
} from '../rpc/exact-names.ts'
import { VM_ID } from '../rpc/operations/row.ts'
import { networksOf } from '../state/networks.ts'
import { allPeers, findHosts, findInMesh, findVm, homeNameOf, reportedVms } from '../toolkit/lookup.ts'
import { searchVm } from '../toolkit/resolver.ts'

type Named = Call<{ readonly name: string }>

const LOOKUPS: Readonly<Record<NameKind, (context: Context, typed: string) => Outcome<Meant>>> = {
  vm: findVm,
  peer(context, typed) {
    const hosts = findHosts(context, typed)
    return hosts.ok ? ok(hosts.value[0]) : hosts
  },
  network: ({ agreement }, typed) => findInMesh('network', typed, networksOf(agreement.mesh.state)),
  site: ({ agreement }, typed) => findInMesh('site', typed, Object.values(agreement.mesh.state.sites)),
}

/** Runs a request, unless the rule applies to it and its name would be a guess. */
export function* withExactName<C extends Named>(
  context: Context,
  call: C,
  run: (call: C) => Routine<unknown>,
): Routine<unknown> {
  const kind = call.hops === 0 ? exactKindOf(call.method, call.params) : undefined
  if (kind === undefined) return yield* run(call)
  const typed = call.params.name
  const { siteName } = context.config.identity
  const name = isBareName(kind, typed) ? `${siteName}/${typed}` : typed
  for (const each of new Set([name, typed])) {
    const known = LOOKUPS[kind](context, each)
    if (known.ok) refuseIf(whyNotWhole(kind, typed, known.value))
  }
  if (name === typed) return yield* run(call)
  const outcome = yield* attempt(run({ ...call, params: { ...call.params, name } }))
  if (outcome.ok) return outcome.value
  const { failure } = outcome
  if (failure.code !== 'NOT_FOUND' || failure.name !== name) refuse(failure)
  const namesakes = yield* findNamesakes(context, kind, typed)
  if (namesakes.length === 0) refuse({ ...failure, name: typed })
  if (failure.silent === undefined) refuse(onlyElsewhere(kind, typed, siteName, namesakes))
  const next = `the same command when site ${siteName} has a leader, or with the name of another site's VM as SITE/${typed}`
  refuse({ code: 'VM_UNKNOWN', vm: typed, sites: [siteName], next })
}

/** Returns the refusal of a request whose VM only another site knew, and only by a part of its id (follow-vm.ts). */
export const whyNotFollowed = ({ found, method, params }: Named): Failure | undefined =>
  found && exactKindOf(method, params) && whyNotWhole('vm', params.name, found)

/**
 * Returns the refusal of a name that the check of an operator's scope has replaced by `checked`, which the handler
 * would take for what was typed.
 * @param ownSite The site of the operator's role, or else that of this peer.
 */
export function whyNotAsChecked(
  context: Context,
  { method, params }: Pick<Call<unknown>, 'method' | 'params'>,
  checked: unknown,
  ownSite = context.config.identity.siteName,
): Failure | undefined {
  const kind = exactKindOf(method, params)
  if (kind === undefined) return undefined
  const [typed, replaced] = [params, checked].map((each) => (each as Named['params']).name) as [
    string,
    string,
  ]
  if (typed === replaced) return undefined
  const found = LOOKUPS[kind](context, replaced)
  // This peer's copies lack a VM that is new or deleted. Its id still tells its site.
  const meant = found.ok ? found.value : { id: replaced, name: '', site: homeNameOf(context, replaced) }
  return whyNotExact(kind, typed, meant, ownSite)
}

function isBareName(kind: NameKind, typed: string): boolean {
  if (typed.includes('/')) return false
  if (kind === 'vm') return !VM_ID.test(typed)
  // The id of a peer has capital letters, and a name has none.
  return kind === 'peer' && typed !== 'self' && !/[A-Z]/.test(typed)
}

/** Returns what has the name at other sites. The sites are asked for a VM that they may not have reported yet. */
function* findNamesakes(context: Context, kind: NameKind, typed: string): Routine<Meant[]> {
  const isNamesake = ({ name, site }: Meant): boolean =>
    name === typed && site !== context.config.identity.siteName
  if (kind === 'peer') return allPeers(context).filter(isNamesake)
  const reported = reportedVms(context).filter(isNamesake)
  if (reported.length > 0) return reported
  const resolution = yield* searchVm(context, typed)
  return resolution.kind === 'found' ? [resolution.vm].filter(isNamesake) : []
}
