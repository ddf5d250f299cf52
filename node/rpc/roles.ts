/**
 * Decides which role an operation needs. An *operator* of the host may request everything; node/api/scopes/ limits
 * operators at other machines. A *viewer* may request operations that change nothing, reveal no secret, and reach
 * neither a guest nor a file of the host, whatever their parameters are. test/node/api/reach.test.ts tries each such
 * operation. So an option that reaches further needs a separate operation (`operationOf`). The table in
 * docs/reference/permissions.md is printed from this file.
 */
import { type Method, OPERATIONS } from './operations.ts'
import type { Reach } from './operations/row.ts'

export type Role = 'viewer' | 'operator'

const REACHES: Readonly<Record<Reach, string>> = {
  guest: 'it leads into a guest',
  'serial-log': 'guests write passwords and keys to their serial port',
  files: 'it reads or writes a file of the host',
}

/** Returns why a viewer may not request the operation, or undefined if a viewer may. */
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

/**
 * Returns the operation that a client's request means. The CLI of every release sends `vm move --dry-run --check` as
 * `vm.forecast`, although the checks reach into the guest.
 */
export const operationOf = (method: string, params: unknown): string =>
  method === 'vm.forecast' && hasChecks(params) ? 'vm.rehearse' : method
