/** A request as its handler gets it. */
import type { PeerId, VmId } from '../../protocols/ids.ts'

export type Named = { readonly id: string; readonly name: string; readonly site: string }

export type FoundVm = Named & { readonly id: VmId; readonly siteId: string; readonly host: PeerId }

/** A request that this peer received, from an operator or from another peer. */
export type Call<P = object> = {
  readonly method: string
  readonly params: P
  /** The number of times that the request has been forwarded. */
  readonly hops: number
  /**
   * The actual location of the request's VM, if this peer's copies of the state have it elsewhere
   * (node/api/follow-vm.ts).
   */
  readonly found?: FoundVm
}
