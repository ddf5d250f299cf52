/**
 * Computes which failures a site's group can survive with a majority. It is pure, and is used both by `godwit status`
 * and for turning on the automatic failover of VMs.
 */
import type { PeerId } from '../../../protocols/ids.ts'

export type SitePeer = {
  readonly peer: PeerId
  /** A `witness` is a peer of the site that runs no VMs; a `remote-witness` belongs to another site. */
  readonly kind: 'host' | 'witness' | 'remote-witness'
  readonly votes: boolean
  readonly isUp: boolean
}

type Majority = {
  /** Whether the voters that are up are a majority. */
  readonly holds: boolean
  /** The running voters whose single failure would lose the majority. Empty if the site survives any single failure. */
  readonly needs: readonly PeerId[]
  /** Whether the majority holds while the site is cut off from all other sites. */
  readonly survivesCut: boolean
  /** Voters that are not up. */
  readonly silent: readonly PeerId[]
  /**
   * What the site needs to survive the loss of a voter: the return of its `silent` voters, a witness, or time for a
   * peer to become a voter.
   */
  readonly lacks: 'nothing' | 'silent-voters' | 'witness' | 'time'
}

/**
 * Analyses the majority of a site's group.
 * @param peers All peers of the site, and its witness in another site.
 */
export function majorityOf(peers: readonly SitePeer[]): Majority {
  const voters = peers.filter(({ votes }) => votes)
  const up = voters.filter(({ isUp }) => isUp)
  const isEnough = (count: number): boolean => 2 * count > voters.length
  const silent = voters.filter(({ isUp }) => !isUp).map(({ peer }) => peer)
  const hasSpare = isEnough(up.length - 1)
  return {
    holds: isEnough(up.length),
    needs: hasSpare ? [] : up.map(({ peer }) => peer),
    survivesCut: isEnough(up.filter(({ kind }) => kind !== 'remote-witness').length),
    silent,
    lacks: hasSpare ? 'nothing' : silent.length > 0 ? 'silent-voters' : peers.length < 3 ? 'witness' : 'time',
  }
}
