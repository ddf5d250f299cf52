/**
 * Derives the problems that an operator should look at from this peer's knowledge. Each kind of problem is a row of a
 * table, and cases of the same kind are joined into one problem. `godwit status`, /v1/problems and the status page show
 * the same words.
 *
 * A problem that follows from another one is left out: the VMs and hosts of a site that is cut off are part of that
 * problem.
 */
import type { ProblemView, VmView } from '../../../rpc/views.ts'
import { ABSENCES } from './absences.ts'
import { LOST_DATA } from './lost-data.ts'
import { APART_MAX, type Cases, type Known, placeOf, type Row } from './row.ts'
import { BUDGET_ROWS } from './budget-rows.ts'
import { DAMAGE_ROWS } from './damage-rows.ts'
import { DROPPED_VMS } from './dropped-vms.ts'
import { FLEET_ROWS } from './fleet-rows.ts'
import { HOST_ROWS } from './host-rows.ts'
import { IMAGE_ROWS } from './image-rows.ts'
import { INGRESS_ROWS } from './ingress-rows.ts'
import { RESTORE_ROWS } from './restore-rows.ts'
import { LEFT_BEHIND } from './left-behind.ts'
import { TAKEOVER_ROWS } from './overdue-takeovers.ts'
import { PEER_ROWS } from './peer-rows.ts'
import { PLACEMENT_ROWS } from './placement-rows.ts'
import { PROTECTION_ROWS } from './protection-rows.ts'
import { SITE_ROWS } from './site-rows.ts'
import { UPKEEP_ROWS } from './upkeep-rows.ts'
import { VM_ROWS } from './vm-rows.ts'

export type { Known }

/**
 * The table of all problems. Within a level, problems are shown in this order, which puts causes before their possible
 * consequences.
 */
const rows = {
  ...PEER_ROWS,
  ...SITE_ROWS,
  ...TAKEOVER_ROWS,
  ...ABSENCES,
  ...HOST_ROWS,
  ...DAMAGE_ROWS,
  ...VM_ROWS,
  ...LOST_DATA,
  ...DROPPED_VMS,
  ...LEFT_BEHIND,
  ...RESTORE_ROWS,
  ...PROTECTION_ROWS,
  ...INGRESS_ROWS,
  ...IMAGE_ROWS,
  ...FLEET_ROWS,
  ...BUDGET_ROWS,
  ...PLACEMENT_ROWS,
  ...UPKEEP_ROWS,
}

export const PROBLEMS = rows as unknown as Readonly<Record<string, Row<unknown>>>

export function problemsOf(known: Known): ProblemView[] {
  const groups = Object.entries(PROBLEMS).flatMap(([kind, each]) =>
    groupsOf(each, known).map((cases) => ({ kind, each, cases })),
  )
  const found = groups.map(({ cases, each, kind }): ProblemView => {
    const { level, title, text, since, due, on, next, does } = each
    const first = (of: ((one: unknown, known: Known) => number | undefined) | undefined): string | null => {
      const times = of === undefined ? [] : cases.map((one) => of(one, known) ?? Infinity)
      const ms = Math.min(...times)
      return Number.isFinite(ms) ? new Date(Math.round(ms / 1_000) * 1_000).toISOString() : null
    }
    const host = on?.(cases, known)
    const vms = cases.filter(isVm).map(placeOf)
    return {
      level,
      kind,
      title: title(cases, known),
      text: text(cases, known),
      since: first(since),
      due: first(due),
      on: host?.name ?? '',
      ...(host && isRepeated(known, host.name) && { withSite: { on: placeOf(host) } }),
      next: [...next(cases, known)],
      does: does(cases, known),
      ...(vms.length > 1 && { vms }),
    }
  })
  return found
    .filter((problem) => !followsFromExclusion(problem, known))
    .toSorted((a, b) => Number(a.level === 'watch') - Number(b.level === 'watch'))
}

/**
 * Whether a problem only follows from this peer's exclusion, so that its advice would mislead. A removed peer refuses
 * `vm start`. To a clone that reaches no other peer, the whole mesh looks lost.
 */
function followsFromExclusion({ kind, next }: ProblemView, { peers, refusers = [], status }: Known): boolean {
  const isShutOut = refusers.length > 0 && peers.every(({ self, state }) => self || state !== 'alive')
  if (isShutOut) return kind !== 'refused-clone'
  return status.removed !== '' && next[1] === 'vm' && next[2] === 'start'
}

function groupsOf({ isApart, of }: Row<unknown>, known: Known): Cases<unknown>[] {
  const cases = of(known)
  const apart = isApart ? APART_MAX : 0
  return [...cases.slice(0, apart).map((one) => [one]), cases.slice(apart)].filter(isCases)
}

const isRepeated = ({ peers }: Known, name: string): boolean =>
  peers.filter((peer) => peer.name === name).length > 1

const isVm = (one: unknown): one is VmView => one instanceof Object && 'hostId' in one && 'wanted' in one

const isCases = (all: unknown[]): all is [unknown, ...unknown[]] => all.length > 0
