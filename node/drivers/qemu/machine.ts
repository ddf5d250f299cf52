/** What QEMU is started with: the VM, its disks, and the files of its host. */
import type { MachineConfig } from '../guests.ts'

export type QemuMachine = MachineConfig<DiskFile>

/** How QEMU opens a file (disks/files/file-access.ts). */
export type FileAccess = {
  /** The file is read and written past the host's cache. */
  readonly isDirect?: boolean
  /** QEMU reads and writes the file through io_uring, and not through its threads. */
  readonly hasRing?: boolean
}

export type OpenedFile = FileAccess & { readonly path: string }

/** QEMU's handle of a prepared disk. `under` and the keys of FileAccess are set at the start. */
export type DiskFile = FileAccess & {
  readonly path: string
  readonly format: 'raw' | 'qcow2'
  /** The file `base` under the disk is still being written. Until it exists, its content is read from a socket. */
  readonly served?: { readonly socket: string; readonly base: string }
  /** The files under it, the base last. Without them QEMU follows the headers, and opens those files with its defaults. */
  readonly under?: readonly OpenedFile[]
}

/** A disk with `served`, and its place among those of its VM. */
export type ServedDisk = NonNullable<DiskFile['served']> & { readonly index: number }

export type Accelerator = 'kvm' | 'tcg'

/** Files of this host that QEMU opens besides the disks. */
export type MachinePaths = {
  /** Unix socket that QEMU creates for QMP. */
  readonly qmp: string
  /** Unix sockets that QEMU creates for the serial console, the screen (VNC) and the guest agent. */
  readonly console: string
  readonly screen: string
  readonly agent: string
  readonly serialLog: string
  readonly pidFile: string
  /** NoCloud seed, when the spec asks for one. */
  readonly cloudInit?: string
  /** What a container boots, and the kernel's command line (small-vm/). */
  readonly linux?: Readonly<Record<'kernel' | 'initrd' | 'options', string>>
  /** UEFI code and the guest's own copy of the variables, when the spec asks for uefi. */
  readonly firmware?: { readonly code: string; readonly variables: string }
  /** The folder with the state of its TPM, when the spec asks for one. */
  readonly tpm?: string
  /** Set when QEMU inherits the devices of its cards on bridges (taps.pl) and networks. `hasQueues`: see card-queues.ts. */
  readonly taps?: { readonly hasVhost: boolean; readonly hasQueues?: boolean }
}
