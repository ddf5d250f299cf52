/**
 * Decides on which hosts a QEMU guest may be emulated, which is many times slower. The first row that applies to a host
 * of another architecture decides:
 *
 *   the VM is there already, or its `require` names architectures or hosts      yes
 *   an x86-64 guest, and the operator has named the host                        yes
 *   its site has a host of the guest's architecture, even a full or lost one    no
 *   an arm64 guest, and the host has KVM                                        no
 *   otherwise                                                                   yes
 *
 * The rows for x86-64 let a site of arm64 hosts keep emulating x86-64 guests.
 */
import { archNamed } from '../vm/clauses.ts'
import { archOf } from '../vm/hardware.ts'
import { driverOf, QEMU } from '../vm/runtimes.ts'
import type { VmSpec } from '../vm/spec/spec.ts'
import { specOf } from '../vm/spec/stored-spec.ts'
import type { Host, PlaceRequest } from './request.ts'
import { rulesOf } from './rules.ts'

export type Emulable = Pick<VmSpec, 'arch' | 'isolation' | 'placement' | 'runtime'>

export function whyNotEmulated(
  { capacity, id, logs, published }: Host,
  request: PlaceRequest,
): string | undefined {
  if (request.spec === undefined || published?.siteArchs === undefined) return undefined
  const spec = specOf({ spec: request.spec })
  const why = whyForeign(spec, published.abilities?.arch)
  if (why === undefined || logs?.site.vms[request.id ?? '']?.host === id) return undefined
  const hasNative = published.siteArchs.has(archNamed(archOf(spec)))
  if (spec.arch === 'arm64') return hasNative || capacity.driver === 'kvm' ? why : undefined
  return hasNative && request.isHostNamed !== true ? why : undefined
}

/** Returns a refusal if a host of `arch` would emulate the guest and no placement rule asks for that. */
export function whyForeign(spec: Emulable, arch: string | undefined): string | undefined {
  if (arch === undefined || arch === archNamed(archOf(spec)) || driverOf(spec) !== QEMU) return undefined
  const { require } = rulesOf({ rules: spec.placement })
  return require.some(({ kind, test }) => kind === 'arch' || (kind === 'host' && test === 'in'))
    ? undefined
    : `is ${arch}, and emulates an ${archOf(spec)} guest only with --require 'arch = ${arch}'`
}

/**
 * Adds the set of the site's architectures to each host.
 *
 * @param hosts All hosts of a site. A host that has published nothing counts as x86-64.
 */
export function withSiteArchs(hosts: readonly Host[]): Host[] {
  const able = hosts.filter(({ capacity }) => capacity.driver !== 'none')
  const siteArchs = new Set(able.map(({ published }) => published?.abilities?.arch ?? 'x86_64'))
  return hosts.map((host) =>
    host.published ? { ...host, published: { ...host.published, siteArchs } } : host,
  )
}
