/**
 * Records in the mesh's log what this host's heir will need, and takes the laptops of the host whose heir this host is.
 *
 * Invariant: the keys for laptops are sealed only for the other hosts of this site, and for the hosts of its escrow.
 */
import { hash } from 'node:crypto'
import { PROTECTED_SITES } from '../../../protocols/features.ts'
import type { PeerId } from '../../../protocols/ids.ts'
import { ESCROW_HOSTS } from '../../../protocols/limits.ts'
import { refuse } from '../../../protocols/outcome.ts'
import { attempt, type Routine, waitFor } from '../../base/routine.ts'
import type { Opened, SealingKeys } from '../../reconcile/host-secrets.ts'
import type { Will } from '../../state/estate-records.ts'
import { ingressOf } from '../../state/estates.ts'
import { peersOfSite } from '../../state/mesh.ts'
import { proposeMesh, tryToCatchUp } from '../../toolkit/logs.ts'
import type { Loop } from '../../toolkit/loops.ts'
import { specOf } from '../../vm/spec/stored-spec.ts'
import { seal } from '../../vm/user-data/envelope.ts'
import { listPings } from '../backups/pings.ts'
import type { Context } from './context.ts'

/** No project has an empty name, so no host opens the keys for a guest. */
const NO_PROJECT = ''
/** The time for which an heir asks for the keys. After that the laptops need new files. */
const GIVE_UP_MS = 24 * 3_600_000
const COMPARED = ['hasAlerts', 'hasPings', 'sealedFor'] as const
const PAUSES = { delayMs: 1_000, retryMs: 15_000 }

export const WILL: Loop<Context> = {
  name: 'will',
  on: 'every-peer',
  ...PAUSES,
  due(context) {
    const { level, state } = context.agreement.mesh
    const recorded = state.estates?.[context.config.identity.peer]?.will
    const { will } = draftOf(context)
    return level >= PROTECTED_SITES && COMPARED.some((key) => recorded?.[key] !== will[key])
  },
  *run(context) {
    const { config, points, ports, vms } = context
    const { peer, siteName: site } = config.identity
    const { networks, recipients, will } = draftOf(context)
    if (networks.length > 0 && recipients.length > 0) {
      const keys = yield* waitFor<SealingKeys>((done) => ports.secrets.keys(done))
      const values = new Map(networks.map((id) => [id, ports.routers.laptopSecret(id)]))
      const hosts = recipients.map((host) => keys.of(host))
      will.laptopKeys = seal(values, { site, project: NO_PROJECT }, hosts, () => ports.secrets.make())
    }
    yield* proposeMesh(context, { kind: 'peer-will', peer, will })
    // The secrets of a VM are sealed in each replica, and a VM that is off would send no further one.
    for (const grant of vms.grants()) if (specOf(grant).cloudInit) points.schedule.hasten(grant.vm)
    yield* tryToCatchUp(context, 'mesh')
  },
}

function draftOf(context: Context): { networks: string[]; recipients: PeerId[]; will: Will } {
  const { agreement, config } = context
  const { state } = agreement.mesh
  const { peer } = config.identity
  const networks = ingressOf(state, peer).flatMap(([{ id }, { laptops }]) => (laptops ? id : []))
  const escrow = (agreement.site.state.escrow ?? []).map((id) => peersOfSite(state, id))
  const fellows =
    networks.length > 0
      ? Object.keys(agreement.site.state.hosts).filter((host) => host !== peer && host in state.peers)
      : []
  const recipients = [...escrow.flatMap((hosts) => hosts.slice(0, ESCROW_HOSTS)), ...fellows]
  const will: Will = {}
  if (config.alerts !== undefined) will.hasAlerts = true
  if (listPings(context).length > 0) will.hasPings = true
  if (recipients.length > 0)
    will.sealedFor = hash('sha256', JSON.stringify([networks, escrow, fellows])).slice(0, 16)
  return { networks, recipients, will }
}

export const INHERITANCE: Loop<Context> = {
  name: 'inheritance',
  on: 'every-peer',
  ...PAUSES,
  due: (context) =>
    Object.entries(context.agreement.mesh.state.estates ?? {}).flatMap(([host, { heir, parked }]) =>
      heir === context.config.identity.peer && (parked !== undefined || isStolen(context, host)) ? host : [],
    ),
  *run(context, host) {
    yield* isStolen(context, host) ? dropLaptops(context, host) : takeLaptops(context, host)
    yield* tryToCatchUp(context, 'mesh')
  },
}

const isStolen = ({ agreement }: Context, host: PeerId): boolean =>
  agreement.mesh.state.removed?.[host]?.isStolen === true

function* takeLaptops(context: Context, host: PeerId): Routine {
  const { agreement, config, ports, secrets } = context
  const { peer: heir } = config.identity
  const { laptopKeys = '' } = agreement.mesh.state.estates?.[host]?.will ?? {}
  const owner = { name: 'the laptops', project: NO_PROJECT }
  const opened = yield* attempt(waitFor<Opened>((done) => secrets.open(owner, [laptopKeys], done)))
  const joinedMs = agreement.mesh.state.peers[heir]?.admitted?.atMs ?? 0
  if (!opened.ok && ports.clock.wallMs() - joinedMs < GIVE_UP_MS) refuse(opened.failure)
  const networks: string[] = []
  for (const [{ entries, id }] of ingressOf(agreement.mesh.state, host)) {
    const secret = opened.ok ? opened.value.values.get(id) : undefined
    // The files of laptops that have joined through this host meanwhile name its present key.
    if (secret === undefined || entries?.[heir]?.laptops !== undefined) continue
    yield* waitFor((done) => ports.routers.setLaptopSecret(id, secret, done))
    networks.push(id)
  }
  yield* proposeMesh(context, { kind: 'laptops-inherit', host, heir, networks })
}

function* dropLaptops(context: Context, host: PeerId): Routine {
  const { agreement, config, ports } = context
  for (const id of agreement.mesh.state.estates?.[host]?.passed ?? []) {
    const secret = Buffer.from(ports.secrets.make()).toString('base64')
    yield* waitFor((done) => ports.routers.setLaptopSecret(id, secret, done))
  }
  const atMs = Math.round(ports.clock.wallMs())
  yield* proposeMesh(context, { kind: 'laptops-disinherit', host, heir: config.identity.peer, atMs })
}
