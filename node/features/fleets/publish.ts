/**
 * Publishes a revision. The command repeats its last request until the log has the revision, so this peer keeps no job for it.
 *
 *   upload parts ─▶ join them ─▶ this peer fetches the images ─▶ keepers at two more sites do ─▶ commit
 */
import type { DiskImage } from '../../../protocols/disk-state.ts'
import { describeFailure, type Failure } from '../../../protocols/errors.ts'
import { FLEETS } from '../../../protocols/features.ts'
import type { PeerId } from '../../../protocols/ids.ts'
import { KEEPERS, KEEPERS_TRIED_MAX, REVISION_BYTES_MAX } from '../../../protocols/limits.ts'
import { type Done, failed, ok } from '../../../protocols/outcome.ts'
import { compare } from '../../base/collections.ts'
import { all, inOrder, until } from '../../base/tasks.ts'
import type { FleetImage, Revision } from './rules/revision.ts'
import { storeBytesCb } from '../points/host/attachments.ts'
import type { Answer, CallOfCb } from '../../rpc/operations.ts'
import { fleetNamed } from '../../state/mesh-fleets.ts'
import { meteredSites } from '../../state/mesh-index.ts'
import { applyMesh, type MeshCommand } from '../../state/mesh-machine.ts'
import type { Context, HandlersCb } from '../../toolkit/context.ts'
import { refuse } from '../../toolkit/old/forwarding.ts'
import { checkConvertedCb } from '../images/converted.ts'
import { holdersOf } from '../images/pull.ts'
import { searchImageCb } from '../images/search.ts'
import { connectedOf, uniqueNameOf } from '../../toolkit/lookup.ts'
import { withCurrent } from '../../toolkit/old/logs.ts'
import { heardOf } from './survey.ts'

type Kept = Done<Answer<'fleet.keep'>>

/** A keeper answers when it has everything, or after this. */
const PROGRESS_MS = 1_000
/** With a dial, over a link that the download fills. */
const KEEPER_MS = 10_000
const BUSY: Failure = { code: 'RATE_LIMITED', what: 'new revisions', retryAfterMs: 300_000 }

export const FLEET_PUBLISHING = {
  'fleet.upload'(context, { params: { after, part }, done }) {
    const { ports, revisions } = context
    const last = Buffer.from(part, 'base64')
    if (after.reduce((sum, { bytes }) => sum + bytes, last.length) > REVISION_BYTES_MAX)
      refuse({
        code: 'USAGE',
        why: `a revision has at most ${REVISION_BYTES_MAX} bytes`,
        next: 'divide the sites among two fleets',
      })
    // Any other image would become readable as a part of the revision.
    if (!after.every((file) => revisions.isLeased(file)))
      refuse({ code: 'USAGE', why: 'an earlier part of the upload has expired', next: 'repeat the command' })
    inOrder(
      after,
      (file, next: Done<Uint8Array>) => revisions.bytes({ file, keepers: [] }, next),
      (parts) => {
        if (!parts.ok) return done(parts)
        storeBytesCb(ports, Buffer.concat([...parts.value, last]), (stored) => {
          if (!stored.ok) return done(stored)
          done(stored.value && revisions.lease(stored.value) ? ok(stored.value) : failed(BUSY))
        })
      },
    )
  },

  'fleet.publish'(context, call) {
    const { file, name, project } = call.params
    context.revisions.read({ file, keepers: [] }, (read) => {
      if (!read.ok) return call.done(read)
      const { revision } = read.value
      if (
        revision.fleet !== name ||
        revision.project !== project ||
        revision.mesh !== context.config.identity.mesh
      )
        return call.done(
          failed({
            code: 'USAGE',
            why: `that is no revision of fleet ${name} in project ${project} of this mesh`,
          }),
        )
      withCurrent(context, ['mesh'], () =>
        checkImages(context, revision, (checked) =>
          checked.ok ? publish(context, call, revision) : call.done(checked),
        ),
      )
    })
  },

  'fleet.keep': (context, { params: { file, from }, done }) => keep(context, file, [from], false, done),
} satisfies HandlersCb

/** A fleet keeps the images of its revisions, also when no catalog has them any more. */
function checkImages(context: Context, { fleet, images }: Revision, done: Done<unknown>): void {
  const earlier = fleetNamed(context.agreement.mesh.state, fleet)?.revisions ?? []
  const check = ([name, claim]: [string, FleetImage], next: Done<unknown>): void => {
    const ask = (): void => checkConvertedCb(context, [{ ...claim, name }], next)
    const listed = claim.container && earlier.findLast((each) => each.images.includes(claim.image))
    if (listed === undefined) return ask()
    context.revisions.read(listed, (read) => {
      const before = read.ok ? Object.values(read.value.revision.images) : []
      if (before.some(({ container, image }) => container && image === claim.image)) next(ok(undefined))
      else ask()
    })
  }
  inOrder(Object.entries(images), check, done)
}

