/**
 * Builds the address claims that this host announces: for the NICs of the VMs that it has grants for, and of VMs that
 * have just left.
 */
import type { Claim } from '../../../../protocols/cards/messages.ts'
import type { HealthMark } from '../../../../protocols/health.ts'
import type { PeerId } from '../../../../protocols/ids.ts'
import type { Grant } from '../../../../storage/records.ts'
import type { Machine } from '../../../drivers/guests.ts'
import { macOf } from '../../../vm/mac.ts'
import { specOf } from '../../../vm/stored-spec.ts'
import type { Card } from './cards.ts'

type OwnVm = {
  readonly grant: Grant
  readonly machine: Machine | undefined
  readonly health: HealthMark | undefined
  /** The destination host, if the VM is moving. */
  readonly to: PeerId | undefined
}

/** Returns the NIC whose claim has won an address so far. */
type WinnerOf = (held: Pick<Claim, 'address' | 'network'>) => Card | undefined

/**
 * Returns the address claims of one VM. The NICs come from the running machine. Tags, services and rate limits come
 * from the newest spec.
 */
export function claimsOf(own: OwnVm, winnerOf: WinnerOf): Claim[] {
  const { grant, machine, to } = own
  const { addresses = [], epoch, name, vm } = grant
  const { nics, services = [], tags = [] } = specOf(grant)
  const running = machine !== undefined && machine.state !== 'paused' && machine.paused === undefined
  return (machine?.spec === undefined ? nics : specOf({ spec: machine.spec }).nics).flatMap((nic, index) => {
    const held = addresses.find((each) => each.name === nic.network)
    if (held === undefined) return []
    const { address, network, serial } = held
    const { rateMbit } = nics.find((each) => each.network === nic.network) ?? nic
    const mac = (nic.mac ?? macOf(vm, index)).toLowerCase()
    const healthy = running && isHealthy(own, winnerOf(held))
    return {
      network,
      address,
      serial,
      vm,
      epoch,
      name,
      mac,
      tags,
      services,
      running,
      healthy,
      ...(rateMbit !== undefined && { rateMbit }),
      ...(to !== undefined && { to }),
    }
  })
}

/**
 * Returns whether a guest is announced as healthy. After a move or a restart of the peer, it keeps its previous health
 * until its first check. A booting guest starts as unhealthy, because its previous announcement said that it was not
 * running.
 */
function isHealthy({ grant, health, machine }: OwnVm, before: Card | undefined): boolean {
  const isUnchecked = machine?.state === 'held' || (health?.state === 'starting' && health.why === '')
  if (isUnchecked) return before?.vm === grant.vm && before.healthy
  return health === undefined || health.state === 'healthy'
}

/**
 * Returns the claim that forwards packets to a VM's new host after its grant has ended here. Returns nothing unless the
 * VM has gone to another host.
 */
export function leftBehind(claim: Claim, self: PeerId, winnerOf: WinnerOf): Claim[] {
  const winner = winnerOf(claim)
  if (winner?.vm !== claim.vm) return []
  const to = claim.to ?? winner.host
  return to === self ? [] : [{ ...claim, running: false, healthy: false, to, hasLeft: true }]
}
