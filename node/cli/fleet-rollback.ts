/** `fleet rollback`: withdraws the candidate, or publishes the content of an earlier stable revision under a new number. */
import { listed } from '../base/text.ts'
import { planRevision } from '../features/fleets/rules/waves.ts'
import type { RevisionView } from '../rpc/operations/rollouts.ts'
import { agreed } from './input/confirmation.ts'
import { usage } from './failures.ts'
import { fetchRevision, isUnvouched, publishRevision, readFleet } from './fleet-publish.ts'
import { awaitRollout } from './waits/rollout.ts'
import type { Session } from './session.ts'

export async function rollBack(session: Session): Promise<number> {
  const [name, to, dryRun] = [session.word('fleet'), session.count('to'), session.has('dryRun')]
  const { candidate, stable } = await session.get('fleet.base', { name })
  let number = stable
  if (candidate !== 0 && (to ?? stable) === stable) {
    await session.get('fleet.steer', { name, step: 'withdraw', dryRun })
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

/** The new number; undefined if the operator says no. */
async function restore(session: Session, name: string, restores: number): Promise<number | undefined> {
  const [fleet, file] = [await readFleet(session, name), await fetchRevision(session, name, restores)]
  if (await isUnvouched(session, file))
    usage(
      `revision ${restores} has no signature of your key or of a signer in this machine's configuration`,
      'godwit apply -f DIR, with the files of that revision',
    )
  const { images, project, sites, template } = file.revision
  const draft = { fleet: name, project, template, images, sites, restores }
  const planned = planRevision(fleet, draft)
  const changed = Object.keys(sites).filter((site) => planned.sites[site]?.wave !== undefined)
  const added = Object.keys(fleet.stable?.sites ?? {}).filter((site) => !Object.hasOwn(sites, site))
  if (added.length > 0)
    session.warn([`revision ${restores} has no row for ${listed(added)}; VMs there run on as they are`])
  const plan = `revision ${restores} as revision ${planned.number}, which changes ${listed(changed) || 'no site'}`
  if (!session.has('dryRun')) {
    if (!(await agreed(session, `Publish ${plan}?`))) return undefined
    await publishRevision(session, fleet, draft)
  }
  session.note(
    `${session.has('dryRun') ? 'would publish' : 'published'} ${plan}; change the files too, or their next revision undoes it`,
  )
  return planned.number
}

function targetOf(name: string, history: readonly RevisionView[], to: number | undefined): number {
  const earlier = history.filter(({ state }) => state === 'stable')
  const [stable, newest, next] = [earlier.pop(), history.at(-1), `godwit fleet history ${name}`]
  if (to !== undefined) {
    // After a failed rollout, this is how an operator decides to stay on the stable revision.
    if (to === stable?.revision && newest?.state === 'withdrawn') return to
    if (to === stable?.revision) usage(`revision ${to} is the stable one already`, next)
    return earlier.some(({ revision }) => revision === to)
      ? to
      : usage(`${name} has no revision ${to} that was stable`, next)
  }
  // The operator may not know that the leader was faster.
  if (newest?.state === 'withdrawn')
    usage(
      `revision ${newest.revision} is withdrawn already; to go back further, name a revision with --to`,
      next,
    )
  // A second rollback goes further back, and not to the revision that the first one has left.
  const originOf = ({ restores, revision }: RevisionView): number => restores ?? revision
  return (
    earlier.findLast((each) => stable && each.revision < originOf(stable))?.revision ??
    usage(`${name} has no earlier revision that was stable`, next)
  )
}
