/** The name of a network interface, as the configuration and specs have it. */
import { z } from 'zod'

export const interfaceName = z
  .string()
  .min(1)
  .max(15)
  .refine(isInterfaceName, 'must be a network interface: 1 to 15 bytes without spaces, / and :')

/** Linux's rule for interface names (dev_valid_name). */
function isInterfaceName(text: string): boolean {
  return Buffer.byteLength(text) <= 15 && !/[\s/:\p{C}]/u.test(text) && text !== '.' && text !== '..'
}
