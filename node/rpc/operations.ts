/**
 * Everything that can be asked of a running peer, one row each. The control socket serves every row, the status
 * endpoint serves the rows with a `path`, and other peers may call the rows with `askers`. Requests that only peers
 * send to each other are in peer-questions.ts.
 *
 * To add an operation, write its row in operations/, and its handler in the table of its subject's file in node/api/.
 * Then say which project or site it concerns, in node/api/scopes/table.ts.
 */
import type { z } from 'zod'
import { SIGNERS } from './operations/signers.ts'
import type { Call } from './call.ts'
import { EVENTS } from './operations/events.ts'
import { SPARE_OPERATIONS } from './operations/spares.ts'
import { LOST_SITE } from './operations/lost-site.ts'
import { FAILOVER } from './operations/failover.ts'
import { GROUPS } from './operations/groups.ts'
import { IMAGES } from './operations/images.ts'
import { JOBS } from './operations/jobs.ts'
import { MESH } from './operations/mesh.ts'
import { OPERATORS } from './operations/operators.ts'
import { ESCROW_OPERATIONS } from './operations/estates.ts'
import { SETUPS } from './operations/setups.ts'
import { BACKUPS } from './operations/backups.ts'
import { BALANCE } from './operations/balance.ts'
import { POINTS } from './operations/points.ts'
import { RECOVERY_KEY } from './operations/recovery-key.ts'
import { SITE_RIGHTS } from './operations/site-rights.ts'
import { SITES } from './operations/sites.ts'
import { REPLICAS } from './operations/replicas.ts'
import { ROLLOUT_OPERATIONS } from './operations/rollouts.ts'
import type { Operation } from './operations/row.ts'
import { VM_ACCESS } from './operations/vm-access.ts'
import { VM_MACHINE } from './operations/vm-machine.ts'
import { VM_POWER } from './operations/vm-power.ts'
import { VMS } from './operations/vms.ts'
import type { PEER_QUESTIONS } from './peer-questions.ts'
import { VM_EXPORT } from './operations/vm-export.ts'
import { SLEEP } from './operations/sleep.ts'
import { PLACEMENT_RULES } from './operations/placement.ts'
import { TUNNEL_OPERATIONS } from './operations/tunnels.ts'
import { NETWORK_ACCESS_OPERATIONS } from './operations/network-access.ts'
import { NETWORK_OPERATIONS } from './operations/networks.ts'
import { PROJECT_OPERATIONS } from './operations/projects.ts'
import { FLEET_SITE_OPERATIONS } from './operations/fleet-sites.ts'
import { SECRET_OPERATIONS } from './operations/secrets.ts'
import { QUEUE_OPERATIONS } from './operations/queue.ts'
import { DELETION_OPERATIONS } from './operations/deletions.ts'
import { VOLUME_OPERATIONS } from './operations/volumes.ts'
import { DEVICE_OPERATIONS } from './operations/devices.ts'

export type { Operation }

const rows = {
  ...MESH,
  ...SLEEP,
  ...OPERATORS,
  ...SIGNERS,
  ...PROJECT_OPERATIONS,
  ...VOLUME_OPERATIONS,
  ...DELETION_OPERATIONS,
  ...VMS,
  ...VM_POWER,
  ...VM_MACHINE,
  ...SECRET_OPERATIONS,
  ...PLACEMENT_RULES,
  ...VM_EXPORT,
  ...VM_ACCESS,
  ...POINTS,
  ...REPLICAS,
  ...FAILOVER,
  ...LOST_SITE,
  ...SPARE_OPERATIONS,
  ...ESCROW_OPERATIONS,
  ...SITES,
  ...SITE_RIGHTS,
  ...RECOVERY_KEY,
  ...TUNNEL_OPERATIONS,
  ...DEVICE_OPERATIONS,
  ...FLEET_SITE_OPERATIONS,
  ...NETWORK_OPERATIONS,
  ...NETWORK_ACCESS_OPERATIONS,
  ...ROLLOUT_OPERATIONS,
  ...BACKUPS,
  ...SETUPS,
  ...IMAGES,
  ...JOBS,
  ...QUEUE_OPERATIONS,
  ...BALANCE,
  ...GROUPS,
  ...EVENTS,
} as const

export type Method = keyof typeof rows
type Rows = typeof rows & typeof PEER_QUESTIONS
/** The name of an operation, or of a request between peers. */
export type RequestName = keyof Rows
/** A request's parameters as its handler gets them, with the defaults filled in. */
export type Params<M extends RequestName> = z.output<Rows[M]['params']>
/** A request's parameters as a client gives them, in which keys with defaults are optional. */
export type Given<M extends RequestName> = z.input<Rows[M]['params']>
/**
 * A request's parameters as a peer sends them. They must be complete, because nothing fills in defaults when a peer
 * calls itself.
 */
export type Asked<M extends RequestName> = Frozen<Params<M>>
export type Answer<M extends RequestName> = z.output<Rows[M]['answer']>
export type CallOf<M extends RequestName> = Call<Params<M>>
type Frozen<T> = T extends object ? { readonly [K in keyof T]: Frozen<T[K]> } : T
/** The `kind` in the envelope of an operation's answer, by which the CLI chooses how to print it. */
export type KindOf<M extends Method> = (typeof rows)[M]['kind']

export const OPERATIONS: Readonly<Record<Method, Operation>> = rows

export const isMethod = (method: string): method is Method => Object.hasOwn(OPERATIONS, method)
