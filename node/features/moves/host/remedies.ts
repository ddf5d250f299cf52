/**
 * Suggests the command that an operator can type when a VM cannot move. The table has one row for each reason for which
 * a site or a host refuses a VM.
 */
import { howToGetVlans } from '../../../vm/vlans.ts'
import type { Failure } from '../../../../protocols/errors.ts'
import { type Phrase, spelled, type Words } from '../../../../protocols/wording/phrases.ts'
import { refusedPinned } from '../../../../migration/move/mode.ts'
import { specOf } from '../../../vm/spec/stored-spec.ts'
import { whyUnmovable } from '../../../vm/runtime-limits.ts'
import type { Cause } from '../../../../protocols/causes.ts'

type Asked = { readonly vm: string; readonly host: string }
type Say = Phrase['say']
type Rows = { readonly [K in Say]?: (reason: Extract<Phrase, { say: K }>, asked: Asked) => string }

/** Returns the command that lists the VMs that use up the host's capacity. */
const vmsThere = (_: unknown, { host }: Asked): string => `godwit vm list --filter host=${host}`
const withoutLabel = ({ key }: { readonly key: string }, { vm }: Asked): string =>
  `godwit vm set ${vm} --label ${key}-`
const portableCpu = (_: unknown, { vm }: Asked): string => `godwit vm set ${vm} --cpu-model qemu64`
const explain = (_: unknown, { vm }: Asked): string => `godwit vm explain ${vm}`
const peers = (): string => 'godwit peer list'

export const REMEDIES: Rows = {
  'name-taken': (_, { vm }) => `godwit vm rename ${vm} NEW-NAME`,
  'deleted-there': peers,
  'out-of-sight': peers,
  'no-hypervisor': () => 'godwit doctor on that host',
  'no-layout': ({ layout }, { vm }) => (layout === 3 ? `godwit vm set ${vm} --machine 2` : peers()),
  'no-key': peers,
  'not-announced': peers,
  'no-uefi': () => 'apt install ovmf on that host',
  'no-v2': (_, { vm }) => `godwit vm set ${vm} --cpu-model kvm64`,
  'no-cpu-level': ({ best }, { vm }) => `godwit vm set ${vm} --cpu-model ${best}`,
  'no-cpu-model': portableCpu,
  'lacks-features': portableCpu,
  'few-address-bits': (_, { vm }) => `godwit vm set ${vm} --memory SIZE`,
  'no-bridge': ({ name, has }, { vm, host }) =>
    has === ''
      ? `ip link add ${name} type bridge on that host`
      : `godwit vm move ${vm} --to ${host} --map-bridge ${name}=${has.split(' ')[0]}`,
  'no-vlans': ({ name }) => `on that host: ${howToGetVlans(name)}`,
  'no-device': (_, { vm }) => `godwit device list; godwit vm set ${vm} --device '' takes its devices away`,
  'device-held': () => 'godwit device list',
  'device-kept': ({ vm }) => `godwit vm restart ${vm}`,
  'device-fault': () => 'godwit doctor on that host',
  'port-taken': (_, { vm }) => `godwit vm set ${vm} --forward HOSTPORT:PORT`,
  'no-address': (_, { vm }) => `godwit vm set ${vm} --forward HOSTPORT:PORT`,
  'lacks-memory': vmsThere,
  'lacks-cpus': vmsThere,
  'lacks-disk': vmsThere,
  'not-met': explain,
  'not-apart': explain,
  'not-together': ({ vms }, { vm, host }) => `godwit vm move ${vm} ${vms.replaceAll(',', '')} --to ${host}`,
  'no-label': withoutLabel,
  'other-label': withoutLabel,
}

type Reason = { readonly host: string; readonly why: Words; readonly cause?: Cause | undefined }

function nextFor(vm: string, { cause, host, why }: Reason): { next?: string } {
  // No command is suggested if the reason already names what the host lacks, because a list of the host's VMs would not
  // help.
  if (typeof why === 'string' && cause?.code === 'host-lacks') return {}
  const row = typeof why === 'string' ? vmsThere : (REMEDIES[why.say] as typeof vmsThere | undefined)
  return row === undefined ? {} : { next: row(why, { vm, host }) }
}

export function whyPinned(
  vm: { readonly name: string; readonly spec: string },
  isReturn: boolean,
): Failure | undefined {
  const why = whyUnmovable(specOf(vm), isReturn)
  if (why !== undefined) return { code: 'MOVE_REFUSED', vm: vm.name, why }
  return specOf(vm).policy === 'pinned' ? refusedPinned(vm.name) : undefined
}

/** Builds the failure of a move that the destination site, or its chosen host, refuses. */
export const refusedMove = (vm: string, reason: Reason): Failure => ({
  code: 'MOVE_REFUSED',
  vm,
  why: `${reason.host} ${spelled(reason.why)}`,
  ...nextFor(vm, reason),
})

/**
 * Adds the VM and the source host to a DISK_FULL failure, so that the message can say whose disk is full and why that
 * matters. A path that names a peer belongs to the leader, and such a failure stays unchanged.
 */
export const atSource = (failure: Failure, vm: string, host: string): Failure =>
  failure.code === 'DISK_FULL' && !failure.path.includes(':') ? { ...failure, vm, host } : failure

/** Builds the failure of a move for which none of these hosts can be chosen. */
export function noHostFor(vm: string, reasons: readonly Reason[], causes: readonly Cause[]): Failure {
  const [first] = reasons
  const cause = causes.find(({ host }) => host === first?.host)
  if (first !== undefined)
    return { code: 'NO_HOST', vm, reasons: [...reasons], ...nextFor(vm, { ...first, cause }) }
  const why = 'its site has no other host; name another site'
  return { code: 'MOVE_REFUSED', vm, why, next: 'godwit site list' }
}
