/** Writes a VM's NICs as the flags of `vm set`. That command replaces all NICs, so an edit has to repeat the others. */
import type { Answer } from '../../../rpc/operations.ts'
import type { Values } from './orders.ts'

type Nic = Answer<'vm.show'>['spec']['nics'][number]

/** Returns the value of `--nic` for a NIC. It is the inverse of `nicOf` (../../commands/nic-flag.ts). */
export function nicText(nic: Nic): string {
  const kinds = { user: 'user', bridge: `bridge=${nic.bridge}`, network: `network=${nic.network}` }
  const keys = {
    model: [nic.model],
    mac: [nic.mac],
    vlan: [nic.vlan],
    trunks: [nic.trunks],
    address: [nic.address, nic.address6],
    gateway: [nic.gateway, nic.gateway6],
    dns: nic.nameServers ?? [],
    rate: [nic.rateMbit && `${nic.rateMbit}Mbit`],
  }
  const pairs = Object.entries(keys).flatMap(([key, values]) =>
    values.flatMap((value) => (value === undefined ? [] : `${key}=${value}`)),
  )
  return [kinds[nic.kind], ...pairs].join(',')
}

export const forwardsOf = (nics: readonly Nic[]): string[] => nics.flatMap(({ forwards = [] }) => forwards)

/**
 * Returns the values with which `vm set` replaces the NIC at `index` by `texts`. Forwarded ports stay while the VM has
 * a NIC of the kind `user`.
 */
export function withNicAt(nics: readonly Nic[], index: number, texts: readonly string[]): Values {
  const nic = nics.map(nicText).toSpliced(index, 1, ...texts)
  const hasUser = nic.some((text) => /^user(,|$)/.test(text))
  return { nic: nic.length === 0 ? 'none' : nic, forward: hasUser ? forwardsOf(nics) : [] }
}

/** Says what a change of one NIC does to the others, or returns an empty text. */
export function sideEffects(nics: readonly Nic[], removed = nics.length): string {
  const shiftsMacs = nics.slice(removed + 1).some(({ mac }) => mac === undefined)
  const movesPorts = forwardsOf(nics.filter(({ kind }) => kind === 'user').slice(1)).length > 0
  return [
    shiftsMacs && 'The cards after this one move up, and get the MAC addresses of their new places.',
    movesPorts &&
      'All forwarded ports move to the first card that is behind the host. godwit vm edit can avoid that.',
  ]
    .filter(Boolean)
    .join(' ')
}
