/**
 * The rules for `by` in the row of a command: which peer may propose it over `/godwit/propose/1`.
 *
 * The first peer that receives a proposal checks it. A voter that forwards a proposal has checked it, and is trusted: a malicious
 * voter could change the log in any case.
 */
import type { Failure } from '../../protocols/errors.ts'
import type { PeerId, VmId } from '../../protocols/ids.ts'
import { homeOf, type MeshState } from './mesh.ts'
import type { SiteState } from './site.ts'

/** What the checking peer knows; its copies may be behind the log. */
export type Proposal<State = unknown> = {
  readonly from: PeerId
  /** Site of the proposing peer; undefined if it is unknown. */
  readonly site: string | undefined
  readonly isVoter: boolean
  readonly mesh: MeshState
  /** Of the group that gets the proposal. */
  readonly state: State
}

export type Proposer<Command, State = unknown> = {
  /** A refusal names it. The leader's journal names the peer that sent a command of an `operator`. */
  readonly role: 'operator' | 'itself' | 'home' | 'host' | 'voter'
  readonly allows: (command: Command, proposal: Proposal<State>) => boolean
}

/** Any peer of the group, for its operator. */
export const OPERATOR: Proposer<unknown> = { role: 'operator', allows: () => true }

/** A peer that may lead the group. */
export const VOTER: Proposer<unknown> = { role: 'voter', allows: (_, { isVoter }) => isVoter }

/** The peer that the command names in this field. */
export const itself = <Field extends string>(field: Field): Proposer<Record<NoInfer<Field>, PeerId>> => ({
  role: 'itself',
  allows: (command, { from }) => command[field] === from,
})

/** The peer that created the token, or the deputy that the command names. The state machine refuses an unknown token. */
export const ISSUER: Proposer<{ tokenId: string; deputy?: PeerId }> = {
  role: 'itself',
  allows({ deputy, tokenId }, { from, mesh }) {
    const { deputies = [], issuer = from } = mesh.tokens[tokenId] ?? {}
    return deputy === undefined ? issuer === from : deputy === from && deputies.includes(from)
  },
}

/** A peer of the VM's home site. */
export const HOME: Proposer<{ vm: VmId }> = {
  role: 'home',
  allows: ({ vm }, { mesh, site }) => homeOf(mesh, vm).site === site,
}

/** The host of the VM. If this peer's copy lacks the VM, the state machine decides. */
export const HOST: Proposer<{ vm: VmId }, SiteState> = {
  role: 'host',
  allows: ({ vm }, { from, state }) => (state.vms[vm]?.host ?? from) === from,
}

/** `by` is from the row of the command's kind. */
export const forbidden = <State>(
  by: Proposer<never, State>,
  command: { readonly kind: string },
  proposal: Proposal<State>,
): Failure | undefined =>
  by.allows(command as never, proposal)
    ? undefined
    : { code: 'FORBIDDEN', what: command.kind, peer: proposal.from, allowed: by.role }
