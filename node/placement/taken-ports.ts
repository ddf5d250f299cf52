/** Finds conflicts between forwarded ports. A port of a host can lead to only one guest at a time. */
import type { PeerId, VmId } from '../../protocols/ids.ts'
import { hostPort } from '../vm/forwards.ts'
import { specOf } from '../vm/spec/stored-spec.ts'
import type { PlacedVm } from './filters.ts'
import { because, type Reason } from '../../protocols/causes.ts'

type Forwarding = { readonly id?: VmId; readonly spec: string }

/**
 * Returns which of the VM's forwarded ports another VM on the host uses. A VM that is meant to be stopped does not hold
 * its ports.
 */
export function whyPortTaken(vm: Forwarding, host: PeerId, all: readonly PlacedVm[]): Reason | undefined {
  const wanted = new Set(portsOf(vm))
  if (wanted.size === 0) return undefined
  for (const other of all) {
    if (other.host !== host || other.wanted !== 'running' || other.id === vm.id) continue
    const port = portsOf(other).find((each) => wanted.has(each))
    if (port !== undefined)
      return because({ code: 'port-in-use', port, vm: other.name }, `port ${port} is in use by ${other.name}`)
  }
  return undefined
}

export const portsOf = (vm: Forwarding): string[] =>
  specOf(vm).nics.flatMap(({ forwards = [] }) => forwards.map(hostPort))
