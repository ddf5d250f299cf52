/**
 * Decides the next step of the rollout of a candidate revision, from the reports of the sites in its open waves. The
 * first rule that fits decides:
 *
 *   a site of the first wave has failed, or more than `maxFailed` have     withdraw
 *   an operator has paused                                                 wait
 *   more than `maxFailed` fell silent in the middle of their update        pause, until they are back
 *   all sites of the only wave are known to be away, or none exists        promote: waiting protects no other site
 *   fewer than 90 % of the wave's available sites have passed              wait; in the first wave also for all that have begun
 *   fewer than half of all opened sites have passed                        wait; in the last wave one is enough
 *   in the first wave, no site that has passed has seen its guest boot     ask an operator, unless the revision only adds sites
 *   otherwise                                                              promote
 *
 * A site that is cut off, held, stopped or blocked is unavailable. Such a site counts neither as failed nor as passed.
 */
import type { FleetReport, SiteFleetState } from '../../../protocols/fleets.ts'

/**
 * The states of the contact with a site. `outdated` means that its release cannot read the mesh's log. With
 * `over-budget` or `disk-full` it downloads nothing; `disk-full` stands for any disk that cannot be written.
 * `absent` means that the mesh has no such site.
 */
export const CONTACTS = ['reachable', 'cut-off', 'outdated', 'over-budget', 'disk-full', 'absent'] as const
export type Contact = (typeof CONTACTS)[number]

export type JudgedSite = {
  readonly name: string
  readonly wave: number | undefined
  /**
   * The contact is `unknown` if the site does not answer and this peer has no digest of it, as after a restart. The
   * site may then have fallen silent in the middle of its update. Views show such a site as `cut-off`.
   */
  readonly contact: Contact | 'unknown'
  readonly report: Pick<FleetReport, 'code' | 'state' | 'target'> | undefined
}

export type Rollout = {
  readonly number: number
  readonly wave: number
  readonly waves: number
  /** The most sites that may fail, as a count or as a percentage of the sites in the open waves. */
  readonly maxFailed: string
  readonly pausedBy: 'operator' | 'silence' | undefined
  /** The number of silent sites despite which an operator has resumed the rollout. */
  readonly acceptedSilent: number
  /** Whether the revision only gives the fleet to sites that lack it, and so restarts no guest. */
  readonly onlyAdds?: boolean
}

export type Verdict = {
  /** The rollout's next step. `stall` means waiting for sites that are unavailable, and `ask` for an operator. */
  readonly step: 'withdraw' | 'pause' | 'resume' | 'promote' | 'wait' | 'stall' | 'ask'
  /** The sites that are the reason for the rollout's next step. */
  readonly sites: readonly string[]
}

type Result = 'pending' | 'begun' | 'passed' | 'failed' | 'unavailable' | 'silent'

export const RESULTS: Readonly<Record<SiteFleetState, Result>> = {
  fetching: 'pending',
  waiting: 'pending',
  updating: 'begun',
  baking: 'begun',
  current: 'passed',
  pruned: 'passed',
  failed: 'failed',
  stuck: 'failed',
  blocked: 'unavailable',
  held: 'unavailable',
  stopped: 'unavailable',
  left: 'unavailable',
}

export function judge(rollout: Rollout, sites: readonly JudgedSite[]): Verdict {
  const { acceptedSilent, maxFailed, number, pausedBy, wave, waves } = rollout
  const opened = sites.filter((site) => (site.wave ?? Infinity) <= wave)
  const existing = opened.filter(({ contact }) => contact !== 'absent').length
  const ofWave = opened.filter((site) => site.wave === wave)
  const having = (some: readonly JudgedSite[], ...results: Result[]): JudgedSite[] =>
    some.filter((site) => results.includes(resultOf(site, number)))
  const verdict = (step: Verdict['step'], some: readonly JudgedSite[] = []): Verdict => ({
    step,
    sites: some.map(({ name }) => name),
  })

  const allowed = Math.floor(amountOf(maxFailed, existing))
  const failed = having(opened, 'failed')
  const silent = having(opened, 'silent')
  if (failed.length > allowed || failed.some((site) => site.wave === 1)) return verdict('withdraw', failed)
  if (pausedBy === 'operator') return verdict('wait')
  if (silent.length > acceptedSilent + (wave === 1 ? 0 : allowed))
    return verdict(pausedBy ? 'wait' : 'pause', silent)
  if (pausedBy) return verdict('resume')

  const isAway = ({ contact }: JudgedSite): boolean => contact !== 'reachable' && contact !== 'unknown'
  if ((waves === 1 && opened.every(isAway)) || sites.every((site) => !site.wave || site.contact === 'absent'))
    return verdict('promote')

  const busy = having(ofWave, 'pending', 'begun')
  if (having(ofWave, 'passed').length < 9 * busy.length || (wave === 1 && having(busy, 'begun').length > 0))
    return verdict('wait', busy)
  const passed = having(opened, 'passed')
  if (passed.length >= Math.max(1, wave === waves ? 0 : existing / 2)) {
    const isUnseen =
      wave === 1 && !rollout.onlyAdds && passed.every(({ report }) => report?.code === 'boot-unseen')
    return isUnseen ? verdict('ask', passed) : verdict('promote')
  }
  const late = having(opened, 'pending', 'begun')
  return late.length > 0
    ? verdict('wait', late)
    : verdict('stall', having(opened, 'unavailable', 'silent', 'failed'))
}

export function resultOf({ contact, report }: JudgedSite, number: number): Result {
  // A site's rollout states `held` and `left` apply whichever revision the report is about.
  if (report?.state === 'held' || report?.state === 'left') return 'unavailable'
  const result = report?.target === number ? RESULTS[report.state] : 'pending'
  if (contact === 'reachable' || result === 'passed' || result === 'failed') return result
  return result === 'begun' && contact === 'cut-off' ? 'silent' : 'unavailable'
}

/** Converts a count or percentage, such as `3` or `10%`, into a number out of `total`. */
export const amountOf = (text: string, total: number): number =>
  ((Number.parseFloat(text) || 0) * (text.endsWith('%') ? total : 100)) / 100
