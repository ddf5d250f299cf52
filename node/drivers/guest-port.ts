/** The interfaces of a driver (driver.ts) for accessing its guests: consoles, logs, commands and connections. */
import type { VmId } from '../../protocols/ids.ts'
import type { Done } from '../../protocols/outcome.ts'
import type { Life } from '../vm/boot-trial.ts'

/** Identifies a guest. `name` is used only in error messages. */
export type GuestVm = { readonly id: VmId; readonly name: string }

/** An ordered byte stream to a device of a guest. */
export type Wire = {
  /**
   * Writes bytes. If it returns false, the bytes were accepted, but the caller must wait for `onDrain` before writing
   * more.
   */
  write(bytes: Uint8Array): boolean
  onData(handler: (bytes: Uint8Array) => void): void
  onDrain(handler: () => void): void
  /** Registers a handler that runs when the guest has ended or `close` was called. */
  onClose(handler: () => void): void
  pause(): void
  resume(): void
  close(): void
}

export type ConsoleWire = Wire & {
  /** The guest's recent output from before this connection. */
  readonly recent: Uint8Array
  /** Whether the console can only be watched, because an older release started the guest without an input for it. */
  readonly isReadOnly: boolean
}

export type GuestCommand = {
  readonly path: string
  readonly args: readonly string[]
  readonly input: Uint8Array
  readonly sidecar?: string | undefined
}

/**
 * A request of `vm cp`. `entry` is set for a copy into the container. It names the archive's only file or folder, or is
 * `.` for a folder's content.
 */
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
  /** Whether the output was truncated. The agent keeps the first 16 MiB of each stream. */
  readonly isCut: boolean
}

/** An address of a guest, and where it is known from. */
export type GuestAddress = {
  readonly address: string
  readonly mac: string
  readonly source: 'agent' | 'neighbour'
}

/**
 * The address of a guest's TCP server. `isForward` means a forwarded port of the host, where QEMU accepts connections
 * whatever the guest does.
 */
export type ServerAddress = {
  readonly address: string
  readonly port: number
  readonly isForward: boolean
  /** If set, the server is reached at the guest's NIC on this network, and `address` is ignored. */
  readonly network?: string
  /** If set, the server must answer an HTTP GET of this path with a status from 200 to 399. */
  readonly path?: string
}

/** The route from a host to its guest, by the kind of NIC. `card` is the NIC's index, from 0. */
export type GuestPath =
  | { readonly kind: 'network'; readonly network: string }
  | { readonly kind: 'user'; readonly card: number }
  | { readonly kind: 'bridge'; readonly address: string }

/** A TCP connection that can be half-closed. It is the part of Node's `Socket` that this code uses. */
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
  /** The position at which the next part begins, to be passed as `after`. */
  readonly cursor: string
  /** Whether more of the log is available at once. */
  readonly hasMore: boolean
  /** Whether the position `after` was not found, so that output is missing and this part is the end of the log. */
  readonly isCut: boolean
}

export type GuestPort = GuestConsole & GuestHealth

/** The driver's operations for running health checks and commands in a guest. */
export type GuestHealth = {
  /**
   * Runs a command through the guest's agent. The returned function cancels the wait, and in a container it also kills
   * the command.
   */
  run(vm: GuestVm, command: GuestCommand, done: Done<CommandResult>): () => void
  /**
   * Gets the addresses of the NICs in `macs` from the guest's agent if it answers soon, or else from the host's
   * neighbour table.
   */
  addresses(vm: GuestVm, macs: readonly string[], done: Done<GuestAddress[]>): void
  /** Looks for a sign of life of a running guest. It takes a few seconds if there is none. */
  life(vm: GuestVm, done: Done<Life>): void
  /** Checks that a guest's server accepts a connection, which is closed at once. */
  connect(vm: GuestVm, server: ServerAddress, timeoutMs: number, done: Done<void>): void
  /** Opens a TCP connection that the guest has accepted. The socket is destroyed when the guest ends or moves away. */
  dial(vm: GuestVm, path: GuestPath, port: number, done: Done<GuestSocket>): void
}

export type GuestConsole = {
  console(vm: GuestVm, done: Done<ConsoleWire>): void
  screen(vm: GuestVm, done: Done<Wire>): void
  /** Reads the serial log from the cursor `after`, or its end if `after` is empty. It also works for a stopped VM. */
  log(vm: VmId, after: string, done: Done<LogPart>): void
  /** Stores the end of the VM's log from its previous host, to be shown before the log of this host. */
  putEarlierLog(vm: VmId, log: Uint8Array, done: Done<void>): void
  /** Reports whether the VM's serial log from its previous host is stored here, or this host is the VM's first. */
  hasEarlierLog(vm: VmId, done: Done<boolean>): void
}
