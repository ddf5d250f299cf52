/** Finds the addresses and forwarded ports at which a guest of this host can be reached, and the ssh command for it. */
import type { VmId } from '../../../protocols/ids.ts'
import { type Forward, forwardsOf } from '../../vm/forwards.ts'
import type { VmSpec } from '../../vm/spec/spec.ts'
import type { GuestAddress, GuestPort } from '../guest-port.ts'
import { macOf } from '../../vm/mac.ts'
import { isOnLink } from '../../vm/nic-rules.ts'

export type GuestAddresses = {
  /** The addresses of the guest's bridged NICs, as other machines on that network see them. */
  readonly addresses: GuestAddress[]
  /** Ports of the host that lead to the guest. */
  readonly forwards: Forward[]
  /**
   * The ssh command that logs in to the guest, or empty if no address is known. `USER` stands for an account in the
   * guest.
   */
  readonly ssh: string
}

export type Guest = { readonly id: VmId; readonly name: string; readonly spec: VmSpec }

/**
 * Collects a guest's addresses and forwarded ports.
 * @param hostAddress The address at which other machines reach this host.
 */
export function guestAddresses(
  port: GuestPort,
  { id, name, spec }: Guest,
  hostAddress: string,
  done: (found: GuestAddresses) => void,
): void {
  const forwards = forwardsOf(spec.nics).map((each) => ({ ...each, address: each.address || hostAddress }))
  const macs = spec.nics.flatMap((nic, index) =>
    isOnLink(nic) ? [(nic.mac ?? macOf(id, index)).toLowerCase()] : [],
  )
  const end = (found: readonly GuestAddress[]): void => {
    const addresses = found.filter(({ address }) => !isLinkLocal(address)).toSorted(ipv4First)
    done({ addresses, forwards, ssh: sshLine(forwards, addresses) })
  }
  if (macs.length === 0) return end([])
  port.addresses({ id, name }, macs, (outcome) => end(outcome.ok ? outcome.value : []))
}

function sshLine(forwards: readonly Forward[], [first]: readonly GuestAddress[]): string {
  const forward = forwards.find(({ guestPort, protocol }) => guestPort === 22 && protocol === 'tcp')
  if (forward !== undefined) return `ssh -p ${forward.port} USER@${forward.address}`
  return first === undefined ? '' : `ssh USER@${first.address}`
}

const isLinkLocal = (address: string): boolean => /^(fe80:|169\.254\.|127\.|::1$)/i.test(address)
const ipv4First = (one: GuestAddress, other: GuestAddress): number =>
  Number(one.address.includes(':')) - Number(other.address.includes(':'))
