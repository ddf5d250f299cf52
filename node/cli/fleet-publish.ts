/** Reads the revisions of a fleet, and plans, signs and publishes the next one. */
import { GodwitError } from '../../protocols/errors.ts'
import { REVISION_BYTES_MAX, REVISION_PART_BYTES } from '../../protocols/limits.ts'
import { must } from '../../protocols/outcome.ts'
import { keyInLine, whyUnsigned } from '../../protocols/signatures.ts'
import { listed } from '../base/text.ts'
import { copyTimeout, keepsNoCopy } from '../features/fleets/rules/copy-messages.ts'
import { readRevision, type RevisionFile, writeRevision } from '../features/fleets/rules/revision-file.ts'
import type { Revision } from '../features/fleets/rules/revision.ts'
import { type Draft, planRevision, type Published } from '../features/fleets/rules/waves.ts'
import type { Answer } from '../rpc/operations.ts'
import { usage } from './failures.ts'
import { humanShare } from './output/human.ts'
import type { Session } from './session.ts'
import { signed } from './credentials/signing-key.ts'
import { isOfHosts } from '../features/fleets/rules/host-terms.ts'

export type ReadFleet = Published & {
  readonly base: Answer<'fleet.base'>
  /** The files of the fleet's stable revision and of the candidate revision that is being rolled out, in that order. */
  readonly files: readonly RevisionFile[]
}

/** The default timeout for copying a revision's images, enough for 10 GiB at 1 Mbit/s. */
const COPY_MS = 24 * 3_600_000
const PROGRESS_MS = 5_000
/**
 * How far a revision's time may be set ahead of this machine's clock, which may be behind the last signer's. The bound
 * keeps a forged time from blocking all later revisions of hosts.
 */
const CLOCK_BEHIND_MS_MAX = 86_400_000

/** Reads a fleet's stable and candidate revisions. It also succeeds for a fleet that does not exist. */
export async function readFleet(session: Session, name: string): Promise<ReadFleet> {
  const base = await session.get('fleet.base', { name })
  const stable = base.stable === 0 ? undefined : await fetchRevision(session, name, base.stable)
  const candidate = base.candidate === 0 ? undefined : await fetchRevision(session, name, base.candidate)
  return {
    base,
    stable: stable?.revision,
    candidate: candidate?.revision,
    files: [stable ?? [], candidate ?? []].flat(),
  }
}

export async function fetchRevision(session: Session, name: string, number: number): Promise<RevisionFile> {
  const file = must(readRevision(Buffer.from((await session.get('fleet.revision', { name, number })).text)))
  if (file.revision.fleet === name && file.revision.number === number) return file
  throw new GodwitError({
    code: 'DATA_CORRUPT',
    what: `revision ${number} of ${name}`,
    why: 'its file is that of another revision',
  })
}

/**
 * Returns whether the command has a signing key, but neither that key nor a signer in this machine's configuration has
 * signed the revision. Any peer could have made such a revision.
 */
export async function isUnvouched(session: Session, { revision, signature }: RevisionFile): Promise<boolean> {
  const [own] = (await signed(session, 'revision', { mesh: revision.mesh }))?.split(':') ?? []
  if (own === undefined || whyUnsigned([own], 'revision', revision, signature) === undefined) return false
  const others = (await session.readConfig()).config.signers.flatMap((line) => keyInLine(line) ?? [])
  return whyUnsigned(others, 'revision', revision, signature) !== undefined
}

/**
 * Signs, uploads and publishes `draft` as the fleet's next revision.
 * @throws GodwitError FLEET_CHANGED if the fleet's revisions have changed since they were read.
 */
export async function publishRevision(session: Session, fleet: ReadFleet, draft: Draft): Promise<Revision> {
  const { io } = session
  const planned = planRevision(await withVouchedPrunes(session, fleet), draft)
  const nowMs = Math.round(io.nowMs())
  const lastMs = Math.max(0, ...fleet.files.map((each) => each.revision.madeMs ?? 0))
  const madeMs = Math.min(Math.max(nowMs, lastMs + 1), nowMs + CLOCK_BEHIND_MS_MAX)
  const revision = isOfHosts(draft) ? { ...planned, madeMs } : planned
  const bytes = writeRevision(revision, await signed(session, 'revision', revision))
  const names = { name: draft.fleet, project: draft.project }
  const what = `revision ${revision.number} of ${draft.fleet}`
  if (bytes.length > REVISION_BYTES_MAX)
    usage(`${what} has more than ${REVISION_BYTES_MAX} bytes`, 'divide the sites among two fleets')
  const uploads: Answer<'fleet.upload'>[] = []
  for (let at = 0; at < bytes.length; at += REVISION_PART_BYTES) {
    const end = at + REVISION_PART_BYTES
    uploads.push(
      await session.get('fleet.upload', {
        ...names,
        part: bytes.toString('base64', at, end),
        after: end < bytes.length ? [] : [...uploads],
      }),
    )
  }
  const { newest, stable } = fleet.base
  const startMs = io.nowMs()
  const afterMs = session.timeoutOr(COPY_MS)
  const without: string[] = []
  for (let notedMs = startMs; io.nowMs() - startMs < afterMs;) {
    const answer = await session.get('fleet.publish', {
      ...names,
      file: uploads.at(-1),
      newest,
      stable,
      without,
    })
    if (answer.isPublished) return revision
    without.push(...answer.refusals.map(({ id }) => id))
    session.warn(answer.refusals.map((each) => keepsNoCopy(revision, each)))
    if (io.nowMs() - notedMs < PROGRESS_MS) continue
    notedMs = io.nowMs()
    session.note(
      `copying the images of ${what} to ${listed(answer.keepers)}: ${humanShare(answer.doneBytes / answer.totalBytes)}`,
    )
  }
  throw new GodwitError(copyTimeout(revision, afterMs))
}

async function withVouchedPrunes(session: Session, fleet: ReadFleet): Promise<Published> {
  const vouched = { ...fleet }
  for (const file of fleet.files) {
    const { number, pruned } = file.revision
    if (Object.keys(pruned).length === 0 || !(await isUnvouched(session, file))) continue
    session.warn([
      `no known signer has signed revision ${number}, so its pruning of ${listed(Object.keys(pruned))} counts only with --prune`,
    ])
    vouched[number === fleet.base.stable ? 'stable' : 'candidate'] = { ...file.revision, pruned: {} }
  }
  return vouched
}
