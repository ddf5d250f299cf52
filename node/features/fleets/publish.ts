/**
 * Publishes a revision. The command repeats its last request until the log has the revision, so this peer keeps no job for it.
 *
 *   upload parts ─▶ join them ─▶ this peer fetches the images ─▶ two more hosts do ─▶ commit
 */
import type { DiskImage } from '../../../protocols/disk-state.ts'
import type { PeerId } from '../../../protocols/ids.ts'
import { REVISION_HOLDERS, HOLDERS_TRIED_MAX, REVISION_BYTES_MAX } from '../../../protocols/limits.ts'
import { must, refuse, refuseIf } from '../../../protocols/outcome.ts'
import { attempt, parallel, type Routine } from '../../base/routine.ts'
import type { Answer, Params } from '../../rpc/operations.ts'
import { fleetNamed } from '../../state/fleets/mesh-fleets.ts'
import { applyMesh, type MeshCommand } from '../../state/mesh-machine.ts'
import { proposeMesh, tryToCatchUp } from '../../toolkit/logs.ts'
import { uniqueNameOf } from '../../toolkit/lookup.ts'
import { checkConverted } from '../images/converted.ts'
import { lacksRole } from '../../toolkit/own-rights.ts'
import { chooseHolders } from '../images/holder-choice.ts'
import { holdersOf } from '../images/pull.ts'
import { searchImage } from '../images/search.ts'
import { storeBytes } from '../points/host/attachments.ts'
import { keepAt, keptRevision } from './revision-copies.ts'
import { revisionsOf, TOO_MANY_UPLOADS } from './revisions.ts'
import type { Revision } from './rules/revision.ts'
import type { Context, Handlers } from './context.ts'
import { isOfHosts, UNSIGNED } from './rules/host-terms.ts'

type Kept = Answer<'fleet.keep'>

export const FLEET_PUBLISHING = {
  *'fleet.upload'(context, { params: { after, part } }) {
    refuseIf(lacksRole(context, 'a new revision', 'operator'))
    const revisions = revisionsOf(context)
    const last = Buffer.from(part, 'base64')
    if (after.reduce((sum, { bytes }) => sum + bytes, last.length) > REVISION_BYTES_MAX)
      refuse({
        code: 'USAGE',
        why: `a revision has at most ${REVISION_BYTES_MAX} bytes`,
        next: 'divide the sites among two fleets',
      })
    // Only uploaded parts may be joined. Otherwise a caller could read any image by naming it as a part of the
    // revision.
    if (!after.every((file) => revisions.isUploaded(file)))
      refuse({ code: 'USAGE', why: 'an earlier part of the upload has expired', next: 'repeat the command' })
    const parts: Uint8Array[] = []
    for (const file of after) parts.push(yield* revisions.bytes({ file, keepers: [] }))
    const stored = yield* storeBytes(context.ports, Buffer.concat([...parts, last]))
    if (stored === undefined) refuse(TOO_MANY_UPLOADS)
    revisions.protect(stored)
    return stored
  },

  *'fleet.publish'(context, { params }) {
    const { config } = context
    const { file, name, project } = params
    const { revision, signature } = yield* revisionsOf(context).load({ file, keepers: [] })
    if (isOfHosts(revision) && signature === undefined) refuse(UNSIGNED)
    if (revision.fleet !== name || revision.project !== project || revision.mesh !== config.identity.mesh)
      refuse({
        code: 'USAGE',
        why: `that is no revision of fleet ${name} in project ${project} of this mesh`,
      })
    yield* tryToCatchUp(context, 'mesh')
    yield* checkImages(context, revision)
    return yield* publish(context, params, revision)
  },

  'fleet.keep': (context, { params: { file, from } }) =>
    revisionsOf(context).keep({ file, keepers: [from] }, false),
} satisfies Handlers

/**
 * Checks that a revision's container images were really converted. An image that an earlier revision had as a container
 * is accepted, because a fleet keeps its images even when no catalog lists them.
 */
