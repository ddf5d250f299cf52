/** What a host must have for networks. */
import { existsSync } from 'node:fs'
import { release } from 'node:os'
import type { Failure } from '../../../protocols/errors.ts'
import { textOf } from '../../base/files.ts'
import { findProgram, PACKAGES, type Program } from './programs.ts'

/** CAP_NET_ADMIN and CAP_SYS_ADMIN, which root lacks in most containers. */
const CAPABILITIES = (1 << 12) | (1 << 21)

function isPrivileged(): boolean {
  const effective = /^CapEff:\s*\w*(\w{7})$/m.exec(textOf('/proc/self/status', 'utf8'))?.[1] ?? '0'
  return process.getuid?.() === 0 && (Number.parseInt(effective, 16) & CAPABILITIES) === CAPABILITIES
}

const kernelHasWireguard = (): boolean =>
  ['/sys/module/wireguard', `/lib/modules/${release()}/kernel/drivers/net/wireguard`].some((path) => existsSync(path))

const missingPrograms = (): Program[] =>
  (Object.keys(PACKAGES) as Program[]).filter((each) => findProgram(each) === undefined && !(each === 'wireguard-go' && kernelHasWireguard()))

/** `root` alone, or the packages to install. */
export const networkLacks = (): string[] => (isPrivileged() ? [...new Set(missingPrograms().map((each) => PACKAGES[each]))] : ['root'])

export function whyNoRouters(): Failure | undefined {
  if (!isPrivileged()) return { code: 'NETWORK_SETUP', program: 'unshare', why: 'only a peer of root can make a network namespace' }
  const [tool] = missingPrograms()
  return tool && { code: 'TOOL_MISSING', tool, package: PACKAGES[tool] }
}
