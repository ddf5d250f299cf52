/**
 * Upgrades this host for the fleet of hosts when its site's leader asks. The host checks the revision, prepares it, and
 * hands it to the updater (node/cluster/peers/updater.ts).
 *
 * Invariant: the leader only chooses the moment. The host accepts a revision only if a key in its `upgrade.signers` has
 * signed it, and only if it is not older than the host's last stable revision.
 */
import { isDeepStrictEqual } from 'node:util'
import { describeFailure } from '../../../protocols/errors.ts'
import { must, refuse } from '../../../protocols/outcome.ts'
import { whyUnsigned } from '../../../protocols/signatures.ts'
import { attempt, type Branch, type Routine, spawn, waitFor } from '../../base/routine.ts'
import { isInUse, keptSetup, type Trial, type UpgradeRecord, type Upgrades } from '../../drivers/upgrades.ts'
import type { Params } from '../../rpc/operations.ts'
import type { HostProgress } from '../../rpc/operations/fleet-sites.ts'
import { fleetNamed, type ListedRevision } from '../../state/fleets/mesh-fleets.ts'
import { memory } from '../../toolkit/feature.ts'
import { readManifest } from '../images/store/stored-chunks.ts'
import { withInstalledChunks } from './installed-chunks.ts'
import { revisionsOf } from './revisions.ts'
import { hostTermsOf } from './rules/host-terms.ts'
import type { FleetImage } from './rules/revision.ts'
import type { Context, Handlers } from './context.ts'

/**
 * The release, configuration and system state that this host should reach. `listed`, the revision in the mesh's log, is
 * absent for a rollback.
 */
type Goal = Omit<Trial, 'phase'> & {
  readonly listed?: ListedRevision
  readonly image?: FleetImage | undefined
}
type Preparation = {
  /** A key that identifies the upgrade being prepared. It is empty once the preparation was abandoned. */
  of: string
  branch?: Branch<void>
  endedMs?: number
  download?: { cancel(): void }
  use?: { release(): void }
}

/**
 * The delay before the failed preparation of an upgrade is retried. It is longer for the operating system, because apt
 * may download a lot at each attempt.
 */
const RETRY_MS = { release: 60_000, os: 300_000 }
/** The deadline of a rollback, which has no revision to specify a deadline. */
const DEADLINE_MS = 300_000

const WHY_UNSIGNED = {
  unsigned: 'the revision is not signed',
  stranger: 'the key that has signed the revision is not in its upgrade.signers',
  altered: 'the revision was changed after it was signed',
} as const

const preparing = memory((): { now?: Preparation } => ({}))

const block = (why: string): never => refuse({ code: 'USAGE', why })

export const OWN_UPGRADE = {
  *'fleet.host'(context, { params }) {
    const host = context.ports.upgrades
    if (host === undefined) {
      const why = 'it has no key in upgrade.signers, or its peer is not of the Debian package'
      return params.revision === 0 ? { state: 'kept', revision: 0 } : { state: 'blocked', why, revision: 0 }
    }
    const outcome = yield* attempt(advance(context, host, params))
    const progress = outcome.ok
      ? outcome.value
      : { state: 'blocked' as const, why: describeFailure(outcome.failure) }
    const isThere = ['passed', 'kept'].includes(progress.state) && params.revision !== 0
    const record = host.read()
    return {
      state: progress.state,
      ...(progress.why && { why: progress.why.slice(0, 300) }),
      revision: isThere ? params.revision : record.revision,
      isUnkept: record.trial !== undefined || !isInUse(host, record, keptSetup(host, record)),
      holdsLevel: host.heldLevel !== undefined,
    }
  },
} satisfies Handlers