function publish(context: Context, { params, done }: CallOfCb<'fleet.publish'>, revision: Revision): void {
  const { agreement, config, ports, rpc } = context
  const { file, name, newest, project, stable, without } = params
  const [{ number, restores, waves }, self, { state }] = [revision, config.identity.peer, agreement.mesh]
  const images = Object.values(revision.images)
  const others = keepersFor(context, revision, without)
  const keepers = [self, ...others]
  const totalBytes = keepers.length * images.reduce((sum, { bytes }) => sum + bytes, file.bytes)
  const answer = (more: Partial<Answer<'fleet.publish'>>): void =>
    done(
      ok({
        isPublished: false,
        keepers: keepers.map((peer) => uniqueNameOf(context, peer)),
        doneBytes: 0,
        totalBytes,
        refusals: [],
        ...more,
      }),
    )
  if (fleetNamed(state, name)?.revisions.some((each) => each.file.image === file.image))
    return answer({ isPublished: true })
  const listed = {
    number,
    file,
    waves,
    keepers,
    images: images.map(({ image }) => image),
    atMs: Math.round(ports.clock.wallMs()),
    ...(restores !== undefined && { restores }),
  }
  const command: MeshCommand = { kind: 'fleet-publish', name, project, newest, stable, revision: listed }
  const off = agreement.mesh.lacks(FLEETS)
  const tried = off === undefined ? applyMesh({ ...state }, command) : failed(off)
  if (!tried.ok) return done(tried)
  const commit = (): void =>
    agreement.proposeMesh(command, (outcome) => {
      if (!outcome.ok) return done(outcome)
      ports.events.record('revision-published', { fleet: name, revision: number, waves })
      withCurrent(context, ['mesh'], () => answer({ isPublished: true, doneBytes: totalBytes }))
    })
  const ask = (peer: PeerId, kept: Kept): void =>
    rpc.call(peer, 'fleet.keep', { file, from: self }, kept, { timeoutMs: KEEPER_MS })
  keepHere(context, file, revision, (own) => {
    if (!own.ok) return done(own)
    if (!own.value.isKept) return answer({ doneBytes: own.value.doneBytes })
    all(others, ask, (answers) => {
      if (answers.every((each) => each.ok && each.value.isKept)) return commit()
      answer({
        doneBytes: answers.reduce(
          (sum, each) => sum + (each.ok ? each.value.doneBytes : 0),
          own.value.doneBytes,
        ),
        refusals: others.flatMap((id, at) => {
          const each = answers[at]
          return each?.ok === false
            ? [
                {
                  id,
                  peer: uniqueNameOf(context, id),
                  why: describeFailure(agreement.explained(each.failure)),
                },
              ]
            : []
        }),
      })
    })
  })
}

/** One peer each of other sites: unmetered ones first, and then those that need the images soonest. */
function keepersFor(context: Context, { fleet, sites }: Revision, without: readonly PeerId[]): PeerId[] {
  const { state } = context.agreement.mesh
  const [metered, heard] = [meteredSites(state.peers), heardOf(context, fleet)]
  const waveOf = (site: string): number =>
    Object.hasOwn(sites, site) ? (sites[site]?.wave ?? 0) : Number.MAX_SAFE_INTEGER
  return Object.values(state.sites)
    .filter(({ id, name }) => id !== context.config.identity.site && heard.get(name)?.contact === 'reachable')
    .sort(
      (a, b) =>
        Number(metered.has(a.id)) - Number(metered.has(b.id)) ||
        waveOf(a.name) - waveOf(b.name) ||
        compare(a.name, b.name),
    )
    .flatMap(({ id }) => connectedOf(context, id).find((peer) => !without.includes(peer)) ?? [])
    .slice(0, Math.min(KEEPERS - 1, KEEPERS_TRIED_MAX - without.length))
}

/** The images come from the sites whose catalogs name them, or from the keepers of earlier revisions. */
function keepHere(context: Context, file: DiskImage, { fleet, images }: Revision, done: Kept): void {
  if (context.revisions.lease(file)?.download !== undefined) return keep(context, file, [], true, done)
  const earlier = fleetNamed(context.agreement.mesh.state, fleet)?.revisions ?? []
  const find = ([name, { image }]: [string, DiskImage], found: (peers: PeerId[]) => void): void => {
    const keepers = earlier.findLast((each) => each.images.includes(image))?.keepers ?? []
    const site = name.slice(0, name.indexOf('/') + 1)
    searchImageCb(context, `${site}${image}`, (named) =>
      found([...(named.ok ? holdersOf(context, named.value.site) : []), ...keepers]),
    )
  }
  all(Object.entries(images), find, (peers) => keep(context, file, [...new Set(peers.flat())], true, done))
}

function keep(
  { ports, revisions }: Context,
  file: DiskImage,
  from: readonly PeerId[],
  isOwn: boolean,
  done: Kept,
): void {
  const lease = revisions.lease(file)
  if (lease === undefined) return done(failed(BUSY))
  revisions.keep(lease, { file, keepers: from }, isOwn)
  until(
    ports.clock,
    PROGRESS_MS,
    () => lease.end,
    (end) => {
      if (end?.ok !== false) return done(ok({ isKept: end !== undefined, doneBytes: lease.doneBytes }))
      delete lease.end
      delete lease.download
      done(end)
    },
  )
}
