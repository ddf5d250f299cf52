/**
 * The checks of the scenarios with armed VMs. They are suspended for a VM from a `--force` until the hosts agree again.
 *
 *   one owner        no VM runs twice
 *   counting         no guest's count goes back, so no acknowledged write is lost
 *   armed in vain    a standby that has taken a VM over waits for no image
 *   armed again      after the faults each VM runs and is armed
 */
import { isArmed } from '../../../node/state/pair-status.ts'
import { isUnknownHost, silentIn } from '../../../node/state/recovery.ts'
import type { SiteVm } from '../../../node/state/site.ts'
import { specOf } from '../../../node/vm/spec/stored-spec.ts'
import { Guests } from '../../checkers/guests.ts'
import type { Cluster } from '../../cluster.ts'
import type { SimHost } from '../../host.ts'
import { type ScenarioResult, Violation } from '../../scenario.ts'
import { ask, type Desk, LOOK_MS, recordsOf, SITE } from './desk.ts'

/**
 * The interval at which the guests' counters are checked. It is shorter than the time between two increments of a
 * counter.
 */
const COUNT_MS = 50
/** A host may take this long to find that it has all images. */
const FETCH_MS_MAX = 1_000
/** The time for which a command with `--force` may still be in flight. */
const FORCE_MS = 5_000

/**
 * @param names The VMs that must exist in the end.
 * @param isCalm Whether all faults have ended. From then on, the run ends as soon as every VM runs and is armed.
 */
export function checks(desk: Desk, names: readonly string[], isCalm: () => boolean): ScenarioResult {
  const { cluster, forced, moment } = desk
  const { world } = cluster
  const guests = new Guests(cluster, (vm) => forced.has(vm))
  let fetching = new Map<string, number>()
  const look = (): void => {
    for (const [vm, atMs] of forced) {
      if (world.nowMs - atMs < FORCE_MS || !isAgreed(cluster, vm)) continue
      forced.delete(vm)
      guests.forget(vm)
    }
    fetching = checkStandbys(cluster, fetching)
    world.after(LOOK_MS, look)
    if (!isCalm()) return
    for (const host of cluster.hosts) host.start()
    for (const vm of recordsOf(cluster)) {
      // This start is not recorded in `forced`, which would excuse a second guest. Every host has reported its VMs, so
      // the start must not lead to a second guest.
      const params = { name: vm.name, force: needsOperator(cluster, vm) }
      if (params.force || vm.wanted === 'stopped') ask(desk, 'vm.start', params, () => {})
      if (specOf(vm).failover === 'manual')
        ask(desk, 'vm.protect', { name: vm.name, failover: 'automatic' }, () => {})
    }
    if (whyUnwell(desk, names, guests) === undefined) world.finish()
  }
  look()
  const counted = { atMs: 0, changes: 0 }
  return {
    check() {
      guests.check()
      if (world.changes === counted.changes && world.nowMs - counted.atMs < COUNT_MS) return
      Object.assign(counted, { atMs: world.nowMs, changes: world.changes })
      guests.count()
    },
    end() {
      if (cluster.hosts.some(({ pairing }) => pairing.promoted.size > 0)) moment('taken over')
      const why = whyUnwell(desk, names, guests)
      if (why !== undefined) throw new Violation('armed again', why)
    },
  }
}

/**
 * Checks that a host which has taken a VM over from its synchronous copy does not wait for images from another peer.
 * The final checks would miss such a wait, because the lost host returns later.
 * @param since The result of the last call.
 * @returns For each host and VM that waits for images, the time at which the wait began.
 */
function checkStandbys({ hosts, world }: Cluster, since: ReadonlyMap<string, number>): Map<string, number> {
  const waiting = new Map<string, number>()
  for (const { node, terms } of hosts)
    for (const { name, origin, vm } of node?.context.vms.grants() ?? []) {
      if (origin?.isCopy !== true || node?.context.vms.view(vm)?.state !== 'fetching') continue
      const what = `${terms.name} waits for images to start ${name} from its copy`
      const sinceMs = since.get(what) ?? world.nowMs
      if (world.nowMs - sinceMs >= FETCH_MS_MAX) throw new Violation('armed in vain', what)
      waiting.set(what, sinceMs)
    }
  return waiting
}

/**
 * Returns whether a VM needs `vm start --force`. That is so if its host was replaced, and waits only for hosts that may
 * have joined after the log was saved (docs/guides/quorum.md).
 */
function needsOperator({ hosts }: Cluster, { host, id }: SiteVm): boolean {
  const context = hosts.find(({ terms }) => terms.id === host)?.node?.context
  if (context?.unconfirmedGrants.whyUnconfirmed(id)?.endsWith('vm start --force') !== true) return false
  return silentIn(context.agreement.site.state).every((peer) => peer === host || isUnknownHost(peer))
}

function whyUnwell({ cluster, forced }: Desk, names: readonly string[], guests: Guests): string | undefined {
  const records = recordsOf(cluster)
  if (records.length < names.length) return 'a VM is missing'
  for (const { host, id, name } of records) {
    const { node, terms } = cluster.hosts.find((each) => each.terms.id === host) as SimHost
    const mark = node?.context.pairs.host.markOf(id)
    if (!guests.running().some((guest) => guest.vm === id && guest.host === terms.name))
      return `${name} does not run on ${terms.name}: ${node?.context.vms.view(id)?.why}`
    if (mark?.state !== 'armed') return `the copy of ${name} is ${mark?.state}: ${mark?.why}`
    if (forced.has(id) || !isAgreed(cluster, id)) return `the hosts do not agree about ${name}`
  }
  return undefined
}

/**
 * Returns whether the hosts agree about a VM. The site's peers must have the same generation of the log and the same epoch of
 * the VM. Only the recorded host may have a grant, and it must agree with the log on whether the VM's automatic
 * failover is armed.
 */
function isAgreed(cluster: Cluster, vm: string): boolean {
  const hosts = cluster.hostsOf(SITE)
  const generation = hosts[0]?.node?.context.agreement.site.generation
  const epochs = new Set(hosts.map(({ node }) => String(node?.context.agreement.site.state.vms[vm]?.epoch)))
  if (epochs.size > 1) return false
  return hosts.every(({ node, terms }) => {
    if (node === undefined || node.context.agreement.site.generation !== generation) return false
    const { agreement, pairs, vms } = node.context
    const record = agreement.site.state.vms[vm]
    if (record?.host !== terms.id) return vms.grantOf(vm) === undefined
    return isArmed(agreement.site.state, record) === (pairs.host.markOf(vm)?.state === 'armed')
  })
}
