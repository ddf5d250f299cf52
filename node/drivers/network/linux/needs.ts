/** Checks what a host must have to run Godwit's virtual networks. */
import { existsSync } from 'node:fs'
import { networkInterfaces, release } from 'node:os'
import type { Failure } from '../../../../protocols/errors.ts'
import { HOST_LANS_MAX } from '../../../../protocols/limits.ts'
import { textOf } from '../../../base/files.ts'
import { findProgram, PACKAGES, type Program } from './programs.ts'

/** CAP_NET_ADMIN and CAP_SYS_ADMIN, which root lacks in most containers. */
const CAPABILITIES = (1 << 12) | (1 << 21)

function isPrivileged(): boolean {
  const effective = /^CapEff:\s*\w*(\w{7})$/m.exec(textOf('/proc/self/status', 'utf8'))?.[1] ?? '0'
  return process.getuid?.() === 0 && (Number.parseInt(effective, 16) & CAPABILITIES) === CAPABILITIES
}

const kernelHasWireguard = (): boolean =>
  ['/sys/module/wireguard', `/lib/modules/${release()}/kernel/drivers/net/wireguard`].some((path) =>
    existsSync(path),
  )

const missingPrograms = (): Program[] =>
  (Object.keys(PACKAGES) as Program[]).filter(
    (each) => findProgram(each) === undefined && !(each === 'wireguard-go' && kernelHasWireguard()),
  )

export function hostAddresses(): { device: string; address: string; cidr: string }[] {
  try {
    return Object.entries(networkInterfaces()).flatMap(([device, all = []]) =>
      all
        .filter(({ family }) => family === 'IPv4')
        .map(({ address, cidr }) => ({ device, address, cidr: cidr ?? address })),
    )
  } catch {
    // No addresses are reported if a sandbox forbids the netlink sockets through which they are read.
    return []
  }
}

export const networkAbilities = (): { lacks: string[]; lans: string[] } => ({
  lacks: isPrivileged() ? [...new Set(missingPrograms().map((each) => PACKAGES[each]))] : ['root'],
  lans: hostAddresses()
    .map(({ cidr }) => cidr)
    .filter((cidr) => !/^(127|169\.254)\./.test(cidr))
    .slice(0, HOST_LANS_MAX),
})

export function whyNoRouters(): Failure | undefined {
  if (!isPrivileged())
    return {
      code: 'NETWORK_SETUP',
      program: 'unshare',
      why: 'only a peer of root can make a network namespace',
    }
  const [tool] = missingPrograms()
  return tool && { code: 'TOOL_MISSING', tool, package: PACKAGES[tool] }
}
