/** Which host has the copy of one VM. A standby stays until it has been away or failing for STANDBY_AWAY_MS, and another one can serve. */
import type { PeerId } from '../../../../protocols/ids.ts'
import { STANDBY_AWAY_MS } from '../../../../protocols/limits.ts'
import { noRoom } from '../../../state/capacity.ts'
import { pairOf, standbyOf } from '../../../state/pair-status.ts'
import type { SiteVm } from '../../../state/site.ts'
import type { HostPorts, Wish } from './ports.ts'
import { isResting } from '../../../state/sleep.ts'
import { cannotStart } from '../../../vm/copy-advice.ts'
import type { Readiness } from './readiness.ts'

/** Between two searches for a host. Each reads all VMs of the site. */
const SEARCH_MS = 5_000

export class StandbyChoice {
  host: PeerId | undefined
  /** Why there is none. */
  why = ''
  readonly #ports: HostPorts
  #awaySinceMs: number | undefined
  #searchMs = 0
  #readiness: Readiness | undefined
  #room = { key: '', hasRoom: false }
  #rule: { key: string; why?: string | undefined } = { key: '' }

  constructor(ports: HostPorts, host: PeerId | undefined) {
    this.#ports = ports
    this.host = host
  }

  /** @returns Whether the standby is a new one, or back. */
  update(record: SiteVm, wish: Wish | undefined, failingSinceMs: number | undefined): boolean {
    const { clock } = this.#ports
    const [before, wasAway, nowMs] = [this.host, this.#awaySinceMs !== undefined, clock.nowMs()]
    this.host = wish && (before ?? standbyOf(record))
    if (this.#ports.isRemoved?.(this.host ?? '') === true) this.host = undefined
    const isAway = this.host !== undefined && this.#ports.whyAway(this.host) !== undefined
    this.#awaySinceMs = isAway ? (this.#awaySinceMs ?? nowMs) : undefined
    // The host that a move has left has no copy yet, so nobody waits for one that is being drained.
    const isLeft = before === undefined && isAway && pairOf(record) === undefined
    const isUseless =
      isLeft ||
      isResting(this.#ports.site.state, this.host ?? '') ||
      nowMs - Math.min(this.#awaySinceMs ?? nowMs, failingSinceMs ?? nowMs) >= STANDBY_AWAY_MS
    if (wish !== undefined && nowMs >= this.#searchMs) this.#search(record, wish, isUseless)
    this.#readiness ??= this.#ports.readinessOf?.(record.id)
    if (this.host !== undefined && !isAway && this.host === standbyOf(record)) this.#readiness?.ask(this.host)
    return this.host !== before || (wasAway && !isAway)
  }

  /** Whether the standby has room to run the VM. */
  hasRoom(record: SiteVm): boolean {
    const { appliedIndex, state } = this.#ports.site
    const key = `${appliedIndex} ${this.host}`
    if (this.#room.key !== key)
      this.#room = { key, hasRoom: this.host !== undefined && noRoom(state, this.host, record) === undefined }
    return this.#room.hasRoom
  }

  /** The rule that a takeover by the standby would break, or what it lacks. What it publishes changes without an entry. */
  whyRuledOut({ id }: SiteVm): string | undefined {
    const { clock, site } = this.#ports
    const key = `${site.appliedIndex} ${this.host} ${Math.floor(clock.nowMs() / SEARCH_MS)}`
    if (this.#rule.key !== key)
      this.#rule = { key, why: this.host && this.#ports.whyRuledOut?.(id, this.host) }
    return this.#rule.why
  }

  /** Whether the standby has ever said if it can start the VM. */
  hasAnswered(): boolean {
    return this.#readiness === undefined || this.#readiness.of(this.host ?? '') !== undefined
  }

  /** Why the standby has said that it could not start the VM now. */
  whyUnprepared(): string | undefined {
    const { fault, isFetching, lacks } = this.#readiness?.of(this.host ?? '') ?? {}
    if (lacks !== undefined) return cannotStart(lacks)
    if (fault !== undefined) return `cannot start it yet: ${fault}`
    return isFetching === true ? 'is fetching what its next start needs' : undefined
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
    // A copy on a host that cannot start the VM is better than none, and the rule may ask for it.
    const lacking = isLost || isUseless || isUnnamed ? [] : Object.keys(site.state.hosts).filter(isLacking)
    const found = this.#ports.choose(record.id, wish, host === undefined ? [self] : [self, host, ...lacking])
    if ('why' in found) {
      this.why = found.why
      if (isLost) this.host = undefined
      return
    }
    const isNamed = wish.preferred.includes(found.host)
    const isFitter =
      isUnfit &&
      (noRoom(site.state, found.host, record) ?? this.#ports.whyRuledOut?.(record.id, found.host)) ===
        undefined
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
