/**
 * Registers the generation of a recovered site's group in the mesh's log (node/state/generations.ts), and reports rival
 * generations: in `raft list` and `status` as long as there is one, and once in the journal.
 */
import type { Clock } from '../../../protocols/clock.ts'
import { printGeneration } from '../../../protocols/epoch.ts'
import { peerOf } from '../../../protocols/raft/member.ts'
import type { Events } from '../../base/events/event-log.ts'
import type { Agreement, SiteGroup } from './agreement.ts'
import { isRival, isBegun, type Registered } from '../../state/generations.ts'
import type { MeshState } from '../../state/mesh.ts'
import { generationOf, isUnheard } from '../../state/recovery.ts'
import type { Group } from '../raft/group.ts'
import { LED_MS } from '../raft/lower-generation.ts'
import { SingleFlight } from '../../base/single-flight.ts'

/**
 * The time after which a site's recovered log (a generation) that is registered in the mesh's log counts as abandoned.
 * If it had a leader, it would replace a rival recovery of the same log much sooner.
 */
const ABANDONED_MS = 3 * LED_MS

export class RivalGenerations {
  readonly #agreement: Pick<Agreement, 'mesh' | 'proposeMesh'>
  readonly #events: Events
  readonly #clock: Clock
  /**
   * For each group, the time since which the peer whose recovery of the log is registered in the mesh has been a member
   * of the rival recovery that this peer leads.
   */
  readonly #abandonedMs = new Map<string, number>()
  readonly #proposals = new SingleFlight()
  readonly #noted = new Map<string, string>()

  constructor(agreement: Pick<Agreement, 'mesh' | 'proposeMesh'>, events: Events, clock: Clock) {
    this.#clock = clock
    this.#agreement = agreement
    this.#events = events
  }

  /**
   * Reports rival recoveries of a site's Raft group, and registers the group's generation in the mesh's log if this
   * peer leads it. It is called periodically for this site's group and for copies of other sites' groups.
   */
  look(group: SiteGroup, site: string): void {
    const { mesh } = this.#agreement
    const of = generationOf(group.state)
    const registered = mesh.state.generations?.[site]
    this.#note(group.name, rivalsOf(mesh.state, group, site))
    if (of === 0 || mesh.state.sites[site] === undefined) return
    const { by = '', before = [0] } = group.state.recovery ?? {}
    const isSame = isBegun(of, by)
    const succeeds = registered !== undefined && this.#isAbandoned(registered, group)
    if (registered !== undefined && !succeeds && (isSame(registered) || registered.rivals.some(isSame))) {
      // Two recoveries of the site's group drew the same generation number, so their log entries cannot be told apart.
      // The group that is not registered in the mesh's log starts over with an empty log.
      if (!isSame(registered) && registered.generation === of) group.giveWay()
      return
    }
    if (group.role !== 'leader') return
    const begun = {
      site,
      siteName: group.name.slice('site/'.length),
      generation: of,
      member: by,
      before: succeeds ? [registered.generation] : before,
    }
    this.#proposals.run(group.name, (done) =>
      this.#agreement.proposeMesh({ kind: 'site-generation', ...begun }, done),
    )
  }

  /**
   * Reports rivals, which are independent recoveries of the same log, for the mesh's Raft group. No log registers that
   * group's generations, so its rivals are known only from their messages.
   */
  lookAtMesh(): void {
    const { mesh } = this.#agreement
    this.#note(mesh.name, rivalsOf(mesh.state, mesh, ''))
  }

  /**
   * Returns whether the founder of the site's log generation that is registered in the mesh's log has joined this
   * higher generation, which happens if it had not learnt of its registration yet. This rival generation is then
   * registered instead.
   */
  #isAbandoned({ generation, member }: Registered, { name, role, state }: SiteGroup): boolean {
    const founder = peerOf(member)
    const nowMs = this.#clock.nowMs()
    const hasJoined = state.hosts[founder] !== undefined && !isUnheard(state, founder)
    if (role !== 'leader' || generation >= generationOf(state) || !hasJoined) this.#abandonedMs.delete(name)
    else if (!this.#abandonedMs.has(name)) this.#abandonedMs.set(name, nowMs)
    return nowMs - (this.#abandonedMs.get(name) ?? nowMs) >= ABANDONED_MS
  }

  #note(group: string, text: string): void {
    if ((this.#noted.get(group) ?? '') === text) return
    this.#noted.set(group, text)
    if (text !== '') this.#events.record('rival-generation', { group, text })
  }
}

/** Describes a group's rival generations and what will become of them, or returns an empty string if there are none. */
export function rivalsOf(
  mesh: MeshState,
  { name, generation, rival }: Pick<Group<unknown, never>, 'name' | 'generation' | 'rival'>,
  site: string,
): string {
  const registered = mesh.generations?.[site]
  const who = (member: string): string => {
    const peer = member === '' ? '' : peerOf(member)
    return mesh.peers[peer]?.name ?? (peer === '' ? 'its own host' : peer.slice(-8))
  }
  const own = printGeneration(generation)
  if (registered !== undefined && isRival(registered, generation)) {
    const first = `${printGeneration(registered.generation)}, begun on ${who(registered.member)}`
    return `${own} is a rival of ${first}, which the mesh has registered: its log is quarantined when the registered one is heard; if no peer has that one any more, stop this peer and godwit raft recover --group ${name}`
  }
  const others = registered === undefined ? (rival === undefined ? [] : [rival]) : registered.rivals
  return others
    .filter((each) => each.generation !== generation)
    .map((each) => {
      const which = `${printGeneration(each.generation)}, begun on or heard from ${who(each.member)}`
      return registered === undefined
        ? `${which}, is a rival of ${own}: the one that gives way quarantines its log when it hears the other`
        : `${which}, is a rival of ${own}, which the mesh has registered: it gives way automatically, and what only it agreed on is lost`
    })
    .join('; ')
}
