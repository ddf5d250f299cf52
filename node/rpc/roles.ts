/**
 * Which role an operation needs. An *operator* of the host may ask everything; node/api/scopes/ limits those at other machines.
 * A *viewer* may ask what changes nothing, is no secret, and reaches
 * neither a guest nor a file of the host, whatever its parameters are: test/node/api/reach.test.ts tries each such operation. So an
 * option that reaches further makes another operation (`operationOf`). The table of docs/reference/permissions.md is printed from this.
 */
import { type Method, OPERATIONS } from './operations.ts'
import type { Reach } from './operations/row.ts'

export type Role = 'viewer' | 'operator'

const REACHES: Readonly<Record<Reach, string>> = {
  guest: 'it leads into a guest',
  'serial-log': 'guests write passwords and keys to their serial port',
  files: 'it reads or writes a file of the host',
}

/** Why a viewer may not ask for it; undefined: a viewer may. */
export function closedToViewers(method: Method): string | undefined {
  const { changes, reaches, secret } = OPERATIONS[method]
  if (changes) return 'it changes something'
  if (secret === true) return 'its answer is a secret'
  return reaches && REACHES[reaches]
}

export const mayAsk = (role: Role, method: Method): boolean =>
  role === 'operator' || closedToViewers(method) === undefined

export const hasChecks = (params: unknown): boolean =>
  (params as { readonly checks?: unknown } | null | undefined)?.checks !== undefined

/** The operation that a client's request means. Commands of every version send `vm move --dry-run --check` as `vm.forecast`. */
export const operationOf = (method: string, params: unknown): string =>
  method === 'vm.forecast' && hasChecks(params) ? 'vm.rehearse' : method
