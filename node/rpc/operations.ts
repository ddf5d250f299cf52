/**
 * Everything that can be asked of a running peer, one row each. The control socket serves every row, the status endpoint those
 * with a `path`, other peers those with `askers`. What peers ask each other without an operator is in peer-questions.ts.
 *
 * To add an operation, write its row in operations/, and name the function that answers it in node/api/handlers.ts.
 */
import type { z } from 'zod'
import type { Call } from './call.ts'
import { EVENTS } from './operations/events.ts'
import { GROUPS } from './operations/groups.ts'
import { IMAGES } from './operations/images.ts'
import { JOBS } from './operations/jobs.ts'
import { MESH } from './operations/mesh.ts'
import { OPERATORS } from './operations/operators.ts'
import type { Operation } from './operations/row.ts'
import { VM_ACCESS } from './operations/vm-access.ts'
import { VM_MACHINE } from './operations/vm-machine.ts'
import { VM_POWER } from './operations/vm-power.ts'
import { VMS } from './operations/vms.ts'

export type { Operation }

const rows = {
  ...MESH,
  ...OPERATORS,
  ...VMS,
  ...VM_POWER,
  ...VM_MACHINE,
  ...VM_ACCESS,
  ...IMAGES,
  ...JOBS,
  ...GROUPS,
  ...EVENTS,
} as const

export type Method = keyof typeof rows
export type Params<M extends Method> = z.output<(typeof rows)[M]['params']>
/** A request for one operation. */
export type CallOf<M extends Method> = Call<Params<M>, z.output<(typeof rows)[M]['answer']>>
/** What the envelope of an answer says it holds, which the CLI prints by. */
export type KindOf<M extends Method> = (typeof rows)[M]['kind']

export const OPERATIONS: Readonly<Record<Method, Operation>> = rows

export const isMethod = (method: string): method is Method => Object.hasOwn(OPERATIONS, method)
