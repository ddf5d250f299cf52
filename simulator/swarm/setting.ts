/** The parameters of a simulated swarm, and the shortest time that it could take. */
import { fluidBound, MBIT } from './fluid-bound.ts'

export type Setting = {
  readonly peers: number
  readonly chunks: number
  readonly chunkBytes: number
  readonly source: { readonly upMbit: number }
  readonly upMbit: number
  readonly downMbit: number
  /** One-way latency between any two peers. */
  readonly delayMs: number
  /** Additional delay of each message in the queues of full links. */
  readonly queueMs: number
  /**
   * The number of parts into which a chunk is split. Transfers to several peers take turns on a link part by part, or
   * chunk by chunk if this is 1.
   */
  readonly parts: number
  /** The number of peers from which a peer downloads, besides the source. */
  readonly degree: number
  /**
   * The number of sites over which the peers are spread. The peers of a site share its link and a LAN. With 0, each
   * peer has a link of its own.
   */
  readonly sites: number
  /** Peers that have the first part of the image and download nothing. */
  readonly holders: { readonly count: number; readonly share: number; readonly upMbit: number }
  /** The kinds of peers, which are assigned round-robin. A kind's values override those of the setting. */
  readonly kinds: readonly Partial<Kind>[]
}

export type Kind = {
  readonly upMbit: number
  readonly downMbit: number
  readonly joinMs: number
  /** The times at which the peer hangs up or freezes. It is silent from then on, without prior notice. */
  readonly leaveMs: number
  readonly freezeMs: number
}

/**
 * The default parameters of a simulated swarm. The image of 128 MiB has at least 42 chunks for each doubling of the
 * peers, so filling the pipeline and the tail take only a few per cent of the time.
 */
export const SETTING: Setting = {
  peers: 1_000,
  chunks: 512,
  chunkBytes: 256 * 1024,
  source: { upMbit: 50 },
  upMbit: 50,
  downMbit: 50,
  delayMs: 20,
  queueMs: 0,
  parts: 1,
  degree: 16,
  sites: 0,
  holders: { count: 0, share: 0, upMbit: 50 },
  kinds: [],
}

/** Settings in which flows share links and queues are half full, which matches a network of 8 to 16 real peers. */
export const SHARED = { parts: 16, queueMs: 50 } as const

export function kindOf({ upMbit, downMbit, kinds }: Setting, at: number): Kind {
  const own = kinds.length === 0 ? {} : kinds[at % kinds.length]
  return { upMbit, downMbit, joinMs: 0, leaveMs: Infinity, freezeMs: Infinity, ...own }
}

/** Returns the lower bound on the download time in ms, counting only peers that neither leave nor freeze. */
export function boundOf(setting: Setting): number {
  const { peers, chunks, chunkBytes, source, holders } = setting
  const bytes = chunks * chunkBytes
  const helpers = Array.from({ length: holders.count }, () => holders)
  const kinds = Array.from({ length: peers }, (_, at) => kindOf(setting, at)).filter(stays)
  const receivers = kinds.map(({ upMbit, downMbit }) => ({ upMbit, downMbit, lacksBytes: bytes }))
  return Math.max(
    fluidBound({ source, sourceOnlyBytes: bytes * (1 - holders.share), receivers, helpers }),
    ...kinds.map(({ joinMs, downMbit }) => joinMs + bytes / (downMbit * MBIT)),
  )
}

export const stays = ({ leaveMs, freezeMs }: Kind): boolean => Math.min(leaveMs, freezeMs) === Infinity
