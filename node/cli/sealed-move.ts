/**
 * Lets the dry run of a move check the VM's secrets. The peer's forecast does not, because it is open to viewers, and
 * so must not read user data.
 */
import { GodwitError } from '../../protocols/errors.ts'
import type { MoveForecast } from '../rpc/views.ts'
import { audienceOf } from '../vm/user-data/envelope.ts'
import { splitSealed } from '../vm/user-data/sealed-user-data.ts'
import type { Session } from './session.ts'

/**
 * Checks that a VM's secrets are sealed for the site to which it would move. Nothing is checked for an operator who may
 * not read its user data.
 * @throws GodwitError SEALED
 */
export async function checkSealedFor(session: Session, vm: string, { site }: MoveForecast): Promise<void> {
  if (site === undefined) return
  const stored = await session.get('vm.user-data', { name: vm }).catch(() => undefined)
  const sites = splitSealed(stored?.userData ?? '').envelopes.map((each) => audienceOf(each).site)
  if (sites.length > 0 && !sites.includes(site))
    throw new GodwitError({ code: 'SEALED', vm, site, why: 'site' })
}
