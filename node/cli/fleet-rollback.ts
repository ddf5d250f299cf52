/**
 * `fleet rollback`: withdraws the revision that is being rolled out, or publishes the content of an earlier stable
 * revision under a new number.
 */
import { refuse } from '../../protocols/outcome.ts'
import { listed } from '../base/text.ts'
import { isOfHosts, UNSIGNED } from '../features/fleets/rules/host-terms.ts'
import { draftFrom, isWithdrawal, targetOf } from '../features/fleets/rules/rollback.ts'
import { planRevision } from '../features/fleets/rules/waves.ts'
import { keyFileOf } from './credentials/key-file.ts'
import { agreed } from './input/confirmation.ts'
import { causeOfError, usage } from './failures.ts'
import { fetchRevision, isUnvouched, publishRevision, readFleet } from './fleet-publish.ts'
import { awaitRollout } from './waits/rollout.ts'
import type { Session } from './session.ts'

export async function rollBack(session: Session): Promise<number> {
  const name = session.word('fleet')
  const to = session.count('to')
  const dryRun = session.has('dryRun')
  const base = await session.get('fleet.base', { name })
  const { candidate, newest, stable } = base
  let number = stable
  if (isWithdrawal(base, to)) {
    await session.get('fleet.rollback', { name, dryRun, ifBase: { candidate, newest, stable } })
    const then =
      stable === 0 ? 'there is none to go back to' : `its sites go back to revision ${stable} in their hours`
    session.note(`revision ${candidate} ${dryRun ? 'would be' : 'was'} withdrawn; ${then}`)
  } else {
    const published = await restore(
      session,
      name,
      targetOf(name, await session.get('fleet.history', { name }), to),
    )
    if (published === undefined) return 1
    number = published
  }
  const exit = session.has('wait') && !dryRun && number !== 0 ? await awaitRollout(session, name, number) : 0
  await session.print('fleet', 'fleet.status', { name })
  return exit
}

/** Publishes revision `restores` again. Returns the new revision's number, or undefined if the operator declines. */
async function restore(session: Session, name: string, restores: number): Promise<number | undefined> {
  const fleet = await readFleet(session, name)
  const file = await fetchRevision(session, name, restores)
  if (await isUnvouched(session, file))
    usage(
      `revision ${restores} has no signature of your key or of a signer in this machine's configuration`,
      'godwit apply -f DIR, with the files of that revision',
    )
  const draft = draftFrom(name, file.revision)
  const { sites } = draft
  const planned = planRevision(fleet, draft)
  const changed = Object.keys(sites).filter((site) => planned.sites[site]?.wave !== undefined)
  const added = Object.keys(fleet.stable?.sites ?? {}).filter((site) => !Object.hasOwn(sites, site))
  if (added.length > 0)
    session.warn([`revision ${restores} has no row for ${listed(added)}; VMs there run on as they are`])
  const plan = `revision ${restores} as revision ${planned.number}, which changes ${listed(changed) || 'no site'}`
  const { candidate, newest, stable } = fleet.base
  const order = { name, to: restores, ifBase: { candidate, newest, stable } }
  if (isOfHosts(planned) && keyFileOf(session) === undefined) refuse(UNSIGNED)
  if (session.has('dryRun')) await session.get('fleet.rollback', { ...order, dryRun: true })
  else {
    if (!(await agreed(session, `Publish ${plan}?`))) return undefined
    if (!(await publishAtPeer(session, order))) await publishRevision(session, fleet, draft)
  }
  session.note(
    `${session.has('dryRun') ? 'would publish' : 'published'} ${plan}; change the files too, or their next revision undoes it`,
  )
  return planned.number
}

/**
 * Asks the peer to publish the rollback. Returns false if the CLI must publish it instead: to sign it, or to show the
 * progress of a long copy.
 */
async function publishAtPeer(session: Session, order: object): Promise<boolean> {
  if (keyFileOf(session) !== undefined) return false
  try {
    // The peer tries to publish the rollback once, without waiting for copies of its images, which is enough where
    // other sites still have the images.
    await session.get('fleet.rollback', { ...order, copyMs: 0 })
    return true
  } catch (error) {
    if (causeOfError(error).code === 'copy-timeout') return false
    throw error
  }
}
