/**
 * When a site cannot do without a host. Pure.
 *
 * Invariant: what refuses a sleep is what wakes a host, so no host goes to sleep only to be woken at once.
 */
import type { PeerId } from '../../protocols/ids.ts'

export type SitePeer = {
  readonly id: PeerId
  readonly name: string
  /** `lost`: silent for longer than a restart takes. A host that is being woken is `up`. */
  readonly state: 'up' | 'drained' | 'lost' | 'resting'
  readonly isWitness: boolean
  /** In the site's group. */
  readonly votes: boolean
}

export type Needs = {
  readonly peers: readonly SitePeer[]
  readonly hasRemoteWitness: boolean
  /** The name of a VM that fails over by itself, and of one with a synchronous copy. */
  readonly automatic: string | undefined
  readonly synchronous: string | undefined
}

/** Hosts that have to stay awake, without witnesses. */
export function awakeMin({ automatic, hasRemoteWitness, peers, synchronous }: Needs): number {
  const hasWitness = hasRemoteWitness || peers.some(({ isWitness, state }) => isWitness && state === 'up')
  if (automatic !== undefined) return hasWitness ? 2 : 3
  return synchronous === undefined ? 1 : 2
}

/** Why the site needs one more peer than those that are up, leaving out `without`. */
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
