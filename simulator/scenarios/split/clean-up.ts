/** The end of the `split` scenario: operators clean up, as the manual tells them to. */
import { showPlans } from '../../../node/toolkit/jobs/plan-view.ts'
import { MESH_GROUP, siteGroupOf } from '../../../node/state/genesis.ts'
import type { SimHost } from '../../host.ts'
import { isAdmitted, recordsOf } from './checks.ts'
import { byHand } from './interventions.ts'
import type { Stage } from './stage.ts'

/** Running jobs are cancelled at this interval, for this long. After that the mesh must recover by itself. */
export const CANCELS = { everyMs: 1_500, forMs: 30_000 }
export const SETTLE_MS = 60_000
/** The operators assume that a group without a leader for this long has lost its majority. */
const LEADERLESS_MS = 15_000
const POLL_MS = 500
/** The operators run `vm show` for every VM this long before the scenario ends. */
const SHOWN_MS = 15_000

/** Starts every peer, cancels jobs that hang, and recovers groups that have lost their majority. */
export function cleanUp(stage: Stage): void {
  const { cluster } = stage
  const { world } = cluster
  world.after(CANCELS.forMs + SETTLE_MS - SHOWN_MS, () => showEach(stage))
  // The empty policy turns off automatic moves, so that none is in progress at the end, when every guest has to run.
  world.after(CANCELS.forMs, () => {
    for (const host of cluster.hosts)
      if (host.node?.context.agreement.site.role === 'leader')
        cluster.ask(host, 'policy.apply', { policy: {}, dryRun: false })
  })
  // No log can prove to a host that was restored from a backup (`peer replace`) that its VMs run nowhere else, so an
  // operator confirms that with `vm start --force`.
  world.after(CANCELS.forMs + LEADERLESS_MS, () => {
    for (const host of cluster.hosts)
      for (const { id, name } of Object.values(host.node?.context.agreement.site.state.vms ?? {})) {
        const why = host.node?.context.vms.view(id)?.why ?? ''
        if (!why.includes('vm start --force') || !nowhereElse(stage, host).includes(name)) continue
        cluster.ask(host, 'vm.start', { name: id, force: true })
      }
  })
  for (let at = 0; at < CANCELS.forMs; at += LEADERLESS_MS)
    world.after(at, () => recoverLeaderless(stage, world.nowMs + LEADERLESS_MS))
  for (const host of cluster.hosts) if (!host.running) host.start()
  for (let at = 0; at < CANCELS.forMs; at += CANCELS.everyMs)
    world.after(at, () => {
      for (const host of cluster.hosts)
        for (const { id, state } of host.node
          ? [...showPlans(host.node.context), ...host.node.context.jobs.list()]
          : [])
          if (state === 'running') cluster.ask(host, 'job.cancel', { name: id })
    })
}

/** Recovers each group that has no leader by `untilMs`, on the peer with the newest log. */
function recoverLeaderless(stage: Stage, untilMs: number): void {
  const { cluster } = stage
  const { world } = cluster
  const present = cluster.hosts.filter((host) => isAdmitted(cluster, host))
  const sites = [...new Set(present.map(({ terms }) => terms.site))]
  for (const site of ['', ...sites]) {
    const hosts = site === '' ? present : present.filter(({ terms }) => terms.site === site)
    const groupOf = ({ node }: SimHost): Group | undefined =>
      node?.context.agreement[site === '' ? 'mesh' : 'site']
    const isLed = (): boolean => hosts.some((host) => groupOf(host)?.role === 'leader')
    const poll = (): void => {
      if (isLed()) return
      if (world.nowMs < untilMs) return void world.after(POLL_MS, poll)
      const newest = hosts.toSorted(
        (a, b) => (groupOf(b)?.appliedIndex ?? 0) - (groupOf(a)?.appliedIndex ?? 0),
      )[0]
      const group = site === '' ? MESH_GROUP : siteGroupOf({ siteName: site })
      if (newest !== undefined) byHand(newest, (up) => newest.recover(group, up, nowhereElse(stage, newest)))
    }
    poll()
  }
}

/**
 * Returns the names of the host's VMs that run on no other host, as an operator would find by inspecting the hosts.
 * Also marks these VMs as forced by the operator.
 */
function nowhereElse({ cluster, acknowledged }: Stage, host: SimHost): string[] {
  const others = cluster.hosts.filter((each) => each !== host)
  const running = new Set(others.flatMap(({ hypervisor }) => hypervisor.runningGuests().map(({ vm }) => vm)))
  const vms = host.node?.context.vms
  const names = [...acknowledged.vms.values()].filter(
    ({ id }) => !running.has(id) && vms?.grantOf(id) !== undefined,
  )
  for (const { id } of names) acknowledged.forces(id)
  return names.map(({ name }) => name)
}

type Group = { readonly role: string; readonly appliedIndex: number }

/** Types `vm show` for every VM, at a peer of its site. */
function showEach({ cluster, dice, unshown }: Stage): void {
  const present = cluster.hosts.filter((host) => isAdmitted(cluster, host))
  for (const { id, site } of recordsOf(present).values()) {
    unshown.set(id, 'no answer')
    const at = dice.pick(present.filter(({ terms }) => terms.site === site))
    cluster.ask(at, 'vm.show', { name: id }, (outcome) => {
      if (outcome.ok) unshown.delete(id)
      else unshown.set(id, outcome.failure.code)
    })
  }
}
