/** Checks the invariants of the `split` scenario, after every event and at the end. */
import type { Cluster } from '../../cluster.ts'
import type { Recorded } from '../../checkers/acknowledged.ts'
import { Apart } from '../../checkers/apart.ts'
import { Guests } from '../../checkers/guests.ts'
import type { SimHost } from '../../host.ts'
import { Violation } from '../../scenario.ts'
import { grantsOf } from './interventions.ts'
import type { Stage } from './stage.ts'

/** The interval between two checks that the VMs of a site have different names. */
const NAMES_MS = 1_000

export function checks(stage: Stage): { check(): void; end(): void; counts(): Record<string, number> } {
  const { cluster, acknowledged, moment } = stage
  const forced = new Set<string>()
  const isForced = (vm: string): boolean => {
    if (forced.has(vm) || acknowledged.isForced(vm)) return true
    if (!isUnsafe(cluster, vm)) return false
    forced.add(vm)
    moment('forced')
    return true
  }
  const guests = new Guests(cluster, isForced, (vm) => acknowledged.isDeleted(vm))
  const apart = new Apart()
  const ran = new Set<string>()
  let nextMs = 0
  const held = { vms: 0 }
  return {
    check() {
      guests.check()
      for (const host of cluster.hosts) apart.check(host)
      if (cluster.world.nowMs < nextMs) return
      nextMs = cluster.world.nowMs + NAMES_MS
      for (const { vm } of guests.running()) ran.add(vm)
      for (const vm of acknowledged.vms.keys()) isForced(vm)
      for (const host of cluster.hosts) checkNames(host)
    },
    end() {
      const present = cluster.hosts.filter((host) => isAdmitted(cluster, host))
      if (present.length < cluster.hosts.length) moment('removed')
      if (apart.members > 1) moment('VMs kept apart')
      for (const { node } of present)
        for (const { kind, steps } of Object.values(node?.context.agreement.site.state.plans ?? {}))
          if (kind === 'rebalance' && steps.some(({ state }) => state === 'done')) moment('rebalanced')
      // The VMs of a removed peer stay on it. A group that was recovered meanwhile learns of them when the peer joins again.
      for (const host of cluster.hosts)
        if (!present.includes(host)) for (const vm of grantsOf(host)) acknowledged.loses(vm)
      // After a log's recovery, a moved VM may be lost if its old disks remain at the source but no host has a grant.
      // The destination became the VM's owner in a log that the recovery replaced, and stopped before it had the grant.
      // The source keeps the disks.
      const granted = new Set(present.flatMap((host) => [...grantsOf(host)]))
      for (const { node, disks } of present)
        if ((node?.context.agreement.site.generation ?? 0) > 0)
          for (const vm of [...disks.keptCopies().map((copy) => copy.vm), ...acknowledged.deletedCopies])
            if (!granted.has(vm)) acknowledged.loses(vm)
      checkGenerations(present)
      const records = recordsOf(present)
      const groups = present.flatMap(({ node }) =>
        node ? [node.context.agreement.mesh, node.context.agreement.site] : [],
      )
      acknowledged.check(records, { ran, isLossy: groups.some(({ generation }) => generation > 0) })
      checkReachable(guests, present, records, stage.unshown)
      held.vms = checkRunning(guests, cluster, present, records, isForced)
    },
    counts: () => ({ vms: acknowledged.vms.size, ran: ran.size, held: held.vms }),
  }
}

/**
 * Returns whether some log marks the VM as unsafe, which means that an operator overrode the rules to decide where it
 * runs.
 */
const isUnsafe = ({ hosts }: Cluster, vm: string): boolean =>
  hosts.some(({ node }) => {
    if (node === undefined) return false
    const { mesh, site } = node.context.agreement
    return site.state.vms[vm]?.ended?.unsafe === true || mesh.state.homes[vm]?.unsafe === true
  })

function checkNames({ node, terms }: SimHost): void {
  const found = new Map<string, string>()
  for (const { id, name } of Object.values(node?.context.agreement.site.state.vms ?? {})) {
    const other = found.get(name)
    if (other !== undefined)
      throw new Violation('one name', `${name} is ${other} and ${id}, as ${terms.name} has it`)
    found.set(name, id)
  }
}

