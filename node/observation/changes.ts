/** Reports which peers are lost and found, and when the disk of this host is full. Called every few seconds. */
import type { PeerId } from '../../protocols/ids.ts'
import { DISK_RESERVE_SHARE } from '../../protocols/limits.ts'
import type { Identity } from '../../storage/records.ts'
import type { Events } from '../base/events/event-log.ts'
import type { MeshState } from '../state/mesh.ts'
import type { HostFacts } from './history/host-facts.ts'

type Mesh = Pick<MeshState, 'peers' | 'sites'>
type Own = Pick<Identity, 'peerName' | 'site'>

const MIB = 1024 ** 2
/**
 * The most peers that get an event each when they change together. Beyond it, peers of other sites are only counted,
 * because a backbone failure would fill every journal.
 */
const NAMED_MAX = 32

export class Changes {
  readonly #identity: Own
  readonly #events: Events
  readonly #lost = new Set<PeerId>()
  #isFull = false

  constructor(identity: Own, events: Events) {
    this.#identity = identity
    this.#events = events
  }

  /**
   * Records events for lost and found peers. `silent` has the peers that do not answer. The other peers are not
   * scanned, because a mesh may have thousands.
   */
  peers(mesh: Mesh, silent: Pick<ReadonlyMap<PeerId, unknown>, 'has' | 'keys'>): void {
    const { peers } = mesh
    const lost: PeerId[] = []
    const found: PeerId[] = []
    for (const id of silent.keys()) if (!this.#lost.has(id) && peers[id] !== undefined) lost.push(id)
    for (const id of this.#lost) if (!silent.has(id) || peers[id] === undefined) found.push(id)
    for (const id of lost) this.#lost.add(id)
    for (const id of found) this.#lost.delete(id)
    this.#report('lost', lost, mesh)
    this.#report(
      'found',
      found.filter((id) => peers[id]?.sleep?.isAsleep !== true),
      mesh,
    )
  }

  #report(what: 'lost' | 'found', ids: readonly PeerId[], { peers, sites }: Mesh): void {
    const all = ids.flatMap((id) => peers[id] ?? [])
    const counted = all.length > NAMED_MAX ? all.filter(({ site }) => site !== this.#identity.site) : []
    for (const { id, name, site } of all)
      if (counted.length === 0 || site === this.#identity.site)
        this.#events.record(`peer-${what}`, { peer: id, name, site: sites[site]?.name ?? site })
    if (counted.length === 0) return
    const counts = { peers: counted.length, sites: new Set(counted.map(({ site }) => site)).size }
    this.#events.record(`peers-${what}`, { group: 'mesh', ...counts })
  }

  /**
   * Records an event when the disk becomes full or has space again. It is full below the reserve that images leave
   * free, and stays full until twice the reserve is free.
   */
  disk(host: Pick<HostFacts, 'disk'>): void {
    const { totalBytes, freeBytes } = host.disk()
    const reserveBytes = totalBytes * DISK_RESERVE_SHARE
    const isFull = freeBytes < (this.#isFull ? 2 * reserveBytes : reserveBytes)
    if (isFull === this.#isFull) return
    this.#isFull = isFull
    const freeMiB = Math.round(freeBytes / MIB)
    this.#events.record(isFull ? 'disk-full' : 'disk-room', { peer: this.#identity.peerName, freeMiB })
  }
}
