/** `vm create`: the leader of the site's group checks the spec, places the VM on a host, and commits both to the log. */
import type { PeerId, VmId } from '../../../protocols/ids.ts'
import { newUlid } from '../../../protocols/ids.ts'
import { failed, ok } from '../../../protocols/outcome.ts'
import type { Abilities } from '../../../protocols/telemetry/messages.ts'
import type { Context } from '../context.ts'
import { placeVm } from './placement-quota.ts'
import { refusesVms } from '../../state/mesh.ts'
import { hostsForPlacement, requestOf } from '../../placement/hosts.ts'
import type { SiteImage, SiteState } from '../../state/site.ts'
import type { Host } from '../../placement/filters.ts'
import { withMachine } from '../../placement/new-machine.ts'
import { whyPortTaken } from '../../placement/taken-ports.ts'
import type { NewSpec } from '../../vm/spec.ts'
import { writeSpec } from '../../vm/stored-spec.ts'
import { isWithheld, userDataIn, withoutUserData } from '../../vm/withheld-user-data.ts'
import { refuse } from '../forwarding.ts'
import { latestLayout, learnAbilities } from './host-abilities.ts'
import { nameOfPeer } from '../lookup.ts'
import { committedAtLeader } from '../lost-answers.ts'
import type { CallOf } from '../../rpc/operations.ts'
import { BLANK } from '../../../storage/images/blank.ts'
import { withholds } from '../../reconcile/user-data-extraction.ts'

export function createVm(context: Context, call: CallOf<'vm.create'>): void {
  committedAtLeader(context, call, () => place(context, call))
}

function place(context: Context, { params, done }: CallOf<'vm.create'>): void {
  const disks = checkedDisks(context, params.spec)
  learnAbilities(context, (abilities) => {
    const reachable = reachableHosts(context, abilities)
    const spec = withMachine(params.spec, reachable, latestLayout(context))
    const hosts = params.start ? withFreePorts(context, reachable, { spec: writeSpec(spec) }) : reachable
    const { agreement, config, ports } = context
    const userData = withholds(agreement) ? userDataIn(spec) : undefined
    const text = writeSpec(userData === undefined ? spec : withoutUserData(spec))
    const sized = disks.map(({ image, bytes }) => ({ image, bytes }))
    const images = disks.map(({ image, dataBytes }) => ({ image, dataBytes }))
    const request = requestOf({ name: spec.name, spec: text, disks: sized })
    placeVm(context, request, hosts, { what: `vm ${spec.name}`, images }, (placed) => {
      if (!placed.ok)
        return done(failed({ code: 'NO_HOST', vm: spec.name, reasons: placed.reasons.slice(0, 64) }))
      const vm = `${config.identity.site}-${newUlid(ports.clock.wallMs(), ports.dice)}`
      const placement = { id: vm, name: spec.name, host: nameOfPeer(context, placed.host), epoch: '1.1' }
      if (params.dryRun) return done(ok(placement))
      const wanted = params.start ? 'running' : 'stopped'
      const propose = (): void =>
        agreement.proposeSite(
          { kind: 'vm-create', vm, name: spec.name, spec: text, disks: sized, host: placed.host, wanted },
          (outcome) => done(outcome.ok ? ok(placement) : outcome),
        )
      if (userData === undefined) return propose()
      context.rpc.call(placed.host, 'user-data.keep', { name: vm, userData }, (kept) =>
        kept.ok ? propose() : done(kept),
      )
    })
  })
}

/** The images of its disks. @throws GodwitError when this site cannot create a VM from the spec. */
function checkedDisks({ agreement }: Context, spec: NewSpec): SiteImage[] {
  const { images, vms } = agreement.site.state
  // The schema accepts it for later versions.
  if (spec.failover === 'automatic') refuse({ code: 'UNSUPPORTED', what: 'automatic failover' })
  if (isWithheld(spec)) {
    const next = '`--user-data FILE`; `godwit vm show NAME --user-data` prints that of a VM that still exists'
    refuse({
      code: 'USAGE',
      why: 'the spec is without its user data, which was kept with its VM alone',
      next,
    })
  }
  const disks = spec.disks.map(({ image }) => {
    if (image === undefined) return { image: BLANK.image, name: 'blank', bytes: BLANK.bytes, dataBytes: 0 }
    const found = images[image] ?? Object.values(images).find((each) => each.image === image)
    return found ?? refuse({ code: 'NOT_FOUND', what: 'image', name: image })
  })
  for (const [index, disk] of disks.entries()) {
    const sizeMiB = spec.disks[index]?.sizeMiB
    if (sizeMiB !== undefined && sizeMiB * 1024 ** 2 < disk.bytes) {
      refuse({ code: 'USAGE', why: `disk ${index}: ${sizeMiB} MiB is less than image ${disk.name} holds` })
    }
  }
  const isMissing = (wanted: string): boolean => !Object.values(vms).some(({ name }) => name === wanted)
  const dependency = spec.dependsOn.find(isMissing)
  if (dependency !== undefined) refuse({ code: 'NOT_FOUND', what: 'vm', name: dependency })
  return disks
}

/** Hosts of this site; those that this peer cannot reach are marked as unavailable. */
export const reachableHosts = (
  context: Context,
  learnt: ReadonlyMap<PeerId, Abilities | undefined> = new Map(),
  state: SiteState = context.agreement.site.state,
): Host[] =>
  hostsForPlacement(state).map((host) => {
    const why = unavailable(context, host.id)
    const abilities = context.observation.sample(host.id)?.sample.abilities ?? learnt.get(host.id)
    return { ...host, published: { abilities }, available: why === '', why }
  })

/** Marks the hosts on which another VM has a port that this one forwards: it would not start there. */
export const withFreePorts = (
  { agreement }: Pick<Context, 'agreement'>,
  hosts: readonly Host[],
  vm: { readonly id?: VmId; readonly spec: string },
): Host[] => {
  const all = Object.values(agreement.site.state.vms)
  return hosts.map((host) => {
    const why = host.available ? whyPortTaken(vm, host.id, all) : undefined
    return why === undefined ? host : { ...host, available: false, why }
  })
}

function unavailable(
  { agreement, config, unconfirmedGrants, observation, succession }: Context,
  host: PeerId,
): string {
  const refusal = refusesVms(agreement.mesh.state, host)
  if (host === config.identity.peer) {
    // It takes no grant yet, and its log may give way to one that lacks the VM.
    return unconfirmedGrants.whyCatchingUp() === undefined
      ? refusal
      : 'was replaced, and waits for the logs of its groups'
  }
  // This peer recovered the group from a backup. The other hosts follow it only if nobody leads the group that they know.
  if (!succession.isSettled(agreement.site.name)) return 'does not follow the recovered group yet'
  if (refusal !== '') return refusal
  const state = observation.peerState(host)
  return state === 'alive' || state === 'suspect' ? '' : `is ${state}`
}
