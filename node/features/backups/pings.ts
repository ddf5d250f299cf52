/**
 * Calls a URL after each complete run of a backup rule, for a monitor that raises an alarm when the calls stop. A run is
 * complete when each VM that the rule covers has a new backup since the last call, and no backup fails or is overdue.
 *
 * Invariant: the URL is in no log, rule, answer or event. It comes from an operator of the whole mesh, and goes only where
 * the repository's key goes (sharing.ts). So no other site can forge a call, or aim the writer at an address.
 */
import { hash } from 'node:crypto'
import { codec } from '../../../protocols/codec.ts'
import { describeFailure } from '../../../protocols/errors.ts'
import type { VmId } from '../../../protocols/ids.ts'
import { BACKUP_PINGS_MAX, PING_URL_MAX } from '../../../protocols/limits.ts'
import { must, refuse } from '../../../protocols/outcome.ts'
import { integer, type Of, optional, record, text } from '../../../protocols/shape.ts'
import { key } from '../../../storage/keyspace.ts'
import type { Op } from '../../../storage/store.ts'
import { attempt, type Routine, waitFor } from '../../base/routine.ts'
import type { Params } from '../../rpc/operations.ts'
import { VM_ID } from '../../rpc/operations/row.ts'
import { findSite } from '../../toolkit/ask-site.ts'
import { askHere } from '../../toolkit/ask.ts'
import { memory } from '../../toolkit/feature.ts'
import type { Loop } from '../../toolkit/loops.ts'
import { requireVm } from '../../toolkit/resolver.ts'
import type { DueTurn } from './backup-turns.ts'
import { offerAgain } from './offers.ts'
import type { Context, Handlers } from './context.ts'

/**
 * `of` is the id of the site or the VM whose rule it is. Among the copies on several hosts the highest `version` wins. The
 * record stays without a `url` when the calls end, so that no copy brings them back.
 */
const shape = record({
  place: text(512),
  of: text(64),
  url: optional(text(PING_URL_MAX)),
  version: integer(0, 2 ** 50),
})
type SharedPings = Params<'backup.share'>['pings']
const stored = codec('backup ping', shape)

type Ping = Of<typeof shape> & {
  /** Whether a turn has ended since the last look at the run. */
  isDue: boolean
  /** This map has, for each VM and volume, when the newest backup that the last call covered was stored. */
  reported: ReadonlyMap<VmId, number | undefined>
  failures: number
}

/** The pause before a look at a run, so that backups which end together cost one question to their site. */
const GATHER_MS = 3_000
const RETRY_MS = 30_000
/** After this many failed calls in a row, the next attempt waits until another turn has ended. */
const ATTEMPTS = 10

const keyOf = (place: string, of: string): string => key('ping', of, hash('sha256', place))
const fresh = (saved: Of<typeof shape>): Ping => ({
  ...saved,
  isDue: false,
  reported: new Map(),
  failures: 0,
})

const pingsAt = memory<Map<string, Ping>, Context>(
  ({ ports }) =>
    new Map(ports.store.recovered(key('ping')).map(([at, value]) => [at, fresh(stored.decode(value))])),
)

export const BACKUP_PING_SETTINGS = {
  *'backup.ping'(context, { params: { name, path: place, site, url } }) {
    if (name !== undefined && site !== undefined) refuse({ code: 'USAGE', why: 'name either a VM or a site' })
    const { id: of } = name === undefined ? findSite(context, site) : yield* requireVm(context, name)
    const pings = pingsAt(context)
    const at = keyOf(place, of)
    if (url === null && !pings.has(at)) return { server: '' }
    if (!pings.has(at) && pings.size >= BACKUP_PINGS_MAX)
      refuse({ code: 'USAGE', why: `this peer calls ${BACKUP_PINGS_MAX} URLs already` })
    const version = Math.max(Math.round(context.ports.clock.wallMs()), (pings.get(at)?.version ?? 0) + 1)
    yield* put(context, { place, of, version, ...(url !== null && { url }) }, true)
    offerAgain(context, place)
    return { server: url === null ? '' : new URL(url).host }
  },
} satisfies Handlers

function* put(context: Context, ping: Of<typeof shape>, isDue: boolean): Routine {
  const at = keyOf(ping.place, ping.of)
  yield* write(context, [{ kind: 'put', key: at, value: stored.encode(ping) }])
  pingsAt(context).set(at, { ...fresh(ping), isDue })
}

