/**
 * Chooses the standby of one VM. A standby is kept until it has been unavailable or failing for STANDBY_AWAY_MS, and
 * another host can replace it.
 */
import type { PeerId } from '../../../../protocols/ids.ts'
import { STANDBY_AWAY_MS } from '../../../../protocols/limits.ts'
import { noRoom } from '../../../state/capacity.ts'
import { pairOf, standbyOf } from '../../../state/pair-status.ts'
import type { SiteVm } from '../../../state/site.ts'
import type { HostPorts, Wish } from './ports.ts'
import { isResting } from '../../../state/sleep.ts'
import { cannotStart } from '../../../vm/protection/copy-advice.ts'
import type { Readiness } from './readiness.ts'
import { because, type Reason } from '../../../../protocols/causes.ts'

/** The shortest time between two searches for a standby. Each search reads all VMs of the site. */
const SEARCH_MS = 5_000

export class StandbyChoice {
  host: PeerId | undefined
  /** The reason why no standby was found. */
  why: Reason = because('temporary', '')
  readonly #ports: HostPorts
  #awaySinceMs: number | undefined
  #searchMs = 0
  #readiness: Readiness | undefined
  #room = { key: '', hasRoom: false }
  #rule: { key: string; why?: Reason | undefined } = { key: '' }

  constructor(ports: HostPorts, host: PeerId | undefined) {
    this.#ports = ports
    this.host = host
  }

  /** Reconsiders the choice of standby. Returns whether the standby has changed, or has become available again. */
  update(record: SiteVm, wish: Wish | undefined, failingSinceMs: number | undefined): boolean {
    const { clock } = this.#ports
    const before = this.host
    const wasAway = this.#awaySinceMs !== undefined
    const nowMs = clock.nowMs()
    this.host = wish && (before ?? standbyOf(record))
    if (this.#ports.isRemoved(this.host ?? '')) this.host = undefined
    const isAway = this.host !== undefined && this.#ports.whyAway(this.host) !== undefined
    this.#awaySinceMs = isAway ? (this.#awaySinceMs ?? nowMs) : undefined
    // The source of a move is the default standby, but has no copy yet. So it is replaced at once if it is unavailable,
    // as during a drain.
    const isLeft = before === undefined && isAway && pairOf(record) === undefined
    const isUseless =
      isLeft ||
      isResting(this.#ports.site.state, this.host ?? '') ||
      nowMs - Math.min(this.#awaySinceMs ?? nowMs, failingSinceMs ?? nowMs) >= STANDBY_AWAY_MS
    if (wish !== undefined && nowMs >= this.#searchMs) this.#search(record, wish, isUseless)
    this.#readiness ??= this.#ports.readinessOf(record.id)
    if (this.host !== undefined && !isAway && this.host === standbyOf(record)) this.#readiness?.ask(this.host)
    return this.host !== before || (wasAway && !isAway)
  }

  /** Whether the standby has room to run the VM. */
  hasRoom(record: SiteVm): boolean {
    const { appliedIndex, state } = this.#ports.site
    const key = `${appliedIndex} ${this.host}`
    if (this.#room.key !== key)
      this.#room = {
        key,
        hasRoom:
          this.host !== undefined && noRoom(state, this.host, record, this.#ports.site.level) === undefined,
      }
    return this.#room.hasRoom
  }

  /**
   * Returns the placement rule that a takeover by the standby would break, or what the standby lacks. The cached result
   * also expires with time, because a host's published abilities change without a log entry.
   */
  whyRuledOut({ id }: SiteVm): Reason | undefined {
    const { clock, site } = this.#ports
    const key = `${site.appliedIndex} ${this.host} ${Math.floor(clock.nowMs() / SEARCH_MS)}`
    if (this.#rule.key !== key)
      this.#rule = { key, why: this.host ? this.#ports.whyRuledOut(id, this.host) : undefined }
    return this.#rule.why
  }

  /** Whether the standby has ever said if it can start the VM. */
  hasAnswered(): boolean {
    return this.#readiness === undefined || this.#readiness.of(this.host ?? '') !== undefined
  }

  /** Returns the reason that the standby has given for being unable to start the VM at present. */
  whyUnprepared(): Reason | undefined {
    const { cause, fault, isFetching, lacks } = this.#readiness?.of(this.host ?? '') ?? {}
    const known = cause?.code === 'other' ? undefined : cause
    if (lacks !== undefined) return cannotStart(because(known ?? 'other', lacks))
    if (fault !== undefined) return because(known ?? 'temporary', `cannot start it yet: ${fault}`)
    return isFetching === true ? because('temporary', 'is fetching what its next start needs') : undefined
  }

  #search(record: SiteVm, wish: Wish, isUseless: boolean): void {
    const { clock, self, site } = this.#ports
    const { host } = this
    const isLost = host === undefined || site.state.hosts[host] === undefined
    const isUnnamed = host !== undefined && wish.preferred.length > 0 && !wish.preferred.includes(host)
    const isLacking = (each = ''): boolean =>
      wish.isAutomatic && this.#readiness?.of(each)?.lacks !== undefined
    const isUnfit =
      (wish.isAutomatic && !this.hasRoom(record)) || isLacking(host) || this.whyRuledOut(record) !== undefined
    if (!isLost && !isUseless && !isUnnamed && !isUnfit) return
    this.#searchMs = clock.nowMs() + SEARCH_MS
    // Hosts that cannot start the VM are excluded only when the search is for a better standby than a working one. A
    // copy on such a host is better than no copy, and the VM's protection rule may name that host.
    const lacking = isLost || isUseless || isUnnamed ? [] : Object.keys(site.state.hosts).filter(isLacking)
    const found = this.#ports.choose(record.id, wish, host === undefined ? [self] : [self, host, ...lacking])
    if ('why' in found) {
      this.why = found
      if (isLost) this.host = undefined
      return
    }
    const isNamed = wish.preferred.includes(found.host)
    const isFitter =
      isUnfit &&
      (noRoom(site.state, found.host, record, site.level) ??
        this.#ports.whyRuledOut(record.id, found.host)) === undefined
    if (
      !isLost &&
      !isUseless &&
      !(isUnnamed ? isNamed : isFitter && (isNamed || wish.preferred.length === 0))
    )
      return
    this.host = found.host
    this.#awaySinceMs = undefined
  }
}
