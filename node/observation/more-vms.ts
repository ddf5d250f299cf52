/**
 * VMs that gossip leaves out. A sample names up to SAMPLE_VMS_MAX VMs of a host, and a digest up to DIGEST_VMS_MAX of a site; the others are
 * asked for when a list needs them (node/api/vms/all-vms.ts), and kept here. The newest answer of each host and site counts.
 */
import type { VmId } from '../../protocols/ids.ts'
import type { ReportedVm } from '../rpc/views.ts'
import type { Some } from './reports.ts'

/** Of the VMs of a host of this site, or of another site. */
type Source = string
type Answer = { readonly vms: ReadonlyMap<VmId, ReportedVm>; readonly atMs: number }

export class MoreVms {
  readonly #answers = new Map<Source, Answer>()

  put(source: Source, vms: readonly ReportedVm[], atMs: number): void {
    this.#answers.set(source, { vms: new Map(vms.map((vm) => [vm.id, vm])), atMs })
  }

  of(source: Source): Answer | undefined {
    return this.#answers.get(source)
  }

  /** Drops the answers of all other hosts and sites. */
  retain(sources: Some): void {
    for (const source of this.#answers.keys()) if (!sources.has(source)) this.#answers.delete(source)
  }
}
