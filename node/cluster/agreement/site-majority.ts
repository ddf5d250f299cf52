/** Which failures leave a site's group a majority. Pure; `godwit status` and the arming of VMs both go by it. */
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
  /** Peers that are up, and without any one of which the majority is gone. Empty: the site survives each single failure. */
  readonly needs: readonly PeerId[]
  /** Whether it holds while the site is cut off from all others. */
  readonly survivesCut: boolean
  /** Voters that are not up. */
  readonly silent: readonly PeerId[]
  /** What gives the site a vote to spare: its `silent` voters, a witness, or time for a peer to get its vote. */
  readonly lacks: 'nothing' | 'silent-voters' | 'witness' | 'time'
}

/** @param peers All peers of the site, and its witness in another site. */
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
