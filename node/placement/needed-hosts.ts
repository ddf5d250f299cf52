/**
 * Decides when a site cannot do without a host. The functions are pure.
 *
 * Invariant: the same condition refuses a sleep and wakes a host, so no host goes to sleep only to be woken at once.
 */
import type { PeerId } from '../../protocols/ids.ts'

export type SitePeer = {
  readonly id: PeerId
  readonly name: string
  /** The peer's state. `lost` means silent for longer than a restart takes. A host that is being woken is `up`. */
  readonly state: 'up' | 'drained' | 'lost' | 'resting'
  readonly isWitness: boolean
  /** Whether the peer is a voter in the site's group. */
  readonly votes: boolean
}

export type Needs = {
  readonly peers: readonly SitePeer[]
  readonly hasRemoteWitness: boolean
  /** The name of any VM with automatic failover. `synchronous` likewise names any VM with a synchronous copy. */
  readonly automatic: string | undefined
  readonly synchronous: string | undefined
}

/** Returns the number of hosts that must stay awake, not counting witnesses. */
export function awakeMin({ automatic, hasRemoteWitness, peers, synchronous }: Needs): number {
  const hasWitness = hasRemoteWitness || peers.some(({ isWitness, state }) => isWitness && state === 'up')
  if (automatic !== undefined) return hasWitness ? 2 : 3
  return synchronous === undefined ? 1 : 2
}

/**
 * Returns why the site needs one more peer than are up, or undefined if it has enough. The peer `without` is not
 * counted.
 */
export function whyShort(needs: Needs, without?: PeerId): string | undefined {
  const { automatic, synchronous } = needs
  const peers = needs.peers.filter(({ id }) => id !== without)
  const up = peers.filter(({ state }) => state === 'up')
  const hosts = up.filter(({ isWitness }) => !isWitness).length
  if (hosts === 0) return 'no other host of its site is in service'
  if (hosts < awakeMin({ ...needs, peers }))
    return automatic === undefined
      ? `the synchronous copy of ${synchronous} needs a second host`
      : `the automatic failover of ${automatic} needs three voters that are awake, two of them hosts`
  const lost = peers.find(({ state, votes }) => votes && state === 'lost')
  const voters = needs.peers.filter(({ votes }) => votes).length
  return lost && up.length < voters ? `the voter ${lost.name} does not answer` : undefined
}
