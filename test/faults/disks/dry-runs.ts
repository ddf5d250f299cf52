/** Types the dry run of a command and then the command, and compares how they end and which VMs they name. */
import type { VmView } from '../../../node/rpc/views.ts'
import type { Ran } from '../../e2e/support.ts'
import { whyDryRunIsFalse } from './claims.ts'
import type { Host } from './host.ts'
import type { World } from './world.ts'

/** @returns How the real command has ended. */
export async function attemptAfterDryRun(world: World, line: string, at: Host): Promise<Ran> {
  const peers = peersOf(world)
  const dry = await world.attempt(`${line} --dry-run`, at)
  const before = await vmsAtTheirHosts(world)
  const real = await world.attempt(line, at)
  const after = await vmsAtTheirHosts(world)
  // Some forms of a command have no dry run, and say so.
  if (dry.error?.code === 'USAGE' && dry.error.message.includes('--dry-run')) return real
  // A refusal that passes by itself may end between the two commands, and a fault may change what the second one meets.
  if (world.isPassing(dry, at) || world.isPassing(real, at) || peersOf(world) !== peers) return real
  if (before === undefined || after === undefined) return real
  // A VM that a job works on changes without this command, and so does one that a returned host has yet to give up.
  const isCalm = (vm: VmView): boolean =>
    vm.job === '' && world.guests.some(({ host, id }) => id === vm.id && host.name === vm.host)
  const changed = before.filter(
    (vm) => isCalm(vm) && !after.some((each) => aspectsOf(each) === aspectsOf(vm)),
  )
  world.tally.judge('dry run', line, whyDryRunIsFalse(line, dry, real, changed))
  return real
}

const peersOf = ({ hosts }: World): string => hosts.map(({ peer }) => peer.process?.pid).join()

/** Asks each host for its own VMs, because the others hear of a change later. @returns Undefined if a host that is up does not answer. */
async function vmsAtTheirHosts({ hosts, mesh }: World): Promise<VmView[] | undefined> {
  const vms: VmView[] = []
  for (const { name, peer } of hosts.filter(({ isUp }) => isUp)) {
    const listed = await mesh.try<VmView[]>(peer, 'vm.list')
    if (!listed.ok) return undefined
    vms.push(...listed.value.filter(({ host }) => host === name))
  }
  return vms
}

const aspectsOf = ({ cpus, deleting, host, id, memoryMiB, name, wanted }: VmView): string =>
  [id, name, host, wanted, cpus, memoryMiB, deleting].join()
