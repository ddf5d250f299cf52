/**
 * Checks whether this host could start a VM of another host: as the destination of a move, as its standby, or after the
 * loss of that host.
 *
 * The answer comes from `Drivers.checkStart`, which every real start asks too. A forecast adds what a start learns only
 * by trying, such as a port that is taken or a feature that the CPU lacks.
 */
import type { VmId } from '../../../protocols/ids.ts'
import type { Words } from '../../../protocols/wording/phrases.ts'
import { attempt, type Routine, waitFor } from '../../base/routine.ts'
import type { HostFacts } from '../../observation/history/host-facts.ts'
import { whyNoCpu } from './host/cpu-model-checks.ts'
import { logsOf } from '../../placement/hosts.ts'
import { whyUnableHere } from '../../placement/needs.ts'
import { whyNoStart } from '../../placement/start-needs.ts'
import { forwardsOf, takes } from '../../vm/forwards.ts'
import type { VmSpec } from '../../vm/spec/spec.ts'
import { specOf } from '../../vm/spec/stored-spec.ts'
import { CANNOT_WRITE, LACKS_FOLDER } from '../../vm/disks-folder.ts'
import type { Context } from './context.ts'
import { because, type Reason } from '../../../protocols/causes.ts'
import { reasonBesideVm, refusalOf } from '../../base/reasons.ts'

type Candidate = { readonly id: VmId; readonly spec: string }

/**
 * @param isListening Whether the VM's own guest already listens on its ports on this host. It frees them before the
 * start, so they are no conflict.
 */
export function* whyNoStartHere(
  context: Context,
  vm: Candidate,
  isListening: boolean,
): Routine<Reason<Words> | undefined> {
  const foreseen = forecast(context, vm, isListening)
  if (foreseen !== undefined) return foreseen
  const checked = yield* attempt(waitFor((done) => context.ports.drivers.checkStart(vm, done)))
  return checked.ok ? undefined : reasonBesideVm(checked.failure)
}

function forecast(
  { agreement, config, observation, ports }: Context,
  vm: Candidate,
  isListening: boolean,
): Reason<Words> | undefined {
  const spec = specOf(vm)
  const abilities = ports.drivers.abilities()
  const [missing] = ports.drivers.missingFor(vm)
  if (missing !== undefined) return lacking({ say: 'no-key', key: missing })
  if (ports.drivers.disks.unknownFolder?.() !== undefined) return because('no-folder', LACKS_FOLDER)
  if (observation.writes.fault !== undefined) return because('unwritable', CANNOT_WRITE)
  const pool = ports.drivers.disks
    .pools?.()
    .find(({ away, name, vms }) => away && (name === spec.pool || vms.includes(vm.id)))
  if (pool !== undefined) return because('temporary', `its pool ${pool.name} ${pool.away?.why}`)
  return (
    lacking(whyUnableHere(vm.spec, abilities, agreement.mesh.state)) ??
    lacking(whyNoCpu(spec, ports.drivers.namedIn(vm).transfer?.platform(spec.arch))) ??
    whyNoStart(vm, config.identity.peer, abilities, logsOf(agreement)) ??
    lacking(whyNoForward(spec, ports.host, isListening))
  )
}

const lacking = (why: Words | undefined): Reason<Words> | undefined =>
  why === undefined ? undefined : refusalOf(why, 'host-lacks')

function whyNoForward({ nics }: VmSpec, host: HostFacts, isListening: boolean): Words | undefined {
  const forwards = forwardsOf(nics)
  const listeners = forwards.length === 0 || isListening ? [] : host.listeners()
  for (const forward of forwards) {
    const { address, port, protocol } = forward
    if (!hasAddress(host, address)) return { say: 'no-address', address, port: `${port}/${protocol}` }
    if (listeners.some((each) => takes(each, forward)))
      return { say: 'port-taken', port: `${port}/${protocol}` }
  }
  return undefined
}

function hasAddress(host: HostFacts, address: string): boolean {
  if (address === '' || address === '0.0.0.0' || address.startsWith('127.')) return true
  const own = host.addresses()
  return (
    own === undefined || Object.values(own).some((all) => all.some((each) => each.startsWith(`${address}/`)))
  )
}
