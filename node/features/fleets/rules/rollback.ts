/**
 * Decides what a fleet rollback does. The command line applies these rules too: for its confirmation prompt, and to
 * sign the revision.
 */
import { refuse } from '../../../../protocols/outcome.ts'
import type { RevisionView } from '../../../rpc/operations/rollouts.ts'
import type { Revision } from './revision.ts'
import type { Draft } from './waves.ts'

export const isWithdrawal = (base: { candidate: number; stable: number }, to = base.stable): boolean =>
  base.candidate !== 0 && to === base.stable

/** Returns the number of the revision whose content the rollback publishes again. */
export function targetOf(name: string, history: readonly RevisionView[], to: number | undefined): number {
  const earlier = history.filter(({ state }) => state === 'stable')
  const stable = earlier.pop()
  const newest = history.at(-1)
  const usage = (why: string): never => refuse({ code: 'USAGE', why, next: `godwit fleet history ${name}` })
  if (to !== undefined) {
    // After a failed rollout, this is how an operator decides to stay on the stable revision.
    if (to === stable?.revision && newest?.state === 'withdrawn') return to
    if (to === stable?.revision) usage(`revision ${to} is the stable one already`)
    return earlier.some(({ revision }) => revision === to)
      ? to
      : usage(`${name} has no revision ${to} that was stable`)
  }
  // The leader may have withdrawn the revision without the operator knowing, so going further back needs `--to`.
  if (newest?.state === 'withdrawn')
    usage(`revision ${newest.revision} is withdrawn already; to go back further, name a revision with --to`)
  // A second rollback goes further back. It must not return to the revision that the first rollback abandoned.
  const originOf = ({ restores, revision }: RevisionView): number => restores ?? revision
  return (
    earlier.findLast((each) => stable && each.revision < originOf(stable))?.revision ??
    usage(`${name} has no earlier revision that was stable`)
  )
}

export function draftFrom(fleet: string, { images, number, project, sites, template }: Revision): Draft {
  return { fleet, project, template, images, sites, restores: number }
}