/**
 * Returns whether the host is in the mesh according to the logs of most hosts. One log is not enough: a removed peer
 * that was restored or recovered may lead a mesh of its own, which no other peer hears.
 */
export function isAdmitted({ hosts }: Cluster, { terms }: SimHost): boolean {
  const logs = hosts.flatMap(({ node }) => node?.context.agreement.mesh ?? [])
  return logs.filter(({ state }) => state.peers[terms.id] !== undefined).length * 2 > logs.length
}

function checkGenerations(present: readonly SimHost[]): void {
  for (const { node, terms } of present) {
    if (node?.ready() !== true) throw new Violation('one mesh', `${terms.name} is not ready`)
    const others = present.filter((host) => host.terms.site === terms.site)
    const { mesh, site } = node.context.agreement
    if (present.some((host) => host.node?.context.agreement.mesh.generation !== mesh.generation))
      throw new Violation(
        'one generation',
        `${terms.name} is in ${mesh.generation} of the mesh's group, others are not`,
      )
    if (others.some((host) => host.node?.context.agreement.site.generation !== site.generation))
      throw new Violation(
        'one generation',
        `${terms.name} is in ${site.generation} of ${site.name}, others are not`,
      )
  }
}

/** Returns the VMs in the logs of all sites. If a VM is in two logs, the record of the site that got the VM later wins. */
export function recordsOf(present: readonly SimHost[]): Map<string, Recorded> {
  const found = new Map<string, Recorded & { readonly home: number }>()
  for (const { node, terms } of present) {
    for (const { id, name, host, wanted, epoch } of Object.values(
      node?.context.agreement.site.state.vms ?? {},
    )) {
      if ((found.get(id)?.home ?? -1) >= epoch[1]) continue
      found.set(id, { id, name, site: terms.site, host, wanted, home: epoch[1] })
    }
  }
  return found
}

/** Checks that every VM that runs on a peer of the mesh is in its site's log, and that `vm show` finds it. */
function checkReachable(
  guests: Guests,
  present: readonly SimHost[],
  records: ReadonlyMap<string, Recorded>,
  unshown: ReadonlyMap<string, string>,
): void {
  for (const [vm, why] of unshown)
    if (records.has(vm)) throw new Violation('reachable', `vm show ${vm}: ${why}`)
  for (const { vm, host } of guests.running()) {
    const there = present.find(({ terms }) => terms.name === host)
    if (there === undefined) continue
    const record = records.get(vm)
    if (record === undefined) throw new Violation('reachable', `${vm} runs on ${host}, and no site knows it`)
  }
}

/** Checks that every VM runs where its record says, or waits for an operator. Returns the number of VMs that wait. */
function checkRunning(
  guests: Guests,
  { hosts }: Cluster,
  present: readonly SimHost[],
  records: ReadonlyMap<string, Recorded>,
  isForced: (vm: string) => boolean,
): number {
  const runs = new Map(guests.running().map(({ vm, host }) => [vm, host]))
  let held = 0
  for (const { id, name, host, wanted } of records.values()) {
    const there = present.find(({ terms }) => terms.id === host)
    if (there === undefined || isForced(id)) continue
    const where = runs.get(id)
    if (wanted === 'stopped' && where !== undefined)
      throw new Violation('wanted stopped', `${name} runs on ${where}`)
    if (wanted === 'stopped' || where === there.terms.name) continue
    // A VM may stay off if no log shows whether a destination took it. It then waits for an operator.
    const vms = there.node?.context.vms
    const isHeld =
      hosts.some(({ node }) => node?.context.vms.promiseOf(id)?.m !== undefined) ||
      vms?.grantOf(id) === undefined
    if (!isHeld)
      throw new Violation(
        'wanted runs',
        `${name} is placed on ${there.terms.name} and ${where === undefined ? 'does not run' : `runs on ${where}`}: ${vms?.view(id)?.why ?? ''}`,
      )
    held++
  }
  return held
}
