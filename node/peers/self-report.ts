/**
 * Publishes this peer's addresses in the mesh's state, and its host's capacity in its site's. Each is proposed again until the
 * replicated value matches.
 */
import { isDeepStrictEqual } from 'node:util'
import type { Transport } from '../../protocols/transport.ts'
import type { Agreement } from '../agreement/agreement.ts'
import type { NodeConfig } from '../config/node-config.ts'
import { type Guests, PROBING } from '../drivers/guests.ts'

/** The bound of the record. */
const ADDRESSES_MAX = 16

type Ports = {
  readonly transport: Pick<Transport, 'addresses'>
  readonly drivers: { readonly guests: Pick<Guests, 'accelerator'> }
}

export class SelfReport {
  readonly #config: NodeConfig
  readonly #agreement: Agreement
  readonly #ports: Ports

  constructor(config: NodeConfig, agreement: Agreement, ports: Ports) {
    this.#config = config
    this.#agreement = agreement
    this.#ports = ports
  }

  /** Called every few seconds. */
  update(): void {
    this.#publishAddresses()
    this.#publishCapacity()
  }

  #publishAddresses(): void {
    const { peer } = this.#config.identity
    const record = this.#agreement.mesh.state.peers[peer]
    const addresses = this.#ports.transport.addresses().slice(0, ADDRESSES_MAX)
    if (record === undefined || addresses.length === 0) return
    if (isDeepStrictEqual(record.addresses, addresses)) return
    this.#agreement.proposeMesh({ kind: 'peer-update', peer, addresses }, () => {})
  }

  #publishCapacity(): void {
    const { capacity, identity, labels } = this.#config
    const record = this.#agreement.site.state.hosts[identity.peer]
    const { accelerator } = this.#ports.drivers.guests
    const host = {
      id: identity.peer,
      name: identity.peerName,
      ...capacity,
      // The probe of the hypervisor mostly ends with the accelerator of the last start, so its start is no reason for an entry.
      driver: accelerator === PROBING ? (record?.driver ?? accelerator) : accelerator,
      labels: { ...labels },
    }
    if (isDeepStrictEqual(record, host)) return
    this.#agreement.proposeSite({ kind: 'host-commit', ...host }, () => {})
  }
}
