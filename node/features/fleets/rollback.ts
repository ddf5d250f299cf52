/**
 * Implements `fleet.rollback`, which withdraws the candidate revision or publishes an earlier revision under a new
 * number. A peer has no signing key, so the new revision is unsigned.
 */
import { must, refuse, refuseIf } from '../../../protocols/outcome.ts'
import type { Routine } from '../../base/routine.ts'
import type { Answer } from '../../rpc/operations.ts'
import { askHere } from '../../toolkit/ask.ts'
import { changeMesh } from '../../toolkit/logs.ts'
import { lacksRole } from '../../toolkit/own-rights.ts'
import { publicationOf } from './publish.ts'
import { copyTimeout, keepsNoCopy } from './rules/copy-messages.ts'
import { readRevision, writeRevision } from './rules/revision-file.ts'
import type { Revision } from './rules/revision.ts'
import { draftFrom, isWithdrawal, targetOf } from './rules/rollback.ts'
import { planRevision } from './rules/waves.ts'
import type { Context, Handlers } from './context.ts'

export const FLEET_ROLLBACK = {
  *'fleet.rollback'(context, { params: { copyMs, dryRun, ifBase, name, to } }) {
    const base = yield* askHere(context, 'fleet.base', { name })
    const { candidate, newest, stable } = base
    if (ifBase && (ifBase.candidate !== candidate || ifBase.newest !== newest || ifBase.stable !== stable))
      refuse({ code: 'FLEET_CHANGED', fleet: name })
    const answer = { base: { candidate, newest, stable }, revision: stable, restores: null, warnings: [] }
    if (isWithdrawal(base, to)) {
      yield* askHere(context, 'fleet.steer', { name, step: 'withdraw', dryRun })
      return answer
    }
    const restores = targetOf(name, yield* askHere(context, 'fleet.history', { name }), to)
    const published = {
      base,
      stable: stable === 0 ? undefined : yield* revisionOf(context, name, stable),
      candidate: candidate === 0 ? undefined : yield* revisionOf(context, name, candidate),
    }
    const revision = planRevision(published, draftFrom(name, yield* revisionOf(context, name, restores)))
    if (dryRun) yield* rehearse(context, base, revision)
    const warnings = dryRun ? [] : yield* publish(context, base, revision, copyMs)
    return { ...answer, revision: revision.number, restores, warnings }
  },
} satisfies Handlers

export function* revisionOf(context: Context, name: string, number: number): Routine<Revision> {
  const { text } = yield* askHere(context, 'fleet.revision', { name, number })
  return must(readRevision(Buffer.from(text))).revision
}

/** Fails if the log would refuse a revision. A dry run stores no file, so the entry names a placeholder. */
function* rehearse(context: Context, { newest, stable }: Answer<'fleet.base'>, revision: Revision): Routine {
  refuseIf(lacksRole(context, 'a new revision', 'operator'))
  const file = { image: '0'.repeat(64), bytes: writeRevision(revision).length }
  const keepers = [context.config.identity.peer]
  yield* changeMesh(context, publicationOf(context, { file, newest, stable }, revision, keepers), true)
}

/** Publishes a revision, and returns a warning for each peer that has refused to keep a copy. */
function* publish(
  context: Context,
  { newest, stable }: Answer<'fleet.base'>,
  revision: Revision,
  copyMs: number,
): Routine<string[]> {
  const { clock } = context.ports
  const endMs = clock.nowMs() + copyMs
  const names = { name: revision.fleet, project: revision.project }
  const part = writeRevision(revision).toString('base64')
  const file = yield* askHere(context, 'fleet.upload', { ...names, part, after: [] })
  const refusals: Answer<'fleet.publish'>['refusals'] = []
  do {
    const without = refusals.map(({ id }) => id)
    const answer = yield* askHere(context, 'fleet.publish', { ...names, file, newest, stable, without })
    if (answer.isPublished) return refusals.map((each) => keepsNoCopy(revision, each))
    refusals.push(...answer.refusals)
  } while (clock.nowMs() < endMs)
  refuse(copyTimeout(revision, copyMs))
}
