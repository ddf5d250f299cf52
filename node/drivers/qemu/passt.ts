/**
 * Gives a guest's NICs behind NAT to passt, on a host that cannot use nftables (../common/loopback-guard.ts):
 *
 *   guest ──▶ nat-filter.pl ──▶ passt               connections that the guest opens to other machines
 *                           ──▶ QEMU's own NAT      DHCP, the resolver, forwarded and listed ports, IPv6
 *                           ──▶ refused             the host's loopback
 *
 * QEMU's own NAT stays, because passt can neither add a forward for `vm ssh` nor load the memory of a guest that ran
 * without it. The filter is needed too: Debian 12's passt delivers a packet that a guest addresses to 127.0.0.1.
 */
import { join } from 'node:path'
import { forwardsOf } from '../../vm/forwards.ts'
import type { VmSpec } from '../../vm/spec/spec.ts'
import { passtAddresses } from '../common/loopback-means.ts'

/** Each NIC has three sockets from here on. The numbers differ from those in ../network/taps.ts and tpm.ts. */
const FIRST_DESCRIPTOR = 40
const SOCKETS = ['from-guest', 'to-nat', 'to-guest']

/**
 * Returns the command prefix that starts passt and the filter for each NIC behind NAT, and QEMU's arguments for them.
 * @param passt The program with the options that work on this host.
 */
export function passtLaunch(
  { machine = 1, nics }: VmSpec,
  passt: readonly string[],
  loopbackPorts: readonly number[],
): { launcher: string[]; args: string[] } {
  const launch = { launcher: [] as string[], args: [] as string[] }
  for (const [index, nic] of nics.entries()) {
    if (nic.kind !== 'user') continue
    const first = FIRST_DESCRIPTOR + index * SOCKETS.length
    const subnet = machine >= 3 ? 2 + index : 2
    const forwarded = forwardsOf([nic]).map(({ guestPort, protocol }) => `${protocol}${guestPort}`)
    const terms = [first, subnet, loopbackPorts.join(), forwarded.join()].map(String)
    const filter = join(import.meta.dirname, 'nat-filter.pl')
    launch.launcher.push('perl', filter, ...terms, ...passt, ...passtAddresses(subnet), '--')
    const redirector = (queue: string): string =>
      `filter-redirector,id=nat-${queue}${index},netdev=net${index},queue=${queue}`
    launch.args.push(
      ...SOCKETS.flatMap((name, at) => ['-chardev', `socket,id=${name}${index},fd=${first + at}`]),
    )
    launch.args.push('-object', `${redirector('rx')},outdev=from-guest${index},indev=to-nat${index}`)
    launch.args.push('-object', `${redirector('tx')},indev=to-guest${index}`)
  }
  return launch
}
