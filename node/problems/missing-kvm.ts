/** The problems (problems.ts) of hosts that have no KVM, although no operator has configured another accelerator. */
import { listed } from '../base/text.ts'
import type { PeerView } from '../rpc/views.ts'

type Peers = readonly [PeerView, ...PeerView[]]

const withAccelerator =
  (isWanted: (accelerator: string) => boolean) =>
  ({ peers }: { readonly peers: readonly PeerView[] }): PeerView[] =>
    peers.filter(
      ({ driver, lacksKvm, outOfSightSince }) =>
        lacksKvm === true && outOfSightSince === null && isWanted(driver),
    )

const placesOf = (peers: readonly PeerView[]): string =>
  listed(peers.map(({ name, site }) => `${site}/${name}`))

const DOCTOR = {
  on: ([peer]: Peers) => peer,
  next: () => ['godwit', 'doctor'],
  does: () => 'see why, and what to do',
}

export const NO_HYPERVISOR = {
  ...DOCTOR,
  of: withAccelerator((accelerator) => accelerator === 'none'),
  title: (peers: Peers) => `No VM can run on ${placesOf(peers)}`,
  text: () =>
    'QEMU is missing there, is older than 7.2, or runs no guest. A host that is to run none says driver: none in its configuration.',
}

export const EMULATION = {
  ...DOCTOR,
  of: withAccelerator((accelerator) => accelerator !== 'none'),
  title: (peers: Peers) => `VMs run without KVM on ${placesOf(peers)}`,
  text(peers: Peers): string {
    const repaired = peers.filter(({ driver }) => driver === 'kvm')
    const restart =
      repaired.length === 0
        ? ''
        : ` KVM works on ${placesOf(repaired)} now: a VM gets it when it is restarted.`
    return `They are emulated, and many times slower.${restart} A host that is to emulate says driver: tcg in its configuration.`
  },
}
