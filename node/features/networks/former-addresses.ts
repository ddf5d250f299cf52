/**
 * Gives a VM or a laptop that comes back from a backup the address that it had.
 *
 * Invariant: such an address is one that no pool can issue, and that nothing else holds.
 */
import type { VmId } from '../../../protocols/ids.ts'
import type { IssuedAddress } from '../../../protocols/networks.ts'
import { entriesOf, laptopsOf } from '../../state/network-entries.ts'
import { blockOf } from '../../state/networks.ts'
import { isSameMachine } from '../../vm/twins.ts'
import type { Context } from './context.ts'

/**
 * Returns the address under its next serial number, so that it wins over what a lost host has last announced. Returns
 * undefined if the address may belong to somebody else by now.
 * @param former The id that the holder's site had, and that of the VM.
 */
export function reclaimed(
  { agreement: { mesh, site }, routing }: Context,
  held: IssuedAddress,
  former: { readonly site: string; readonly vm?: VmId },
): IssuedAddress | undefined {
  const { address, serial } = held
  const network = mesh.state.networks?.[held.network]
  const block = network?.blocks[blockOf(network, address)]
  if (network === undefined || block === undefined || block.pool === site.state.pool?.id) return undefined
  const returned = network.returned[address] ?? 0
  const mayBeReissued = returned >= serial && block.pool !== '' && block.site !== former.site
  const cards = routing.cardsOf(network.id).filter(({ vm }) => !former.vm || !isSameMachine(vm, former.vm))
  const isHeld = [...cards, ...entriesOf(network), ...laptopsOf(network)].some(
    (each) => each.address === address,
  )
  return mayBeReissued || isHeld ? undefined : { ...held, serial: Math.max(serial, returned) + 1 }
}
