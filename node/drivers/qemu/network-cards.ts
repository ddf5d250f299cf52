/**
 * Passes QEMU the taps of its NICs on Godwit networks. QEMU itself stays in the host's network namespace, which its
 * other NICs and its synchronous copies need.
 */
import { join } from 'node:path'
import { namespaceDescriptor, tapDescriptor, type Taps } from '../network/taps.ts'
import { qemuFailure } from '../common/failures.ts'
import type { QemuMachine } from './machine.ts'
import { programsOf } from '../common/tools.ts'
import type { Cause } from '../../../protocols/causes.ts'
import { systemCalls } from '../common/system-calls.ts'

/**
 * Waits for the routers of a VM's networks, and returns the command prefix that opens its taps. The prefix is empty if
 * the VM has no NIC on a network.
 */
export async function networkJoiner(
  { name, spec, vm }: QemuMachine,
  taps: Taps | undefined,
): Promise<string[]> {
  const cards = [] as (number | string)[]
  const setns = systemCalls(process.arch).get('setns')
  for (const [index, { network }] of spec.nics.entries()) {
    if (network === undefined) continue
    const refusal = (why: string, cause?: Cause): Error =>
      qemuFailure(name, `network ${network}: ${why}`, cause)
    if (taps === undefined || setns === undefined)
      throw refusal('this host has no routers', { code: 'host-lacks' })
    const tap = await taps.tapOf(vm, network).catch((error: Error) => Promise.reject(refusal(error.message)))
    cards.push(tapDescriptor(index), tap.name, namespaceDescriptor(index), tap.namespace)
  }
  if (cards.length === 0) return []
  const [perl = 'perl'] = programsOf('perl')
  return [perl, join(import.meta.dirname, 'network-taps.pl'), setns, ...cards, '--'].map(String)
}
