/**
 * Handles `vm undelete` and `volume undelete`. Both run on the host that keeps the data, because that host may give the
 * data up at any time. Nothing is copied: a VM finds its disks where they were, and a volume its image.
 */
import { compareHomes } from '../../../protocols/epoch.ts'
import type { PeerId } from '../../../protocols/ids.ts'
import { refuse, refuseIf } from '../../../protocols/outcome.ts'
import { poll, type Routine } from '../../base/routine.ts'
import { undeleted } from '../../state/deletions.ts'
import { homeOf, isRemoved } from '../../state/mesh.ts'
import { nameTaken } from '../../state/site-commands/checks.ts'
import type { DeletedVm } from '../../state/site.ts'
import { passTo, withParams } from '../../toolkit/forwarding.ts'
import { changeSite } from '../../toolkit/logs.ts'
import { fullNameOf, homeNameOf, hostAsleep, nameOfPeer } from '../../toolkit/lookup.ts'
import { resolveMachine } from '../../toolkit/resolver.ts'
import { whyNoAddresses, withAddresses } from '../networks/addresses.ts'
import { atSiteOf, CHANGE_MS, findDeleted, type Order, viewOf } from './list.ts'
import type { Context, Handlers } from './context.ts'

/** The wait for the host's own grant, so that the operator's next command finds the VM there. */
const GRANT_MS = 5_000

export const UNDELETE = {
  *'vm.undelete'(context, call) {
    const { agreement, ports, vms } = context
    yield* atSiteOf(context, call, 'vm')
    const { dryRun, name: typed } = call.params
    const deleted = findDeleted(
      context,
      { kind: 'vm', all: agreement.site.state.deletedVms, typed },
      'newest',
    )
    const { id, name } = deleted
    yield* atKeeper(context, call, id, deleted.host)
    if (nameTaken(agreement.site.state, id, name) !== undefined) {
      const next = `godwit vm rename ${context.config.identity.siteName}/${name} NAME, and then the same command`
      refuse({ code: 'NAME_TAKEN', what: 'vm', name, next })
    }
    yield* checkMachine(context, deleted)
    const { devices, volumes } = undeleted(agreement.site.state, deleted)
    if (!(yield* context.deletedData.whileKept(deleted, commit(context, deleted, dryRun))))
      refuseGivenUp(name)
    if (!dryRun) {
      ports.events.record('vm-undeleted', { vm: id, name })
      yield* poll(GRANT_MS, () => vms.grantOf(id))
    }
    const held = agreement.site.state.vms[id]?.addresses
    const addresses = (deleted.addresses ?? [])
      .filter((old) =>
        held?.some(({ address, name: network }) => network === old.name && address !== old.address),
      )
      .map(({ address }) => address)
    return { ...viewOf(context, deleted), without: { addresses, devices, volumes } }
  },

  *'volume.undelete'(context, call) {
    yield* atSiteOf(context, call, 'volume')
    const { dryRun, name: typed } = call.params
    const all = context.agreement.site.state.deletedVolumes
    const deleted = findDeleted(context, { kind: 'volume', all, typed }, 'newest')
    const { id, volume } = deleted
    if (volume.host !== undefined) yield* atKeeper(context, call, id, volume.host)
    const command = { kind: 'volume-undelete', id } as const
    if (!(yield* context.deletedData.whileKept(deleted, changeSite(context, command, dryRun))))
      refuseGivenUp(volume.name)
    if (!dryRun) context.ports.events.record('volume-undeleted', { volume: volume.name })
    return viewOf(context, deleted)
  },
} satisfies Handlers

/** Forwards the request to the host that keeps the data, where alone the handler continues. */
function* atKeeper(context: Context, call: Order, id: string, host: PeerId): Routine {
  if (host === context.config.identity.peer) return
  if (isRemoved(context.agreement.mesh.state, host)) {
    const state = `deleted, and its data was on ${nameOfPeer(context, host)}, which was removed`
    refuse({ code: 'ILLEGAL_STATE', vm: call.params.name, state, wanted: 'undeleted' })
  }
  if (context.observation.liveness.isAsleep(host)) refuse(hostAsleep(context, host, call.params.name))
  yield* passTo(context, host, withParams(call, { name: id }), CHANGE_MS)
}

const refuseGivenUp = (vm: string): never =>
  refuse({
    code: 'ILLEGAL_STATE',
    vm,
    state: 'given up by its host, or in use by another command',
    wanted: 'undeleted',
  })

/** Refuses a VM whose machine has come back in another way, for example from a backup, and runs or may run. */
function* checkMachine(context: Context, { epoch, id, name }: DeletedVm): Routine {
  const { silent, unheard, vms } = yield* resolveMachine(context, id, [])
  const twin = vms.find((each) => each.isActive && each.id !== id)
  if (twin !== undefined) refuse({ code: 'TWIN_RUNS', vm: name, twin: fullNameOf(twin) })
  if (compareHomes(homeOf(context.agreement.mesh.state, id).epoch, epoch) > 0) {
    const state = `recovered at site ${homeNameOf(context, id)}`
    refuse({ code: 'ILLEGAL_STATE', vm: name, state, wanted: 'undeleted' })
  }
  if (silent.length + unheard.length > 0) {
    const next = 'the same command when they answer, because a copy of the VM may run there'
    refuse({ code: 'VM_UNKNOWN', vm: name, sites: [...silent, ...unheard], next })
  }
}

function* commit(
  context: Context,
  { addresses: former, epoch, host, id, name, spec }: DeletedVm,
  dryRun: boolean,
): Routine {
  const vm = { id, name, spec, former }
  const command = { kind: 'vm-undelete', vm: id, epoch, host } as const
  // The rehearsal comes first, so that a refusal takes no address and changes nothing in the mesh's log.
  yield* changeSite(context, command, true)
  if (dryRun) return refuseIf(whyNoAddresses(context, vm))
  yield* context.moves.siteTies.join(
    vm,
    withAddresses(context, vm, (addresses) =>
      changeSite(context, { ...command, ...(addresses && { addresses }) }, false),
    ),
  )
}
