/** Finds the file of the command's signing key, without loading the code that signs. */
import type { Io, Values } from '../invocation.ts'

export function keyFileOf({ io, values }: { io: Pick<Io, 'env'>; values: Values }): string | undefined {
  const file = values['signWith'] ?? io.env['GODWIT_SIGN_WITH']
  return typeof file === 'string' && file !== '' ? file : undefined
}
