/**
 * Gives the other hosts of a trusted site what they need to open a repository, and to stand in for its writer
 * (node/toolkit/backup-writers.ts).
 *
 *   the writer ──backup.marker──▶ a host ──the marker that it sees there──▶ the writer ──backup.share──▶ that host
 *
 * Invariant: the writer chooses the recipients, and no peer can ask for a key. A key goes only to a host that has read
 * the repository's marker, and never to a witness or within a limited site. A login goes along only on request.
 */
import { hash } from 'node:crypto'
import { codec } from '../../../protocols/codec.ts'
import { PROTECTED_SITES } from '../../../protocols/features.ts'
import type { PeerId } from '../../../protocols/ids.ts'
import { refuse } from '../../../protocols/outcome.ts'
import { record, text } from '../../../protocols/shape.ts'
import { keyWith } from '../../../storage/backup/sealing.ts'
import { key } from '../../../storage/keyspace.ts'
import { attempt, type Routine, waitFor } from '../../base/routine.ts'
import { backoffMs } from '../../base/tasks.ts'
import { isLimited } from '../../state/access/site-rights.ts'
import { isWitness } from '../../state/site.ts'
import { ask } from '../../toolkit/ask.ts'
import { memory } from '../../toolkit/feature.ts'
import { canAsk } from '../../toolkit/lookup.ts'
import type { Loop } from '../../toolkit/loops.ts'
import { offer, offersOf } from './offers.ts'
import { pingsTo, takePings } from './pings.ts'
import { repositoryAt } from './repository.ts'
import type { Context, Handlers } from './context.ts'

/** The pauses before a host that does not reach the repository is asked again. Its disk may be mounted later. */
const AGAIN_MS = { min: 15_000, max: 10 * 60_000 }

const stored = codec('shared repository', record({ place: text(512), writer: text(64) }))
const keyOf = (place: string, writer: PeerId): string => key('shared', writer, hash('sha256', place))

/** The repositories that other hosts have shared with this one. */
const sharedAt = memory<Map<string, { place: string; writer: PeerId }>, Context>(
  ({ ports }) =>
    new Map(ports.store.recovered(key('shared')).map(([at, value]) => [at, stored.decode(value)])),
)

export const BACKUP_SHARING: Loop<Context> = {
  name: 'backup-sharing',
  on: 'every-peer',
  due(context) {
    const { agreement, config, ports } = context
    // A spare has the name of the writer that it replaces, and gets the key from those to which that writer gave it.
    for (const { place, writer } of sharedAt(context).values())
      if (!(writer in agreement.mesh.state.peers)) offer(context, place)
    if (offersOf(context).size === 0) return []
    const hosts = keyHolders(context).filter((id) => id !== config.identity.peer && canAsk(context, id))
    return [...offersOf(context)].flatMap(([place, offers]) =>
      hosts.flatMap((id) =>
        (offers.get(id)?.notBeforeMs ?? 0) <= ports.clock.nowMs() ? `${id} ${place}` : [],
      ),
    )
  },
  delayMs: 0,
  *run(context, target) {
    const host = target.slice(0, target.indexOf(' '))
    const place = target.slice(host.length + 1)
    const offers = offersOf(context).get(place)
    const { failures = 0 } = offers?.get(host) ?? {}
    // A failure is no fault, because most hosts do not reach another host's disk.
    const shared = yield* attempt(share(context, place, host))
    const pauseMs = shared.ok && shared.value ? Infinity : backoffMs(AGAIN_MS.min, AGAIN_MS.max, failures)
    offers?.set(host, { notBeforeMs: context.ports.clock.nowMs() + pauseMs, failures: failures + 1 })
  },
}

/** Returns the hosts of this site that may have the keys of each other's repositories. */
function keyHolders({ agreement: { mesh, site }, config }: Context): PeerId[] {
  if (mesh.level < PROTECTED_SITES || isLimited(mesh.state, config.identity.site)) return []
  return Object.values(site.state.hosts).flatMap((host) =>
    !isWitness(host) && mesh.state.peers[host.id]?.site === config.identity.site ? host.id : [],
  )
}

/** Shares a repository with a host if that host reaches it, and returns whether it does. */
function* share(context: Context, path: string, host: PeerId): Routine<boolean> {
  const repository = repositoryAt(context, path)
  const { allowsSecrets, keys, login, plain } = yield* repository.access()
  const seen = yield* ask(context, host, 'backup.marker', { path, login })
  const { fingerprint, id } = yield* repository.marker()
  const shared = fingerprint && keyWith(keys, [fingerprint])
  const isSame = seen.fingerprint === fingerprint && seen.id === id
  if (!isSame || !(fingerprint === undefined ? plain : shared) || !keyHolders(context).includes(host))
    return false
  const terms = { key: shared, login, plain: fingerprint === undefined, allowsSecrets }
  const writer = context.config.identity.peer
  yield* ask(context, host, 'backup.share', { path, writer, ...terms, pings: pingsTo(context, path) })
  return true
}

export const BACKUP_SHARES = {
  *'backup.marker'(context, { params: { login, path } }) {
    const { fingerprint, id } = yield* repositoryAt(context, path).marker(login)
    return { fingerprint, id }
  },

  *'backup.share'(context, { params: { path: place, pings, writer, ...terms } }) {
    if (!keyHolders(context).includes(writer))
      refuse({ code: 'FRAME_INVALID', at: 'writer', expected: 'a host of this trusted site' })
    // Only an opening for writes replaces a login that still works, and the old one may be revoked soon.
    yield* repositoryAt(context, place).open({ ...terms, writes: terms.login !== undefined, isNew: false })
    context.backupTurns.retry(place)
    yield* takePings(context, place, pings)
    const at = keyOf(place, writer)
    if (sharedAt(context).has(at)) return {}
    const put = { kind: 'put', key: at, value: stored.encode({ place, writer }) } as const
    yield* waitFor((done) => context.ports.store.write([put], true, done))
    sharedAt(context).set(at, { place, writer })
    return {}
  },

  'backup.stands-in': (context, { params: { path, writer } }) => ({
    standsIn: sharedAt(context).has(keyOf(path, writer)),
  }),
} satisfies Handlers

/** Ends this peer's offers of a repository, and its readiness to stand in there. */
export function* stopSharing(context: Context, place: string): Routine {
  const keys = [...sharedAt(context)].flatMap(([at, each]) => (each.place === place ? at : []))
  for (const at of keys) sharedAt(context).delete(at)
  offersOf(context).delete(place)
  const ops = keys.map((at) => ({ kind: 'del', key: at }) as const)
  if (ops.length > 0) yield* waitFor((done) => context.ports.store.write(ops, true, done))
}