function* checkImages(context: Context, { fleet, images }: Revision): Routine {
  const earlier = fleetNamed(context.agreement.mesh.state, fleet)?.revisions ?? []
  for (const [name, claim] of Object.entries(images)) {
    const listed = claim.container && earlier.findLast((each) => each.images.includes(claim.image))
    const read = listed && (yield* attempt(revisionsOf(context).load(listed)))
    const before = read?.ok ? Object.values(read.value.revision.images) : []
    if (!before.some(({ container, image }) => container && image === claim.image))
      yield* checkConverted(context, [{ ...claim, name }])
  }
}

/** Returns the log entry that publishes a revision. */
export function publicationOf(
  { ports }: Context,
  { file, newest, stable }: Pick<Params<'fleet.publish'>, 'file' | 'newest' | 'stable'>,
  revision: Revision,
  keepers: PeerId[],
): MeshCommand {
  const { fleet: name, images, number, project, restores, waves } = revision
  const listed = {
    number,
    file,
    waves,
    keepers,
    images: Object.values(images).map(({ image }) => image),
    atMs: Math.round(ports.clock.wallMs()),
    ...(restores !== undefined && { restores }),
  }
  const ofHosts = isOfHosts(revision) && { isOfHosts: true }
  return { kind: 'fleet-publish', name, project, ...ofHosts, newest, stable, revision: listed }
}

function* publish(
  context: Context,
  params: Params<'fleet.publish'>,
  revision: Revision,
): Routine<Answer<'fleet.publish'>> {
  const { agreement, config, ports } = context
  const { file, name, without } = params
  const { number, waves } = revision
  const { state } = agreement.mesh
  const self = config.identity.peer
  const images = Object.values(revision.images)
  const kept = keptRevision(context, { file, keepers: [self] }, () => revision)
  const others = chooseHolders(context, kept, without)
    .filter((peer) => peer !== self)
    .slice(0, Math.min(REVISION_HOLDERS - 1, HOLDERS_TRIED_MAX - without.length))
  const holders = [self, ...others]
  const totalBytes = holders.length * images.reduce((sum, { bytes }) => sum + bytes, file.bytes)
  const answer = (more: Partial<Answer<'fleet.publish'>>): Answer<'fleet.publish'> => ({
    isPublished: false,
    keepers: holders.map((peer) => uniqueNameOf(context, peer)),
    doneBytes: 0,
    totalBytes,
    refusals: [],
    ...more,
  })
  if (fleetNamed(state, name)?.revisions.some((each) => each.file.image === file.image))
    return answer({ isPublished: true })
  const command = publicationOf(context, params, revision, holders)
  must(applyMesh({ ...state }, command))

  const own = yield* keepHere(context, file, revision)
  if (!own.isKept) return answer({ doneBytes: own.doneBytes })
  const { doneBytes, fetched, refusals } = yield* keepAt(context, file, revision, others)
  if (fetched.length < others.length) return answer({ doneBytes: own.doneBytes + doneBytes, refusals })
  yield* proposeMesh(context, command)
  ports.events.record('revision-published', { fleet: name, revision: number, waves })
  yield* tryToCatchUp(context, 'mesh')
  return answer({ isPublished: true, doneBytes: totalBytes })
}

/**
 * Fetches a revision's images to this peer, from the sites whose catalogs name them or from the holders of earlier
 * revisions.
 */
function* keepHere(context: Context, file: DiskImage, { fleet, images }: Revision): Routine<Kept> {
  const revisions = revisionsOf(context)
  if (revisions.isDownloading(file)) return yield* revisions.keep({ file, keepers: [] }, true)
  revisions.protect(file)
  const earlier = fleetNamed(context.agreement.mesh.state, fleet)?.revisions ?? []
  const holders = yield* parallel(Object.entries(images), function* ([name, { image }]) {
    const earlierHolders = earlier.findLast((each) => each.images.includes(image))?.keepers ?? []
    const site = name.slice(0, name.indexOf('/') + 1)
    const named = yield* attempt(searchImage(context, `${site}${image}`))
    return [...(named.ok ? holdersOf(context, named.value.site) : []), ...earlierHolders]
  })
  return yield* revisions.keep({ file, keepers: [...new Set(holders.flat())] }, true)
}
