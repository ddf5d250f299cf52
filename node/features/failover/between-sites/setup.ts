/** Connects both halves of a failover between sites with the rest of the peer. */
import { atHost, because, type Reason } from '../../../../protocols/causes.ts'
import type { PeerId, VmId } from '../../../../protocols/ids.ts'
import { SITE_LEASE_MS } from '../../../../protocols/limits.ts'
import { ok } from '../../../../protocols/outcome.ts'
import type { SiteLease } from '../../../../protocols/site-leases.ts'
import { type Grant, replacedIn } from '../../../../storage/records.ts'
import { reasonOf } from '../../../base/reasons.ts'
import { attempt, type Routine } from '../../../base/routine.ts'
import type { Agreement } from '../../../cluster/agreement/agreement.ts'
import type { Links } from '../../../drivers/pairing.ts'
import type { Observation } from '../../../observation/observation.ts'
import type { Ports } from '../../../ports.ts'
import type { Vms } from '../../../reconcile/vms.ts'
import type { Rpc } from '../../../rpc/rpc.ts'
import type { MeshCommand } from '../../../state/mesh-machine.ts'
import { fullName } from '../../../state/peer-names.ts'
import { ask } from '../../../toolkit/ask.ts'
import { catchUp, proposeMesh, proposeSite } from '../../../toolkit/logs.ts'
import type { Points } from '../../points/host/points.ts'
import { Holder } from './holder.ts'
import { SiteHost } from './host.ts'
import type { SiteHostPorts } from './ports.ts'

export type Dependencies = {
  readonly self: PeerId
  readonly site: string
  readonly agreement: Agreement
  readonly rpc: Rpc
  readonly vms: Vms
  readonly points: Points
  observation(): Pick<Observation, 'liveness' | 'sample'>
  isBlocked(): boolean
  /** Returns whether a move needs exclusive control of the guest. */
  isHandedOver(vm: VmId): boolean
  changed(): void
}

/** The timeout for the holder's check that it could start a VM. It asks the hosts of its site, and opens secrets. */
const OPEN_MS = 20_000

const NO_FENCE = because('needs-restart', 'it was started without `isolation: vm`; restart or move it')

/** @param links The driver's links, as this kind of lease sees them (../leases/shared-fence.ts). */
export function siteHostOf(ports: Ports, deps: Dependencies, links: Links): SiteHost {
  const { agreement, points, rpc, vms } = deps
  const { mesh } = agreement
  const nameOf = (peer: PeerId): string => fullName(mesh.state, peer) ?? peer.slice(-8)
  return new SiteHost({
    ...sharedPorts(ports, deps),
    events: ports.events,
    site: agreement.site,
    proposeSite: (command) => proposeSite(deps, command),
    links,
    isReady: () => vms.isStarted && !deps.isBlocked(),
    isFenced: (vm) => ports.drivers.pairing.links.of(vm)?.isFenced === true,
    grants: () => vms.grants(),
    grantOf: (vm) => vms.grantOf(vm),
    hasGuest: (vm) => vms.machineOf(vm) !== undefined,
    lacksDisks: (vm) => vms.lacksDisks(vm),
    replicasOf: (grant) => points.sender.replicasOf(grant),
    conditionsOf: (grant) => conditionsOf(ports, deps, links, grant),
    open: (vm, terms) => open(deps, vm, terms, nameOf(terms.holder ?? '')),
    askRenewal: (holder, leases, done) =>
      rpc.call(
        holder,
        'lease.renew',
        { of: leases.map(({ epoch, n, vm }) => [vm, epoch, n]) },
        (told) =>
          done(
            told.ok
              ? ok({ confirmed: leases.flatMap(({ vm }) => (told.value.includes(vm) ? [] : vm)) })
              : told,
          ),
        { timeoutMs: SITE_LEASE_MS },
      ),
    waiverOf:
      (vm, holds) =>
      ({ epoch, lessor, n }, done) =>
        rpc.call(lessor, 'lease.waive', { vm, epoch, n, holds }, done),
    nameOf,
    changed: () => deps.changed(),
  })
}

function conditionsOf(
  ports: Ports,
  deps: Dependencies,
  links: Links,
  grant: Grant,
): ReturnType<SiteHostPorts['conditionsOf']> {
  const { agreement, points, site, vms } = deps
  const { mesh } = agreement
  const { vm } = grant
  return {
    mesh: mesh.state,
    site,
    configuration: mesh.status().configuration,
    isLost: (peer) => ['lost', 'asleep'].includes(deps.observation().liveness.stateOf(peer)),
    isMoving:
      (agreement.site.state.vms[vm]?.move ?? vms.promisedTo(vm)) !== undefined ||
      deps.isHandedOver(vm) ||
      vms.isHeld(vm),
    whyNoFence: ports.drivers.of(vm).pairing ? links.of(vm)?.whyUnable : NO_FENCE,
    knowsFailover: (holder) => points.settingsSender.knowsFailover(grant, holder),
  }
}

export function holderOf(ports: Ports, deps: Dependencies): Holder {
  const { points, vms } = deps
  return new Holder({
    ...sharedPorts(ports, deps),
    store: ports.store,
    incarnation: replacedIn(ports.store)?.incarnation ?? 0,
    // The holder waits until no grant is being written, because such a grant may belong to a takeover.
    isReady: () => vms.isSettled && !deps.isBlocked(),
    ownEpochs: (vm) =>
      [vms.grantOf(vm), vms.promiseOf(vm), vms.machineOf(vm)].flatMap((each) => (each ? [each.epoch] : [])),
    hasReplicas: (vm) => points.holdings.of(vm).some(({ role }) => role === 'replica'),
  })
}

const sharedPorts = ({ clock }: Ports, deps: Dependencies) => ({
  self: deps.self,
  clock,
  mesh: deps.agreement.mesh,
  *proposeMesh(command: MeshCommand): Routine {
    yield* proposeMesh(deps, command)
    // A peer that hears no leader follows the log by long polls. The read makes it leave a source that is cut off.
    if (deps.agreement.mesh.heardLeader() === '') yield* catchUp(deps, 'mesh')
  },
})

function* open(deps: Dependencies, vm: VmId, terms: SiteLease, name: string): Routine<Reason | undefined> {
  const { epoch, holder = '', n } = terms
  const told = yield* attempt(ask(deps, holder, 'lease.open', { vm, epoch, n }, { timeoutMs: OPEN_MS }))
  if (!told.ok) {
    const isSilent = told.failure.code === 'PEER_UNREACHABLE' || told.failure.code === 'TIMEOUT'
    return isSilent ? atHost(name, because('temporary', 'does not answer')) : reasonOf(told.failure)
  }
  const { cause = { code: 'other' }, why } = told.value
  return why === undefined ? undefined : because({ ...cause, host: name }, why)
}