function* advance(
  context: Context,
  host: Upgrades,
  { name, order, revision }: Params<'fleet.host'>,
): Routine<Pick<HostProgress, 'state' | 'why'>> {
  if (revision === 0) stopPreparing(context)
  const { note, trial } = host.read()
  // Each request starts the updater again, because a start has no effect on an updater that is just exiting.
  if (trial !== undefined) yield* control(host, 'start-updater')
  if (trial !== undefined && !isOutdatedBake(trial, revision)) {
    if (trial.phase === 'keeping' && trial.revision === revision) return { state: 'passed', why: note }
    const isBaking = trial.phase === 'baking' && trial.moved === undefined
    return { state: isBaking ? 'baking' : 'updating', why: host.read().note }
  }
  const goal = revision === 0 ? wayBack(host) : yield* readGoal(context, host, name, revision)
  const record = host.read()
  if (record.trial !== undefined && !isOutdatedBake(record.trial, revision)) return { state: 'updating' }
  if (record.failed?.revision === revision) return { state: 'failed', why: record.failed.why }
  // The failure of an earlier revision is cleared. The leader asks for another revision, so it has recorded that
  // failure or does not need it.
  if (record.failed !== undefined) yield* write(host, { ...record, failed: undefined })
  if (record.trial === undefined && isInUse(host, record, goal.to)) {
    const holdsLevel = host.heldLevel !== undefined
    const isKept = record.kept.madeMs === goal.madeMs && isDeepStrictEqual(goal.to, keptSetup(host, record))
    if (revision === 0 || (isKept && !holdsLevel)) return { state: 'kept', why: record.note }
    if (order === 'keep' && goal.listed?.end === 'stable')
      yield* start(host, goal, { phase: 'keeping', holdsLevel })
    return { state: 'passed', why: record.note }
  }
  if (!(yield* isPrepared(context, host, goal))) return { state: 'fetching' }
  if (order !== 'begin') return { state: 'ready', why: record.note }
  if (record.trial !== undefined) yield* control(host, 'stop-updater')
  yield* start(host, goal, { phase: 'waiting' })
  return { state: 'updating' }
}

/**
 * Returns whether this host is still observing (baking) an upgrade to a revision that the leader has moved on from. The
 * observation continues until the next upgrade begins, because its release may still fail.
 */
const isOutdatedBake = ({ bakeMs, moved, phase, revision }: Trial, wanted: number): boolean =>
  phase === 'baking' && revision !== wanted && bakeMs > 0 && moved === undefined

function wayBack(host: Upgrades): Goal {
  const record = host.read()
  const { madeMs, revision } = record.kept
  return { revision, madeMs, to: keptSetup(host, record), deadlineMs: DEADLINE_MS, bakeMs: 0 }
}

function* readGoal(context: Context, host: Upgrades, name: string, number: number): Routine<Goal> {
  const { agreement, config } = context
  const listed =
    fleetNamed(agreement.mesh.state, name)?.revisions.find((each) => each.number === number) ??
    block(`its copy of the mesh's log lacks revision ${number}`)
  const revision = yield* revisionsOf(context).get(listed)
  const { signature } = yield* revisionsOf(context).load(listed)
  const unsigned = whyUnsigned(host.signers, 'revision', revision, signature)
  if (unsigned !== undefined) block(WHY_UNSIGNED[unsigned])
  const { madeMs = 0 } = revision
  const kept = host.read().kept
  if (madeMs < kept.madeMs)
    block(`revision ${number} was signed before revision ${kept.revision}, which it has`)
  const {
    bakeMs,
    deadlineMs,
    os = kept.os,
    releases,
    ...terms
  } = must(hostTermsOf(revision, config.identity.siteName))
  const image = releases[host.arch] ?? releases['any']
  if (image === undefined && Object.keys(releases).length > 0)
    block(`the revision has no release for ${host.arch}`)
  if (os !== kept.os && host.changeOs === undefined) block('its configuration has no upgrade.osCommand')
  const to = { release: image?.image ?? host.installed().proven, config: terms.config, os }
  return { revision: number, madeMs, to, deadlineMs, bakeMs, listed, image }
}

