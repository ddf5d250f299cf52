/**
 * Publishes this peer's addresses, its signers and how it is metered in the mesh's state, and its host's capacity in
 * its site's state. Each is proposed again until the replicated value matches.
 */
import { isDeepStrictEqual } from 'node:util'
import type { Transport } from '../../../protocols/transport.ts'
import type { Agreement } from '../agreement/agreement.ts'
import type { Drivers } from '../../drivers/drivers.ts'
import type { MeshTime } from '../../base/clock-difference.ts'
import type { NodeConfig } from '../../base/config/node-config.ts'
import { PROBING } from '../../drivers/guests.ts'
import type { BudgetReport } from '../../state/budgets.ts'
import { isWitness } from '../../state/site.ts'

/** The most addresses that a peer's record can hold. */
export const ADDRESSES_MAX = 16

export function publishPeer(
  agreement: Agreement,
  transport: Pick<Transport, 'addresses' | 'self'>,
  own: {
    readonly metered: boolean
    readonly budget: BudgetReport | undefined
    readonly signers?: NodeConfig['signers']
  },
  time: () => MeshTime,
): void {
  const record = agreement.mesh.state.peers[transport.self]
  if (record === undefined) return
  const current = transport.addresses().slice(0, ADDRESSES_MAX)
  const addresses = current.length === 0 ? record.addresses : current
  const { metered } = own
  const budget = metered ? own.budget : undefined
  const signers = own.signers?.length ? [...own.signers] : undefined
  if (
    isDeepStrictEqual(
      [record.addresses, record.metered === true, record.budget, record.signers],
      [addresses, metered, budget, signers],
    )
  )
    return
  agreement.proposeMesh(
    {
      kind: 'peer-update',
      peer: transport.self,
      addresses,
      ...(metered && { metered }),
      ...(budget && { budget }),
      ...(signers && { signers }),
      ...(record.signers && { nowMs: time().nowMs }),
    },
    () => {},
  )
}

export function publishCapacity(
  agreement: Agreement,
  config: NodeConfig,
  { disks, guests }: Pick<Drivers, 'disks' | 'guests'>,
): void {
  const { accelerator } = guests
  const poolBytes = (disks.pools?.() ?? []).reduce((sum, { capacityBytes }) => sum + capacityBytes, 0)
  const { capacity, devices = {}, identity, labels } = config
  const record = agreement.site.state.hosts[identity.peer]
  // While the hypervisor is being probed, the recorded accelerator is kept. The probe usually finds the same one, so
  // this saves a log entry.
  const probed = accelerator === PROBING ? (record?.driver ?? accelerator) : accelerator
  const driver = isWitness(capacity) ? 'none' : probed
  const named = Object.keys(devices).length > 0 && { devices: { ...devices } }
  const host = {
    id: identity.peer,
    name: identity.peerName,
    ...capacity,
    diskBytes: capacity.diskBytes + (isWitness(capacity) ? 0 : poolBytes),
    driver,
    labels: { ...labels },
    ...named,
  }
  const configured = agreement.site.state.configuredLabels?.[identity.peer] ?? record?.labels
  if (!isDeepStrictEqual({ ...record, labels: configured }, host))
    agreement.proposeSite({ kind: 'host-commit', ...host }, () => {})
}
