/** Publishes a revision in a simulated mesh, with the waves that its rows have. */
import assert from 'node:assert/strict'
import { writeRevision } from '../../../../node/features/fleets/rules/revision-file.ts'
import type { Revision } from '../../../../node/features/fleets/rules/revision.ts'
import type { Answer } from '../../../../node/rpc/operations.ts'
import type { Mesh } from '../../mesh.ts'

/** By default of fleet `till`, with the next number and all images of the catalog of `at`. */
export function publish(
  mesh: Mesh,
  given: Pick<Revision, 'sites' | 'template'> & Partial<Revision>,
  at = 'aa-1',
): Revision {
  const { fleet: name = 'till', project = 'default', pruned = {}, sites } = given
  const { newest, stable, ...base } = mesh.value<Answer<'fleet.base'>>(at, 'fleet.base', { name })
  const images = Object.fromEntries(
    Object.values(mesh.context(at).agreement.site.state.images).map(
      ({ bytes, container, dataBytes, image, name }) => [
        name,
        { image, bytes, dataBytes, ...(container && { container }) },
      ],
    ),
  )
  const waves = Math.max(0, ...Object.values({ ...sites, ...pruned }).map(({ wave = 0 }) => wave))
  const revision = {
    mesh: base.mesh,
    fleet: name,
    project,
    number: base.next,
    images,
    pruned,
    waves,
    ...given,
  }
  const file = mesh.value(at, 'fleet.upload', {
    name,
    project,
    part: writeRevision(revision).toString('base64'),
    after: [],
  })
  const without: string[] = []
  for (let asked = 0; asked < 60; asked++) {
    const answer = mesh.value<Answer<'fleet.publish'>>(at, 'fleet.publish', {
      name,
      project,
      file,
      newest,
      stable,
      without,
    })
    if (answer.isPublished) return revision
    without.push(...answer.refusals.map(({ id }) => id))
  }
  return assert.fail('its holders do not fetch the revision')
}
