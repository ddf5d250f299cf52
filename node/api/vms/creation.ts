/** `vm create`: the leader of the site's group checks the spec, places the VM on a host, and commits both to the log. */
import { newUlid } from '../../../protocols/ids.ts'
import { failed, ok } from '../../../protocols/outcome.ts'
import type { Context, Handlers } from '../context.ts'
import { placeVm } from './placement-quota.ts'
import { requestOf } from '../../placement/hosts.ts'
import type { SiteImage } from '../../state/site.ts'
import { withMachine } from '../../placement/new-machine.ts'
import type { NewSpec } from '../../vm/spec.ts'
import { writeSpec } from '../../vm/stored-spec.ts'
import { isWithheld, userDataIn, withoutUserData } from '../../vm/withheld-user-data.ts'
import { refuse } from '../forwarding.ts'
import { latestLayout, learnAbilities } from './host-abilities.ts'
import { reachableHosts, withFreePorts } from './reachable-hosts.ts'
import { nameOfPeer } from '../lookup.ts'
import { committedAtLeader } from '../lost-answers.ts'
import type { CallOf } from '../../rpc/operations.ts'
import { BLANK } from '../../../storage/images/blank.ts'
import { withholds } from '../../reconcile/user-data-extraction.ts'

export const VM_CREATION = {
  'vm.create': (context, call) => committedAtLeader(context, call, () => place(context, call)),
} satisfies Handlers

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
