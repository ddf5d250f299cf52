/**
 * Copies of other sites' groups that this peer keeps (protocols/roles/copies.ts). Each has its own records, and follows
 * the site's log as followers of the mesh's group do.
 *
 *   (none) ──the leader of that site asks this peer to keep one──▶ kept: follows any peer of that site
 *   kept ──the copy is fresh, and the log does not name this peer──▶ deleted with its records
 *   kept ──the site's leader refuses this peer the log: it was replaced while it was away──▶ deleted with its records
 *   kept ──its site was removed, and a new site has the name──▶ deleted with its records
 *   kept ──the log names this peer as the site's witness──▶ votes while the site needs it (protocols/roles/witnesses.ts)
 *   kept ──the site is lost; `raft recover --group site/NAME` here, with the peer stopped──▶ leads, as the only voter
 *   leads ──a host of the site returns──▶ that host learns, catches up and votes; then this peer leaves (voter-selection.ts)
 *
 * Invariant: nothing is decided from a copy. No request is answered from it, no grant of this host follows from it, and
 * it places no VM. After a recovery the hosts of the site present their grants to it as to any recovered group.
 */
import type { Clock } from '../../../protocols/clock.ts'
import { FEATURE_LEVEL } from '../../../protocols/features.ts'
import { COPIES_KEPT_BY_TRUSTED_MAX, COPIES_KEPT_MAX, FOLLOW_ADRIFT_MS } from '../../../protocols/limits.ts'
import type { PeerId } from '../../../protocols/ids.ts'
import { failed, ok } from '../../../protocols/outcome.ts'
import { copyAnswer, copyAsk, PROTOCOL as COPY } from '../../../protocols/roles/copy-messages.ts'
import type { Transport } from '../../../protocols/transport.ts'
import { key } from '../../../storage/keyspace.ts'
import type { Identity } from '../../../storage/records.ts'
import type { Store } from '../../../storage/store.ts'
import type { LogFollowers } from '../raft/log-followers.ts'
import { MESH_GROUP, siteGroupOf } from '../../state/genesis.ts'
import { SITE } from '../../state/site-machine.ts'
import { Tasks } from '../../base/tasks.ts'
import type { Agreement, SiteGroup } from './agreement.ts'
import type { Own, VoterSelection } from './voter-selection.ts'

type Dependencies = {
  readonly agreement: Pick<Agreement, 'open' | 'delete'>
  readonly own: Own
  hasLimitedSites(): boolean
  /**
   * Whether a group's log of the generation `heard` replaces its log of the generation `own`. Each recovery of the
   * group starts a new generation.
   */
  outranks(group: string, heard: number, own: number): boolean
  /** Whether a peer belongs to the site of a group. */
  isOfGroup(group: string, peer: PeerId): boolean
  /** Whether a copy is the log of a removed site whose name a new site has taken. */
  isOfFormerSite(copy: SiteGroup): boolean
  readonly following: Pick<LogFollowers, 'add' | 'drop' | 'followed'>
  /**
   * Voter selection, which a copy of another site's log needs because this peer may become the leader of that site's
   * group.
   */
  readonly voters: Pick<VoterSelection, 'add' | 'drop'>
}

type Ports = { readonly clock: Clock; readonly store: Store; readonly transport: Transport }

/** How often copies of other sites' logs that are no longer needed are deleted. */
const CLEAN_MS = 10_000

export class SiteCopies {
  readonly #identity: Identity
  readonly #ports: Ports
  readonly #deps: Dependencies
  readonly #groups = new Map<string, SiteGroup>()
  readonly #tasks: Tasks
  readonly #startedMs: number

  constructor(identity: Identity, ports: Ports, deps: Dependencies) {
    this.#identity = identity
    this.#ports = ports
    this.#deps = deps
    this.#tasks = new Tasks(ports.clock)
    this.#startedMs = ports.clock.nowMs()
    ports.transport.serve(COPY, {
      request: (from, frame, reply) => {
        const { kind, group } = copyAsk.decode(frame)
        if (this.#tasks.isStopped) return reply(failed({ code: 'STOPPING', peer: identity.peerName }))
        if (!this.#deps.isOfGroup(group, from))
          return reply(failed({ code: 'NOT_FOUND', what: 'group', name: group }))
        // A group is named after its site, so a copy from a former site would be continued with the new site's entries.
        const held = this.#groups.get(group)
        if (held !== undefined && this.#deps.isOfFormerSite(held)) this.#delete(held)
        else if (kind === 'keep') this.#open(group)
        reply(ok(copyAnswer.encode(this.#answer(group))))
      },
    })
  }

  /** Opens every copy of another site's log that is on disk. */
  start(): void {
    const prefix = key('raftMember', '')
    for (const [at] of this.#ports.store.recovered(prefix)) this.#open(at.slice(prefix.length))
    this.#tasks.nowAndEvery(CLEAN_MS, () => {
      for (const group of this.#groups.values()) if (!this.#isNeeded(group)) this.#delete(group)
    })
  }

  /**
   * Stops the periodic deletion of unneeded copies of other sites' logs. Their Raft groups are stopped together with
   * this peer's other groups.
   */
  stop(): void {
    this.#tasks.stop()
  }

  get(group: string): SiteGroup | undefined {
    return this.#groups.get(group)
  }

  all(): SiteGroup[] {
    return [...this.#groups.values()]
  }

  #answer(group: string): Parameters<typeof copyAnswer.encode>[0] {
    const { noVote, uplink, power } = this.#deps.own
    return {
      keeps: this.#groups.has(group),
      hasRoom: this.#hasRoom(),
      uplink,
      uptimeMs: Math.floor(this.#ports.clock.nowMs() - this.#startedMs),
      power: power(),
      noVote,
      level: FEATURE_LEVEL,
    }
  }

  #hasRoom(): boolean {
    return this.#groups.size < (this.#deps.hasLimitedSites() ? COPIES_KEPT_BY_TRUSTED_MAX : COPIES_KEPT_MAX)
  }

  #open(name: string): void {
    const isOwn = name === MESH_GROUP || name === siteGroupOf(this.#identity)
    if (isOwn || this.#groups.has(name) || !this.#hasRoom()) return
    const deps = this.#deps
    const outranks = (heard: number, own: number): boolean => deps.outranks(name, heard, own)
    const group = deps.agreement.open(name, SITE, { outranks }, () => {})
    this.#groups.set(name, group)
    group.start()
    deps.following.add(group)
    deps.voters.add('site', group)
  }

  /**
   * Returns whether this peer should keep its copy of another site's log. Normally that log says when the copy is not
   * needed. A peer that was unreachable at that time may not read the log any more, and learns it when the leader
   * refuses to serve the log.
   */
  #isNeeded(group: SiteGroup): boolean {
    if (this.#deps.isOfFormerSite(group)) return false
    const { peer } = this.#identity
    const { ageMs, isDismissed } = this.#deps.following.followed(group.name)
    // If the other site's leader refuses to serve its log, this peer drops its copy of that log even if it is a member,
    // because a witness never hears that the entry which removes it was committed.
    if (ageMs >= FOLLOW_ADRIFT_MS) return !isDismissed || group.role === 'leader'
    const { copies = [], witness } = group.state
    return group.isMember(peer) || group.appliedIndex === 0 || copies.includes(peer) || witness === peer
  }

  #delete({ name }: SiteGroup): void {
    const deps = this.#deps
    this.#groups.delete(name)
    deps.following.drop(name)
    deps.voters.drop(name)
    deps.agreement.delete(name)
  }
}
