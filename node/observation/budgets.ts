/**
 * Decides whether bulk data must wait because a site's monthly traffic budget is spent. This peer judges its own budget
 * by its site's traffic counts, which needs no quorum. It knows all other budgets from the mesh's log
 * (state/budgets.ts).
 *
 * Only traffic that checks with this class is held back, and only bulk data does so.
 */
import type { Clock } from '../../protocols/clock.ts'
import type { PeerId } from '../../protocols/ids.ts'
import { type Done, failed } from '../../protocols/outcome.ts'
import { Tasks } from '../base/tasks.ts'
import type { NodeConfig } from '../base/config/node-config.ts'
import { type BudgetReport, budgetState, isCurrent, worstOf } from '../state/budgets.ts'
import { admittedOf, meteredSites } from '../state/mesh-index.ts'
import { type MeshState, siteNamed } from '../state/mesh.ts'
import type { SiteTraffic } from './site-traffic.ts'

/** The interval between two readings of the traffic counts while data flows. At 80 Mbit/s, 1 MB passes in that time. */
const COUNT_MS = 100
/** The interval at which a waiting or interruptible transfer checks the sites' monthly traffic budgets. */
const LOOK_MS = 250
/**
 * The time after which a waiting download is retried anyway, because a peer that no budget holds back may have the data
 * by then.
 */
const AGAIN_MS = 5 * 60_000

/**
 * A callback that gets the name of the site for whose budget a transfer waits, or an empty string when the transfer
 * continues.
 */
export type OnWait = (site: string) => void
/** A function that starts a transfer. A transfer that fails keeps the data that has arrived. */
export type Attempt<T> = (done: Done<T>) => { cancel(): void }

export class Budgets {
  readonly #config: Pick<NodeConfig, 'budget' | 'identity' | 'metered'>
  readonly #clock: Clock
  readonly #mesh: () => MeshState
  readonly #traffic: Pick<SiteTraffic, 'thisMonth'>
  readonly #tasks: Tasks
  #own: BudgetReport | undefined
  #countedMs = -Infinity

  constructor(
    config: NodeConfig,
    clock: Clock,
    mesh: () => MeshState,
    traffic: Pick<SiteTraffic, 'thisMonth'>,
  ) {
    this.#config = config
    this.#clock = clock
    this.#mesh = mesh
    this.#traffic = traffic
    this.#tasks = new Tasks(clock)
  }

  stop(): void {
    this.#tasks.stop()
  }

  /** Returns the state of the monthly traffic budget that this peer's configuration sets. */
  own(): BudgetReport | undefined {
    const { budget } = this.#config
    if (budget === undefined) return undefined
    if (this.#clock.nowMs() - this.#countedMs >= COUNT_MS) {
      this.#countedMs = this.#clock.nowMs()
      const month = this.#traffic.thisMonth()
      this.#own = {
        ...budget,
        state: budgetState(budget.bytes, month, this.#own?.state),
        untilMs: month.endsMs,
      }
    }
    return this.#own
  }

  isMetered(site = this.#config.identity.site): boolean {
    return (
      (this.#config.metered && site === this.#config.identity.site) ||
      meteredSites(this.#mesh().peers).has(site)
    )
  }

  /**
   * Returns the monthly traffic budget of a site. If its peers report different budgets, returns the budget that is
   * used up first.
   */
  of(site: string): BudgetReport | undefined {
    if (!this.isMetered(site)) return undefined
    const others = this.#reportsOfOthers(site).filter((each) => isCurrent(each, this.#clock.wallMs()))
    const own = site === this.#config.identity.site ? this.own() : undefined
    return worstOf(own === undefined ? others : [own, ...others])
  }

  /**
   * Returns the day on which this site's billing month begins. The site's hosts add up their counts, so all must use
   * the same day.
   */
  billingDay(): number {
    const { budget, identity } = this.#config
    return Math.max(budget?.day ?? 1, ...this.#reportsOfOthers(identity.site).map(({ day }) => day))
  }

  /** Returns the time until which an operator has allowed the site to exceed its budget, if that time is in the future. */
  overdrawsUntilMs(site: string): number | undefined {
    const { overdrawsUntilMs: ms = 0 } = this.#mesh().sites[site] ?? {}
    return ms > this.#clock.wallMs() ? ms : undefined
  }

  /** Returns the site's name if its monthly traffic budget is spent, so that bulk data to and from the site must wait. */
  spent(site = this.#config.identity.site): string | undefined {
    if (this.of(site)?.state !== 'spent' || this.overdrawsUntilMs(site) !== undefined) return undefined
    return this.#mesh().sites[site]?.name ?? this.#config.identity.siteName
  }

  /**
   * Returns the name of the site whose spent monthly traffic budget holds back bulk data between this peer and `peer`,
   * if any.
   */
  readonly spentOn = (peer: PeerId): string | undefined => {
    const site = this.#mesh().peers[peer]?.site
    return site === undefined || site === this.#config.identity.site
      ? undefined
      : (this.spent() ?? this.spent(site))
  }

  /** Repeats a transfer for as long as it fails with BUDGET_SPENT. The end of the month bounds the wait. */
  persist<T>(attempt: Attempt<T>, onWait: OnWait, done: Done<T>): { cancel(): void } {
    let running: { cancel(): void } | undefined
    let isCancelled = false
    let hasWaited = false
    const again = (): void => {
      onWait('')
      if (isCancelled) done(failed({ code: 'CANCELLED', what: 'the transfer' }))
      else running = attempt(ended)
    }
    const ended: Done<T> = (outcome) => {
      running = undefined
      // More transfers may have waited than can run at once, so PEER_BUSY after a wait is retried.
      if (!outcome.ok && outcome.failure.code === 'PEER_BUSY' && hasWaited)
        return void this.#tasks.after(LOOK_MS, again)
      if (outcome.ok || outcome.failure.code !== 'BUDGET_SPENT') return done(outcome)
      const { site } = outcome.failure
      hasWaited = true
      onWait(site)
      const isOver = (): boolean => isCancelled || this.spent(siteNamed(this.#mesh(), site)?.id) === undefined
      this.#tasks.until(AGAIN_MS, isOver, again, LOOK_MS)
    }
    running = attempt(ended)
    return {
      cancel() {
        isCancelled = true
        running?.cancel()
      },
    }
  }

  /** Wraps a transfer so that it fails with BUDGET_SPENT as soon as this site's budget is spent. */
  interruptible<T>(attempt: Attempt<T>): Attempt<T> {
    return (done) => {
      let site = this.spent()
      if (site !== undefined) {
        done(failed({ code: 'BUDGET_SPENT', site }))
        return { cancel: () => {} }
      }
      let hasEnded = false
      const running = attempt((outcome) => {
        hasEnded = true
        done(outcome.ok || site === undefined ? outcome : failed({ code: 'BUDGET_SPENT', site }))
      })
      const isOver = (): boolean => hasEnded || (site = this.spent()) !== undefined
      this.#tasks.until(Infinity, isOver, () => void (hasEnded || running.cancel()), LOOK_MS)
      return running
    }
  }

  #reportsOfOthers(site: string): BudgetReport[] {
    const { peers } = this.#mesh()
    return admittedOf(peers, site).flatMap(({ peer }) =>
      peer === this.#config.identity.peer ? [] : (peers[peer]?.budget ?? []),
    )
  }
}
