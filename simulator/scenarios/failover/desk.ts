/** The site of the scenarios with armed VMs, and what its operator does. */
import { type Method, OPERATIONS } from '../../../node/rpc/operations.ts'
import { siteGroupOf } from '../../../node/state/genesis.ts'
import type { SiteVm } from '../../../node/state/site.ts'
import type { Cluster } from '../../cluster.ts'
import { BASE_IMAGE } from '../../guest.ts'
import type { SimHost } from '../../host.ts'
import { specNamed } from '../../operators.ts'
import type { Random } from '../../random.ts'
import { byHand } from '../split/interventions.ts'

export const SITE = 'harbour'
/** The VMs by name, each with the VMs on which it depends. */
export const VMS: Readonly<Record<string, readonly string[]>> = { db: [], web: ['db'] }
export const LOOK_MS = 500

export type Desk = {
  readonly cluster: Cluster
  /** The hosts that run VMs, which excludes a witness. */
  readonly hosts: readonly SimHost[]
  readonly dice: Random
  readonly moment: (name: string) => void
  /** The time at which an operator last forced each VM to run on its host or its standby, by the VM's id. */
  readonly forced: Map<string, number>
}

export const recordsOf = ({ hosts }: Cluster): SiteVm[] =>
  Object.values(hosts[0]?.node?.context.agreement.site.state.vms ?? {})

/** Creates the VMs one after the other, and retries each until it exists. */
export function create(desk: Desk, [name, ...rest]: readonly string[]): void {
  if (name === undefined) return
  const { cluster, dice, hosts } = desk
  if (recordsOf(cluster).some((vm) => vm.name === name)) return create(desk, rest)
  // Each VM's disk has a different size. Otherwise its standby copy would be made from an image that is never
  // discarded, because the image has a name or the other VM uses it.
  const disks = [{ image: BASE_IMAGE.name, sizeMiB: 1 + rest.length }]
  const spec = {
    ...specNamed(name),
    disks,
    dependsOn: VMS[name],
    failover: 'automatic',
    protect: { rpo: '0' },
  }
  ask(desk, 'vm.create', { spec, host: dice.pick(hosts).terms.name }, () => {})
  cluster.world.after(LOOK_MS, () => create(desk, [name, ...rest]))
}

export const recover = (host: SimHost): void =>
  byHand(host, (up) => host.recover(siteGroupOf({ siteName: SITE }), up))

export function force({ cluster, dice, forced, hosts, moment }: Desk, vm: string): void {
  const { node, peer } = dice.pick(hosts)
  if (node === undefined) return
  const { copies, host, standby } = node.context.pairs
  peer?.life.run(() => {
    if (!host.isWaiting(vm) && copies.of(vm) === undefined) return
    forced.set(vm, cluster.world.nowMs)
    moment('forced')
    if (host.isWaiting(vm)) host.force(vm, () => {})
    else standby.takeByForce(vm, () => {})
  })
}

/** Calls an operation at a random peer, if that peer is running. Calls `then` only after a success. */
export function ask<T>(
  { cluster, dice }: Desk,
  method: Method,
  params: object,
  then: (answer: T) => void,
): void {
  const host = dice.pick(cluster.hosts)
  const filled = OPERATIONS[method].params.parse(params) as object
  host.peer?.life.run(() =>
    cluster.ask<T>(host, method, filled, (outcome) => outcome.ok && then(outcome.value)),
  )
}
