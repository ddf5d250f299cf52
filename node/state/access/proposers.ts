/**
 * The rules for `by` in the row of a command: which peer may propose it over `/godwit/propose/1`.
 *
 * The first peer that receives a proposal checks it. A voter that forwards a proposal has checked it, and is trusted: a malicious
 * voter could change the log in any case.
 */
import type { Failure } from '../../../protocols/errors.ts'
import type { PeerId, VmId } from '../../../protocols/ids.ts'
import { homeOf, type MeshState } from '../mesh.ts'
import type { SiteState } from '../site.ts'

/** The facts that the checking peer has about a proposal. Its copies of the state may be behind the log. */
export type Proposal<State = unknown> = {
  readonly from: PeerId
  /** The site of the proposing peer, or undefined if it is unknown. */
  readonly site: string | undefined
  readonly isVoter: boolean
  readonly mesh: MeshState
  /** The state of the group that gets the proposal. */
  readonly state: State
}

export type Proposer<Command, State = unknown> = {
  /**
   * The required role, which a refusal names. For a command with the role `operator`, the leader's journal records the
   * sending peer.
   */
  readonly role: 'operator' | 'itself' | 'home' | 'host' | 'voter'
  readonly allows: (command: Command, proposal: Proposal<State>) => boolean
}

/** Allows any peer of the group, acting for its operator. */
export const OPERATOR: Proposer<unknown> = { role: 'operator', allows: () => true }

/** Allows only a voter, which may be the group's leader. */
export const VOTER: Proposer<unknown> = { role: 'voter', allows: (_, { isVoter }) => isVoter }

/** Allows only the peer that the command names in this field. */
export const itself = <Field extends string>(field: Field): Proposer<Record<NoInfer<Field>, PeerId>> => ({
  role: 'itself',
  allows: (command, { from }) => command[field] === from,
})

/**
 * Allows only the peer that created the token, or the deputy that the command names. The state machine refuses an
 * unknown token.
 */
export const ISSUER: Proposer<{ tokenId: string; deputy?: PeerId }> = {
  role: 'itself',
  allows({ deputy, tokenId }, { from, mesh }) {
    const { deputies = [], issuer = from } = mesh.tokens[tokenId] ?? {}
    return deputy === undefined ? issuer === from : deputy === from && deputies.includes(from)
  },
}

/** Allows only a peer of the VM's home site. */
export const HOME: Proposer<{ vm: VmId }> = {
  role: 'home',
  allows: ({ vm }, { mesh, site }) => homeOf(mesh, vm).site === site,
}

/** Allows only the VM's host. If this peer's copy of the state lacks the VM, the state machine decides. */
export const HOST: Proposer<{ vm: VmId }, SiteState> = {
  role: 'host',
  allows: ({ vm }, { from, state }) => (state.vms[vm]?.host ?? from) === from,
}

/** Returns FORBIDDEN if the proposer may not send the command. `by` is the rule from the command's row. */
export const forbidden = <State>(
  by: Proposer<never, State>,
  command: { readonly kind: string },
  proposal: Proposal<State>,
): Failure | undefined =>
  by.allows(command as never, proposal)
    ? undefined
    : { code: 'FORBIDDEN', what: command.kind, peer: proposal.from, allowed: by.role }
