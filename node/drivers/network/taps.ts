/** What a driver needs of this host's routers. */
import type { VmId } from '../../../protocols/ids.ts'

/** A tap device. `namespace` is the path of the network namespace that contains the device. */
export type Tap = { readonly name: string; readonly namespace: string }

/**
 * The veth pair that a container gets instead of a tap, under the tap's name. `end` is the end that the container
 * takes. `address` includes the prefix length.
 */
export type Veth = Tap & { readonly end: string; readonly address: string; readonly gateway: string }

/** The host reaches a guest's NIC by connecting from `localAddress` to `address`. */
export type CardPath = { readonly address: string; readonly localAddress: string; readonly network: string }

export type Taps = {
  /**
   * Returns the tap of a VM's NIC, once the router has set it up.
   * @throws Error with the reason if the router cannot.
   */
  tapOf(vm: VmId, network: string): Promise<Tap>
  /** Like `tapOf`, but for a container. Each call creates a new veth pair, which Linux removes with the container. */
  vethOf(vm: VmId, network: string): Promise<Veth>
  pathsTo(vm: VmId): CardPath[]
  /** Returns the interface counters of all routers, in the format of /proc/net/dev. */
  counters(): string
}

/**
 * Returns the file descriptor on which a guest's process has a NIC's tap. It is above the descriptors that the keeper
 * and its shell use.
 */
export const tapDescriptor = (card: number): number => 20 + card
/**
 * The most queues of one NIC. Each queue costs the host a thread and six descriptors, and costs the guest the buffers
 * of its entries.
 */
export const CARD_QUEUES_MAX = 16
/** Returns a descriptor for each queue of a tap. The first is that of `tapDescriptor`. */
export const queueDescriptors = (card: number, queues: number): number[] =>
  Array.from({ length: queues }, (_, queue) =>
    queue === 0 ? tapDescriptor(card) : 100 + card * CARD_QUEUES_MAX + queue,
  )
/**
 * Returns the file descriptor on which a guest's process keeps the router's namespace open. The namespace can be
 * recovered from there if all processes in it were killed.
 */
export const namespaceDescriptor = (card: number): number => 30 + card
