/** Defines the problems with the placement of VMs: broken rules, failed moves, and the steps that a policy advises. */
import { listed } from '../../../base/text.ts'
import type { Breach } from '../../../placement/breaches.ts'
import type { JobView } from '../../../rpc/views.ts'
import {
  type Cases,
  isReachable,
  type Known,
  namesOf,
  type Recommended,
  row,
  sentence,
  thisPeer,
  timeOf,
} from './row.ts'

/** The time for which a failed move is shown as a problem. */
const FAILED_MOVE_MS = 24 * 3_600_000

const atSite = ({ name }: Recommended, { status }: Known): string[] =>
  name === status.site ? [] : ['--site', name]
const stepsAt = ([{ name, steps }, ...others]: Cases<Recommended>, one: string, several: string): string =>
  `${steps === 1 ? `A step ${one}` : `${steps} steps ${several}`} at ${name}${others.length > 0 ? `, and more at ${namesOf(others)}` : ''}`
const recommendedText = ([{ first, held, steps }]: Cases<Recommended>, known: Known): string =>
  `${steps === 1 ? sentence(first, known) : `The first of those that godwit plan shows: ${first}.`}${held && ` It waits because ${held}.`}`
/**
 * Selects the rebalancing recommendations of reachable sites, this site's first. `isAsked` chooses between those that
 * need an operator's confirmation and the rest.
 */
const recommended =
  (isAsked: boolean) =>
  (known: Known): Recommended[] =>
    (known.recommended ?? [])
      .filter(({ accept, name }) => (accept !== '') === isAsked && isReachable(known, name))
      .sort((a, b) => atSite(a, known).length - atSite(b, known).length)

export const PLACEMENT_ROWS = {
  'broken-rule': row<Breach>({
    level: 'act',
    of: ({ breaches = [] }) => breaches,
    title: (all) => `${namesOf(all)} ${all.length === 1 ? 'breaks a rule' : 'break rules'} of placement`,
    text: ([{ name, why }]) =>
      `For ${name}, ${why}. Guests run on; godwit vm explain ${name} shows which hosts it can have.`,
    on: thisPeer,
    next: () => ['godwit', 'rebalance'],
    does: () => 'move VMs to hosts of their site that keep the rules',
  }),
  'failed-move': row<JobView>({
    level: 'watch',
    of: ({ jobs, nowMs }) =>
      jobs.filter(
        ({ endedAt, kind, startedAt, state, subject }) =>
          kind === 'move' &&
          state === 'failed' &&
          nowMs - (timeOf(endedAt) ?? 0) < FAILED_MOVE_MS &&
          !jobs.some(
            (later) => later.kind === kind && later.subject === subject && later.startedAt > startedAt,
          ),
      ),
    title: (jobs) =>
      jobs.length === 1
        ? `The move of ${jobs[0].subject} has failed`
        : `${jobs.length} moves have failed: ${listed(jobs.map(({ subject }) => subject))}`,
    text: ([{ error }], known) => sentence(error, known),
    since: ({ endedAt }) => timeOf(endedAt),
    next: (jobs) =>
      jobs.length === 1
        ? ['godwit', 'job', 'show', jobs[0].id]
        : ['godwit', 'job', 'list', '--filter', 'state=failed'],
    does: () => 'see what to do next',
  }),
  'steps-to-confirm': row<Recommended>({
    level: 'act',
    of: recommended(true),
    title: (all) => stepsAt(all, 'waits for an operator', 'wait for an operator'),
    text: recommendedText,
    next: ([first], known) => ['godwit', 'rebalance', ...atSite(first, known), '--accept', first.accept],
    does: () => 'accept exactly this proposal',
  }),
  'steps-recommended': row<Recommended>({
    level: 'watch',
    of: recommended(false),
    title: (all) => stepsAt(all, 'is recommended', 'are recommended'),
    text: recommendedText,
    next: ([first], known) => ['godwit', 'rebalance', ...atSite(first, known)],
    does: () => 'do that now',
  }),
  'policy-unmet': row<string>({
    level: 'watch',
    of: ({ advice }) => advice?.notices ?? [],
    title: (_, { status }) => `Site ${status.site} is outside the bounds of its policy`,
    text: (notices) => `When it was reported: ${notices.join('; ')}.`,
    next: () => ['godwit', 'plan'],
    does: () => 'see the present figures',
  }),
  'placement-program': row<string>({
    level: 'watch',
    of: ({ advice }) => [advice?.fault ?? ''].filter(Boolean),
    title: (_, { status }) => `Site ${status.site} places VMs without its program`,
    text: ([why], known) => sentence(why, known),
    next: () => ['godwit', 'plan'],
    does: () => 'run the program again',
  }),
}
