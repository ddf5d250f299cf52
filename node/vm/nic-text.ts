/** Writes a NIC as the value of `--nic`. node/cli/commands/vms/nic-flag.ts parses that value. */
import type { VmSpec } from './spec/spec.ts'

export function nicText(nic: VmSpec['nics'][number]): string {
  const kinds = {
    user: 'user',
    lan: 'host=lan',
    bridge: `bridge=${nic.bridge}`,
    network: `network=${nic.network}`,
  }
  const keys = {
    mac: [nic.mac],
    model: [nic.model],
    vlan: [nic.vlan],
    trunks: [nic.trunks],
    address: [nic.address, nic.address6, nic.fixedAddress],
    gateway: [nic.gateway, nic.gateway6],
    dns: nic.nameServers ?? [],
    rate: [nic.rateMbit && `${nic.rateMbit}Mbit`],
    forward: nic.forwards ?? [],
  }
  const pairs = Object.entries(keys).flatMap(([key, values]) =>
    values.flatMap((value) => (value === undefined ? [] : `${key}=${value}`)),
  )
  return [kinds[nic.kind], ...pairs].join(',')
}
