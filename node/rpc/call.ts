/** A request as its handler gets it. */
import type { PeerId, VmId } from '../../protocols/ids.ts'

export type Named = { readonly id: string; readonly name: string; readonly site: string }

export type FoundVm = Named & { readonly id: VmId; readonly siteId: string; readonly host: PeerId }

/** A request that this peer received, from an operator or from another peer. */
export type Call<P = object> = {
  readonly method: string
  readonly params: P
  /** How often it was passed on already. */
  readonly hops: number
  /** Where its VM turned out to be, when that is not where this peer's copies have it (node/api/follow-vm.ts). */
  readonly found?: FoundVm
}
