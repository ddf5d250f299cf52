/** The parts of a driver (driver.ts) that reach into its guests. */
import type { VmId } from '../../protocols/ids.ts'
import type { Done } from '../../protocols/outcome.ts'

/** `name` is for people: the text of failures. */
export type GuestVm = { readonly id: VmId; readonly name: string }

/** A connection with a device of a guest: bytes, in order. */
export type Wire = {
  /** False: the bytes are taken, but write no more until `onDrain`. */
  write(bytes: Uint8Array): boolean
  onData(handler: (bytes: Uint8Array) => void): void
  onDrain(handler: () => void): void
  /** The guest has ended, or `close` was called. */
  onClose(handler: () => void): void
  pause(): void
  resume(): void
  close(): void
}

export type ConsoleWire = Wire & {
  /** What the guest wrote before. */
  readonly recent: Uint8Array
  /** The guest was started by a version that gave it no console: it can be watched only. */
  readonly isReadOnly: boolean
}

export type GuestCommand = {
  readonly path: string
  readonly args: readonly string[]
  readonly input: Uint8Array
  readonly sidecar?: string | undefined
}

/** Of `vm cp`. `entry`: the archive goes in, and has this one file or folder, or `.` for the content of one. */
export type FileCopy = {
  readonly vm: GuestVm
  readonly sidecar?: string | undefined
  readonly path: string
  readonly entry?: string | undefined
  readonly keepsOwners: boolean
}

export type CommandResult = {
  readonly code: number
  readonly signal?: number | undefined
  readonly output: Uint8Array
  readonly errors: Uint8Array
  /** The agent keeps the first 16 MiB of each. */
  readonly isCut: boolean
}

/** An address of a guest, and where it is known from. */
export type GuestAddress = {
  readonly address: string
  readonly mac: string
  readonly source: 'agent' | 'neighbour'
}

/** A TCP server of a guest. `isForward`: a port of the host, where QEMU accepts connections whatever the guest does. */
export type ServerAddress = {
  readonly address: string
  readonly port: number
  readonly isForward: boolean
  /** In place of `address`: at the guest's card on this network. */
  readonly network?: string
  /** It has to answer an HTTP GET of this path with a status from 200 to 399. */
  readonly path?: string
}

/** How a host reaches its guest, by the kind of the card. `card` counts from 0. */
export type GuestPath =
  | { readonly kind: 'network'; readonly network: string }
  | { readonly kind: 'user'; readonly card: number }
  | { readonly kind: 'bridge'; readonly address: string }

/** A TCP connection whose directions end on their own: what is used of Node's sockets. */
export type GuestSocket = {
  readonly readableEnded: boolean
  readonly writableLength: number
  readonly errored: Error | null
  on(event: 'data' | 'end' | 'error' | 'close', handler: (bytes: Uint8Array) => void): unknown
  pause(): unknown
  resume(): unknown
  write(bytes: Uint8Array, written: () => void): unknown
  end(): unknown
  destroy(): unknown
}

export type LogPart = {
  readonly text: string
  /** Where the next part begins: for `after`. */
  readonly cursor: string
  /** More follows at once. */
  readonly hasMore: boolean
  /** What followed `after` is not there any more; this is the end of the log. */
  readonly isCut: boolean
}

export type GuestPort = GuestConsole & GuestHealth

/** What checks and commands in a guest need. */
export type GuestHealth = {
  /** Runs a command through the guest's agent. The function ends the wait, and in a container the command too. */
  run(vm: GuestVm, command: GuestCommand, done: Done<CommandResult>): () => void
  /** From the guest's agent, if it answers soon, else from the host's neighbour table. */
  addresses(vm: GuestVm, macs: readonly string[], done: Done<GuestAddress[]>): void
  /** Whether that server accepts a connection, which is closed at once. */
  connect(vm: GuestVm, server: ServerAddress, timeoutMs: number, done: Done<void>): void
  /** A TCP connection that the guest has accepted. It is destroyed when the guest ends or leaves. */
  dial(vm: GuestVm, path: GuestPath, port: number, done: Done<GuestSocket>): void
}

export type GuestConsole = {
  console(vm: GuestVm, done: Done<ConsoleWire>): void
  screen(vm: GuestVm, done: Done<Wire>): void
  /** The end of the serial log, or with `after` what follows it. Also of a VM that is off. */
  log(vm: VmId, after: string, done: Done<LogPart>): void
  /** Puts the end of the log that the VM had on another host before the one that it has here. */
  putEarlierLog(vm: VmId, log: Uint8Array, done: Done<void>): void
  /** Whether the log of another host was put here, or this host was the first. */
  hasEarlierLog(vm: VmId, done: Done<boolean>): void
}
