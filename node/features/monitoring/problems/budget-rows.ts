/** Defines the problems with the monthly traffic budgets of sites. */
import { budgetSentence, minuteOf } from '../../../rpc/budget-text.ts'
import type { SiteView } from '../../../rpc/views.ts'
import { type Cases, isOut, type Known, namesOf, row } from './row.ts'

type Budgeted = NonNullable<SiteView['budget']> & { readonly name: string }
const budgetsOf = ({ sites }: Known): Budgeted[] =>
  sites.flatMap(({ budget, name }) => (budget ? [{ ...budget, name }] : []))
const holdsBack = ({ overdrawsUntil, state }: Budgeted): boolean =>
  state === 'spent' && overdrawsUntil === null
const sitesThat =
  (several: string) =>
  (all: Cases<Budgeted>): string =>
    all.length === 1 ? budgetSentence(all[0].name, all[0]) : `${all.length} sites ${several}: ${namesOf(all)}`

export const BUDGET_ROWS = {
  'spent-budget': row<Budgeted>({
    level: 'act',
    of: (known) => budgetsOf(known).filter(holdsBack),
    title: sitesThat('have used up their monthly budgets'),
    text: ([{ name, renewsAt }]) =>
      `Images, moves, replicas and backups to and from ${name} wait until ${minuteOf(renewsAt)}, or for a larger monthlyBudget. Its VMs run on, and commands reach it.`,
    next: ([{ name }]) => ['godwit', 'site', 'overdraw', name],
    does: () => 'let them go on for an hour',
  }),
  'low-budget': row<Budgeted>({
    level: 'watch',
    of: (known) => budgetsOf(known).filter((each) => each.state !== 'enough' && !holdsBack(each)),
    title: sitesThat('may exceed their monthly budgets'),
    text: ([{ name, overdrawsUntil, renewsAt }]) =>
      overdrawsUntil === null
        ? `Once it is used up, images, moves, replicas and backups to and from ${name} wait until ${minuteOf(renewsAt)}.`
        : `An operator has allowed ${name} to exceed it until ${minuteOf(overdrawsUntil)}.`,
    on: ([{ name }], { peers }) => peers.find((peer) => peer.site === name && !isOut(peer)),
    next: () => ['godwit', 'status'],
    does: () => 'see what the bytes were for',
  }),
}
