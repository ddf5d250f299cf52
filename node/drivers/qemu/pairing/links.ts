/** Implements `Links` for QEMU, except for the fence (fence.ts). Each guest has its own link (link.ts). */
import type { VmId } from '../../../../protocols/ids.ts'
import type { CopyAddress, Links } from '../../pairing.ts'
import { wrongState } from '../../common/failures.ts'
import type { QemuHypervisor } from '../hypervisor.ts'
import { withDone } from '../../common/waits.ts'
import type { Fences } from './fence.ts'
import type { GuestLink } from './link.ts'

export function openLinks(guests: QemuHypervisor, fences: Fences): Omit<Links, 'fence'> {
  const handlers: ((vm: VmId) => void)[] = []
  /**
   * Returns the link between a VM's guest and its synchronous copy, and subscribes the handlers to it, because each new
   * guest has a new link.
   */
  const linkOf = (vm: VmId): GuestLink | undefined => {
    const link = guests.watched(vm)?.link
    if (link !== undefined)
      link.onChange = () => void setImmediate(() => handlers.forEach((each) => each(vm)))
    return link
  }
  const needed = (vm: VmId, wanted: string): GuestLink => {
    const link = linkOf(vm)
    if (link === undefined) throw wrongState(vm, 'stopped', wanted)
    return link
  }
  return {
    of(vm) {
      const link = linkOf(vm)?.link
      if (link === undefined) return undefined
      const whyUnable = link.whyUnable ?? fences.whyUnable(vm)
      return { ...link, isFenced: fences.isFenced(vm), ...(whyUnable !== undefined && { whyUnable }) }
    },
    onChange: (handler) => void handlers.push(handler),
    track: withDone(async (vm: VmId, copy: string) => needed(vm, 'given a copy').track(copy)),
    pair: withDone(async (vm: VmId, address: CopyAddress) => needed(vm, 'paired').pair(address)),
    unpair: withDone(async (vm: VmId) => linkOf(vm)?.unpair()),
  }
}
