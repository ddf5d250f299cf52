/** Defines the inputs of a QEMU start: the VM, its disks, and the files on its host. */
import type { MachineConfig } from '../guests.ts'

export type QemuMachine = MachineConfig<DiskFile>

/** How QEMU opens a file (disks/files/file-access.ts). */
export type FileAccess = {
  /** Whether QEMU uses direct I/O, which bypasses the host's page cache. */
  readonly isDirect?: boolean
  /** Whether QEMU uses io_uring instead of its thread pool. */
  readonly hasRing?: boolean
}

export type OpenedFile = FileAccess & { readonly path: string }

/** A prepared disk of a QEMU guest. `under` and the fields of FileAccess are filled in when the guest starts. */
export type DiskFile = FileAccess & {
  readonly path: string
  readonly format: 'raw' | 'qcow2'
  /**
   * Present while the disk's base file is still being written. Until `base` exists, QEMU reads its content from
   * `socket`. `mode` is `early` if the base's image is still being downloaded, and `recorded` while the socket records
   * the guest's reads (disks/files/read-recorder.ts).
   */
  readonly served?: {
    readonly socket: string
    readonly base: string
    readonly mode?: 'early' | 'recorded' | undefined
  }
  /**
   * The disk's backing files, with the base last. If they are absent, QEMU follows the qcow2 headers and opens the
   * files with its defaults.
   */
  readonly under?: readonly OpenedFile[]
}

/** The socket and base of a disk that reads its incomplete base over NBD, with the disk's index in its VM. */
export type ServedDisk = NonNullable<DiskFile['served']> & { readonly index: number }

export type Accelerator = 'kvm' | 'tcg'

/** The address space of a guest that has PCI devices of its host (devices/address-space.ts). */
export type PciSpace = {
  /** The size of the window for 64-bit BARs. */
  readonly windowGiB: number
  /** The most address bits with which the devices work. */
  readonly bitsMax: number
}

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
  /** The NoCloud seed image, if the spec needs cloud-init. */
  readonly cloudInit?: string
  /** The kernel, initrd and kernel command line for a container that runs in a small VM (small-vm/). */
  readonly linux?: Readonly<Record<'kernel' | 'initrd' | 'options', string>>
  /** UEFI code and the guest's own copy of the variables, when the spec asks for uefi. */
  readonly firmware?: { readonly code: string; readonly variables: string }
  /** The folder with the state of the guest's TPM, if the spec has a TPM. */
  readonly tpm?: string
  /**
   * Present if QEMU inherits open tap devices for its NICs on bridges (taps.pl) and networks. `hasQueues` says whether
   * the taps are multiqueue (card-queues.ts).
   */
  readonly taps?: { readonly hasVhost: boolean; readonly hasQueues?: boolean }
  /** Present if the guest has PCI devices of this host. */
  readonly pci?: PciSpace
}