function* start(
  host: Upgrades,
  { bakeMs, deadlineMs, madeMs, revision, to }: Goal,
  how: Pick<Trial, 'holdsLevel' | 'phase'>,
): Routine {
  const record = host.read()
  const trial = { revision, madeMs, to, deadlineMs, bakeMs, ...how }
  const interrupted = record.trial
  if (interrupted === undefined || (how.phase === 'waiting' && isOutdatedBake(interrupted, revision)))
    yield* write(host, { ...record, trial: { ...trial, interrupted } })
  yield* control(host, 'start-updater')
}

/**
 * Returns whether the wanted upgrade is downloaded and staged. If it is not, this begins the preparation, which
 * outlasts the request.
 */
function* isPrepared(context: Context, host: Upgrades, goal: Goal): Routine<boolean> {
  if (goal.listed === undefined) return true
  const { clock } = context.ports
  const slot = preparing(context)
  const of = JSON.stringify([goal.to, host.installed().proven])
  const outcome = slot.now?.branch?.outcome
  const retryMs = RETRY_MS[goal.to.os === host.read().kept.os ? 'release' : 'os']
  const isDueAgain = outcome?.ok === false && clock.nowMs() >= (slot.now?.endedMs ?? 0) + retryMs
  if (slot.now?.of === of && !isDueAgain) {
    if (outcome?.ok === false) refuse(outcome.failure)
    return outcome !== undefined
  }
  stopPreparing(context)
  // The preparation of the earlier upgrade has to end first, because both write the same archive.
  if (slot.now !== undefined && outcome === undefined) return false
  slot.now?.use?.release()
  const work: Preparation = (slot.now = { of })
  work.branch = yield* spawn(prepare(context, host, goal, work))
  return false
}

function stopPreparing(context: Context): void {
  const { now } = preparing(context)
  now?.download?.cancel()
  if (now !== undefined) now.of = ''
}

function* prepare(
  context: Context,
  host: Upgrades,
  { image, listed, madeMs, to }: Goal,
  work: Preparation,
): Routine {
  try {
    const { kept, os } = host.read()
    const { proven, staged } = host.installed()
    if (image && listed && ![proven, staged].includes(image.image)) {
      yield* fetchRelease(context, host, image, listed, work)
      // A downgrade needs an earlier stable revision on this host. Without one, the host cannot tell a deliberate
      // rollback from a replayed old revision.
      const mayBeOlder = kept.madeMs > 0 && madeMs > kept.madeMs
      yield* waitFor<void>((done) => host.stage(image.image, mayBeOlder, done))
    }
    if (to.os !== os && to.os !== kept.os) yield* waitFor((done) => host.changeOs?.('stage', to.os, done))
  } finally {
    work.endedMs = context.ports.clock.nowMs()
  }
}

/**
 * Downloads a release and writes it to the host's archive file. The image stays until the next preparation, so that
 * other hosts and sites can fetch it.
 */
function* fetchRelease(
  context: Context,
  host: Upgrades,
  image: FleetImage,
  listed: ListedRevision,
  work: Preparation,
): Routine {
  const { ports, pull, retention } = context
  work.use = retention.use(image.image)
  const wanted = { images: [image], holders: revisionsOf(context).holders(listed) }
  yield* withInstalledChunks(
    context,
    waitFor((done) => (work.download = pull(wanted, () => {}, done))),
  )
  const manifest = yield* readManifest(ports.manifests, image.image)
  yield* waitFor<void>((done) =>
    ports.images.export(manifest, { path: host.archive, format: 'raw' }, () => {}, done),
  )
}

const write = (host: Upgrades, record: UpgradeRecord): Routine => waitFor((done) => host.write(record, done))

const control = (host: Upgrades, action: 'start-updater' | 'stop-updater'): Routine =>
  waitFor((done) => host.control(action, done))
