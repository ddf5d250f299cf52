/**
 * Checks whether the site that recovers a VM can open the secrets in its recovery point. A drill's clone gets no
 * secrets, so starting the clone would not test that.
 */
import { describeFailure } from '../../../../protocols/errors.ts'
import type { PeerId } from '../../../../protocols/ids.ts'
import type { Point } from '../../../../protocols/points.ts'
import { attempt, type Routine, waitFor, within } from '../../../base/routine.ts'
import { splitSealed } from '../../../vm/user-data/sealed-user-data.ts'
import { specOf } from '../../../vm/spec/stored-spec.ts'
import { readBytes } from '../../points/host/attachments.ts'
import type { Context } from '../context.ts'

/** The time allowed for downloading one chunk from a holder that has just answered. */
const READ_MS = 5_000

/**
 * Returns why this site cannot open the sealed secrets in a recovery point, or undefined if it can. Unreadable user
 * data also gives undefined, because the recovery reports that failure itself.
 */
export function* whySealed(
  context: Context,
  point: Point,
  holders: readonly PeerId[],
): Routine<string | undefined> {
  const opened = yield* within(READ_MS, attempt(open(context, point, holders)))
  const failure = opened?.ok === false ? opened.failure : undefined
  // Another host may get the VM, so it is no obstacle that this peer cannot open the secrets.
  return failure?.code === 'SEALED' && failure.why !== 'hosts' ? describeFailure(failure) : undefined
}

function* open(context: Context, point: Point, holders: readonly PeerId[]): Routine {
  const { userData } = point
  if (userData === undefined) return
  using _use = context.retention.use(userData.image)
  yield* waitFor((done) => context.pull({ images: [userData], holders }, () => {}, done))
  const bytes = yield* readBytes(context.ports, userData)
  const { envelopes } = splitSealed(Buffer.from(bytes ?? []).toString())
  if (envelopes.length > 0) yield* waitFor((done) => context.secrets.open(specOf(point), envelopes, done))
}