export const pingsTo = (context: Context, place: string): SharedPings =>
  [...pingsAt(context).values()].flatMap(({ of, url, version, ...ping }) =>
    ping.place === place ? { of, url, version } : [],
  )

/** Stores the URLs that another writer of the repository has, unless this peer has later ones. */
export function* takePings(context: Context, place: string, shared: SharedPings): Routine {
  const pings = pingsAt(context)
  for (const { of, url, version } of shared) {
    const own = pings.get(keyOf(place, of))
    if (own === undefined ? pings.size < BACKUP_PINGS_MAX : own.version < version)
      yield* put(context, { place, of, version, ...(url && { url }) }, false)
  }
}

/** Lists the calls of this peer for operators. The path of a URL is its secret, so only its server is named. */
export const listPings = (context: Context) =>
  [...pingsAt(context).values()].flatMap(({ of, place, url }) =>
    url ? { place, of, server: new URL(url).host } : [],
  )

export const dropPings = (context: Context, place: string): Routine =>
  drop(
    context,
    [...pingsAt(context)].flatMap(([at, ping]) => (ping.place === place ? at : [])),
  )

function* drop(context: Context, keys: readonly string[]): Routine {
  if (keys.length === 0) return
  yield* write(
    context,
    keys.map((at) => ({ kind: 'del', key: at })),
  )
  for (const at of keys) pingsAt(context).delete(at)
}

const write = ({ ports }: Context, ops: Op[]): Routine =>
  waitFor((done) => ports.store.write(ops, true, done))

/** Has the runs looked at that the end of this turn may have completed. */
export function turnEnded(context: Context, { rule, site, vm }: DueTurn): void {
  for (const id of [site, vm]) {
    const ping = pingsAt(context).get(keyOf(rule.to, id))
    if (ping !== undefined) ping.isDue = true
  }
}

export const BACKUP_PINGS: Loop<Context> = {
  name: 'backup-pings',
  on: 'every-peer',
  due: (context) => [...pingsAt(context)].flatMap(([at, { isDue, url }]) => (isDue && url ? at : [])),
  delayMs: GATHER_MS,
  retryMs: RETRY_MS,
  isFailing: (context) =>
    pingsAt(context)
      .values()
      .some(({ failures }) => failures > 0),
  *run(context, at) {
    const ping = pingsAt(context).get(at) as Ping
    // The site is not asked while its backups are known to be unfinished.
    if (context.backupTurns.awaitsBackup(ping.place, ping.of, ping.reported)) return
    ping.isDue = false
    const outcome = yield* attempt(callIfComplete(context, ping))
    ping.failures = outcome.ok ? 0 : ping.failures + 1
    if (outcome.ok) return
    ping.isDue ||= ping.failures < ATTEMPTS
    if (ping.failures === 1)
      context.ports.events.record('backup-ping-failed', {
        place: ping.place,
        why: describeFailure(outcome.failure),
      })
    must(outcome)
  },
}

function* callIfComplete(context: Context, ping: Ping): Routine {
  const { backupTurns, ports } = context
  const { vms, volumes } = yield* coveredBy(context, ping)
  const times = new Map([...vms, ...volumes].map((id) => [id, backupTurns.currentMs(id, ping.place)]))
  const isNew = (id: VmId): boolean => times.get(id) !== ping.reported.get(id)
  // A volume that has not changed gets no further backup.
  if ([...times.values()].includes(undefined) || !vms.every(isNew) || !times.keys().some(isNew)) return
  yield* waitFor((done) => ports.callUrl(ping.url as string, done))
  ping.reported = times
}

/** Only a site knows all that its rule covers: the VMs of a host that is down ask for no backups. */
function* coveredBy(context: Context, { of, place }: Ping): Routine<{ vms: VmId[]; volumes: VmId[] }> {
  if (VM_ID.test(of)) return { vms: [of], volumes: [] }
  const { rule, vms, volumes } = yield* askHere(context, 'backup.coverage', { site: of })
  if (!rule.backups?.some(({ to }) => to === place)) return { vms: [], volumes: [] }
  const inheriting = vms.filter(({ backups }) => backups.some(({ isOfSite, to }) => isOfSite && to === place))
  return { vms: inheriting.map(({ id }) => id), volumes: volumes.map(({ id }) => id) }
}
