/** Port: the mesh on which the pairs are played. simulated.ts and real.ts implement it. */
import type { Method } from '../../node/rpc/operations.ts'
import { storedSpec, type VmSpec } from '../../node/vm/spec/spec.ts'
import type { Outcome } from '../../protocols/outcome.ts'

/** VMs are created in the first site. With three voters it keeps its quorum while one host is down. */
export const SITES = [
  { name: 'harbour', peers: 3 },
  { name: 'hill', peers: 2 },
] as const
export const HOME = SITES[0].name
export const AWAY = SITES[1].name

export const peersOf = (site: string): string[] =>
  Array.from({ length: SITES.find(({ name }) => name === site)?.peers ?? 0 }, (_, at) => `${site}-${at + 1}`)
export const siteOf = (peer: string): string => peer.replace(/-\d+$/, '')

/** The first site has them. The guest of `guest` counts, and the others hold noise. */
export const IMAGES = ['guest', 'data', 'disc'] as const
/** Every host has these. */
export const BRIDGE = 'br-pairs'
export const POOL = 'bulk'
export const LAYOUTS = [...storedSpec.shape.machine.unwrap().values]

/** Where a command is typed: on the host of `peer`, or on a laptop with `--peer`. */
export type Terminal = { readonly peer: string; readonly isRemote?: true }

export type Ran = { readonly code: number; readonly out: string; readonly err: string }

/** What the hosts have of a VM, whatever their peers say. */
export type Truth = {
  /** Those with its disks or a machine of it. */
  readonly hosts: readonly string[]
  /** Undefined while it is off. */
  readonly machine: MachineTruth | undefined
  readonly boots: number
  /** What its guest has counted to; by its disk while it is off. */
  readonly count: number
  /** The content of each disk without the count, and of other files that the guest writes. */
  readonly disks: readonly string[]
}

type MachineTruth = {
  readonly isCounting: boolean
  /** With which it was started. */
  readonly spec: VmSpec
  /** What the guest would read. */
  readonly userData: string | undefined
  /** Whatever else the stage sees of the machine, and that is the same on every host. */
  readonly devices: readonly string[]
}

/** Commands that are typed inside the guest. */
export type Order = 'sleep' | 'shut down'

export type Stage = {
  /** Its guest reports its boots itself: not while it is paused, and one too many when it is woken from sleep. */
  readonly hearsBoots?: true
  /** Without it, all cases of an action are played side by side. */
  readonly casesAtOnce?: number
  /** One command line of the real program. */
  type(at: Terminal, words: readonly string[], input?: string): Promise<Ran>
  ask<T>(peer: string, method: Method, params: object): Promise<Outcome<T>>
  look(vm: string): Promise<Truth>
  /** Hosts that have a machine of the VM at this moment. */
  machinesOf(vm: string): Promise<string[]>
  /** Gives the disks of a VM that runs content that no image has, as far as its guest does not. */
  scribble(vm: string): void
  order(vm: string, order: Order): Promise<void>
  end(peer: string, signal: 'SIGTERM' | 'SIGKILL'): Promise<void>
  start(peer: string): Promise<void>
  /** @throws Error when the condition does not hold in time. */
  until(what: string, holds: () => Promise<boolean> | boolean): Promise<void>
  /** Gives peers the time to do something that they should not, where time costs nothing. */
  linger(): Promise<void>
  /** By the clocks of the hosts. */
  hourOfDay(): number
}
