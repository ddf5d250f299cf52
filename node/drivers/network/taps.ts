/** What a driver needs of this host's routers. */
import type { VmId } from '../../../protocols/ids.ts'

/** `namespace`: the path of the network namespace that has it. */
export type Tap = { readonly name: string; readonly namespace: string }

/** In place of a container's tap, under its name. `end` is the other end of the pair, for the container to take. `address` has a prefix. */
export type Veth = Tap & { readonly end: string; readonly address: string; readonly gateway: string }

/** A connection from `localAddress` of the host to `address` reaches the card. */
export type CardPath = { readonly address: string; readonly localAddress: string; readonly network: string }

export type Taps = {
  /** Waits until the router serves the card. @throws Error with the reason why it does not. */
  tapOf(vm: VmId, network: string): Promise<Tap>
  /** As `tapOf`. Each call makes a new pair, which Linux removes with the container. */
  vethOf(vm: VmId, network: string): Promise<Veth>
  pathsTo(vm: VmId): CardPath[]
  /** Of all routers, as in /proc/net/dev. */
  counters(): string
}

/** Under which a guest's process has the tap of a card: above those that the keeper and its shell use. */
export const tapDescriptor = (card: number): number => 20 + card
/** Each queue of a card costs the host a thread and six descriptors, and the guest the buffers of its entries. */
export const CARD_QUEUES_MAX = 16
/** Returns a descriptor for each queue of a tap. The first is that of `tapDescriptor`. */
export const queueDescriptors = (card: number, queues: number): number[] =>
  Array.from({ length: queues }, (_, queue) =>
    queue === 0 ? tapDescriptor(card) : 100 + card * CARD_QUEUES_MAX + queue,
  )
/** It keeps the router's namespace open too, which is found there when all else in it has been killed. */
export const namespaceDescriptor = (card: number): number => 30 + card
