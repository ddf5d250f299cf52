/** Adapts forwarded requests, and their answers, to peers of the last release. */
import { failed, type Outcome } from '../../../protocols/outcome.ts'

/** Adds `intact` to a `vm.set`. Without it, a peer of release 0.3.0 refuses changes that contain an empty map. */
export const markedIntact = (method: string, params: unknown): unknown =>
  method === 'vm.set' ? { ...(params as object), intact: true } : params

/**
 * Rewords an UNSUPPORTED answer to a request that this peer knows and has forwarded. Otherwise the CLI would report
 * this peer as the outdated peer.
 */
export function fromOlder(method: string, outcome: Outcome<unknown>): Outcome<unknown> {
  if (outcome.ok || outcome.failure.code !== 'UNSUPPORTED') return outcome
  const { what } = outcome.failure
  const isUnknown = what === method || (what.startsWith(`${method} with `) && !what.includes('older godwit'))
  return isUnknown
    ? failed({ code: 'UNSUPPORTED', what: `${what} on another peer, which runs an older godwit,` })
    : outcome
}
