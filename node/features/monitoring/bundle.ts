/**
 * Collects the files of `godwit doctor --bundle` on the peer that they describe. It makes only requests that a viewer
 * may make, whose answers contain no secrets.
 */
import { gzipSync } from 'node:zlib'
import { describeFailure } from '../../../protocols/errors.ts'
import { FRAME_BYTES_MAX, RECENT_EVENTS_MAX } from '../../../protocols/limits.ts'
import { attempt, parallel, type Routine, waitFor } from '../../base/routine.ts'
import type { Answer, Asked, Method } from '../../rpc/operations.ts'
import { askHere } from '../../toolkit/ask.ts'
import { passTo, withParams } from '../../toolkit/forwarding.ts'
import { findAwakePeer } from '../../toolkit/lookup.ts'
import type { Context, Handlers } from './context.ts'

/**
 * The requests whose answers go into a diagnostic bundle. The most useful come first, because the last are left out of
 * a bundle that is too large.
 */
export const BUNDLED = {
  status: {},
  events: { limit: RECENT_EVENTS_MAX, level: 'debug', whole: false },
  'raft.list': {},
  'vm.plan': {},
  'job.list': {},
  df: {},
  'peer.list': { fresh: false },
  'vm.list': { whole: false },
} satisfies { [M in Method]?: Asked<M> }

/** The size limit for all files of a diagnostic bundle together in base64, because the answer must fit into one frame. */
const LENGTH_MAX = FRAME_BYTES_MAX - 16 * 1024
/** The timeout for collecting the diagnostic files of `godwit doctor --bundle` and sending them over a slow link. */
const COLLECT_MS = 60_000

export const BUNDLE = {
  *'peer.bundle'(context, call) {
    const { name, profileMs } = call.params
    const self = context.config.identity.peer
    const id = name === undefined ? self : findAwakePeer(context, name, 'its bundle').id
    if (id !== self) yield* passTo(context, id, withParams(call, { name: id }), profileMs + COLLECT_MS)
    const { diagnose } = context.ports
    // The CPU profile is taken first, so that it shows the peer's normal work and not the collection of the bundle.
    const ofHost = diagnose && (yield* waitFor<Record<string, string>>((done) => diagnose(profileMs, done)))
    return yield* collect(context, ofHost ?? {})
  },
} satisfies Handlers

function* collect(context: Context, ofHost: Record<string, string>): Routine<Answer<'peer.bundle'>> {
  const bundle: Answer<'peer.bundle'> = { files: {}, missing: {} }
  let length = 0
  const add = (file: string, text: string): void => {
    const packed = gzipSync(text).toString('base64')
    if (length + packed.length > LENGTH_MAX) return void (bundle.missing[file] = 'it is too large')
    bundle.files[file] = packed
    length += packed.length
  }
  const answers = yield* parallel(Object.entries(BUNDLED), function* ([method, params]) {
    return {
      file: `${method}.json`,
      answer: yield* attempt(askHere(context, method as Method, params as never)),
    }
  })
  for (const [file, text] of Object.entries(ofHost)) add(file, text)
  for (const { answer, file } of answers) {
    if (answer.ok) add(file, JSON.stringify(answer.value, undefined, 2))
    else bundle.missing[file] = describeFailure(answer.failure)
  }
  return bundle
}
