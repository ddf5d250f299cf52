/**
 * Builds the claims with which this host announces the addresses of NICs: for the VMs that it is entitled to run, and
 * for VMs that have just left.
 */
import type { Claim } from '../../../../protocols/cards/messages.ts'
import type { HealthMark } from '../../../../protocols/health.ts'
import type { PeerId } from '../../../../protocols/ids.ts'
import type { Grant } from '../../../../storage/records.ts'
import type { Machine } from '../../../drivers/guests.ts'
import { macOf } from '../../../vm/mac.ts'
import { specOf } from '../../../vm/spec/stored-spec.ts'
import type { Card } from './cards.ts'

type OwnVm = {
  readonly grant: Grant
  readonly machine: Machine | undefined
  readonly health: HealthMark | undefined
  /** The destination host, if the VM is moving. */
  readonly to: PeerId | undefined
}

/** Returns the NIC that has won an IP address so far, among all NICs for which hosts have announced that address. */
type WinnerOf = (held: Pick<Claim, 'address' | 'network'>) => Card | undefined

/**
 * Returns the claims with which this host announces the addresses of one VM's NICs. The NICs come from the running
 * machine. Tags, services and rate limits come from the newest spec.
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
  // The services of a Compose file expect a name to resolve whatever its health is.
  if (specOf(grant).stack !== undefined) return true
  const isUnchecked = machine?.state === 'held' || (health?.state === 'starting' && health.why === '')
  if (isUnchecked) return before?.vm === grant.vm && before.healthy
  return health === undefined || health.state === 'healthy'
}

/**
 * Returns the announcement of a NIC's address (a claim) that forwards packets to a VM's new host after this host's
 * right to run the VM has ended. Returns nothing unless the VM has gone to another host.
 */
export function leftBehind(claim: Claim, self: PeerId, winnerOf: WinnerOf): Claim[] {
  const winner = winnerOf(claim)
  if (winner?.vm !== claim.vm) return []
  const to = claim.to ?? winner.host
  return to === self ? [] : [{ ...claim, running: false, healthy: false, to, hasLeft: true }]
}
