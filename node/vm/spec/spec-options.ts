/**
 * Keys of a VM's spec that have one plain value. A row makes the key (spec.ts), its line in the docs, and a flag of its name for `vm create`
 * and `vm set`. A spec without the key has no value for it, so that older peers can read it. This file needs no zod, which the CLI would
 * have to load at every start.
 */

export type SpecOption = {
  /** The key's description in the reference of the spec and in the API. */
  readonly description: string
  /** The flag's description in `--help`. */
  readonly summary: string
  /** The summary of a flag `--no-KEY`, which removes the key. */
  readonly removal?: string
} & (
  | { readonly isSwitch: true }
  /** `word` is the placeholder for the value in `--help`. */
  | ({ readonly word: string } &
      /** `spellings` maps alternative words to the choices that they mean. */
      (
        | { readonly choices: readonly string[]; readonly spellings?: Readonly<Record<string, string>> }
        | { readonly min: number; readonly max: number }
        | { readonly pattern: RegExp; readonly advice: string; readonly lengthMax: number }
      ))
)

const NAME = {
  pattern: /^[a-z0-9]([a-z0-9-]*[a-z0-9])?$/,
  advice: 'use a-z, 0-9 and -, and begin and end with a letter or digit',
}

export const SPEC_OPTIONS = {
  project: {
    description: 'the project whose quota it uses, and whose operators may use it; default when absent',
    summary: 'the project that it belongs to',
    word: 'name',
    ...NAME,
    lengthMax: 63,
  },
  runtime: {
    description: 'what runs it: qemu, container, or the name of a driver program; qemu when absent',
    summary: 'what runs it: qemu, container, or a driver program',
    word: 'name',
    ...NAME,
    lengthMax: 32,
  },
  pool: {
    description:
      'the pool of its host that has its disks; default, the data folder, when absent. They change it when the guest is off',
    summary: 'keep its disks in this pool of its host; default is the data folder',
    word: 'name',
    ...NAME,
    lengthMax: 32,
  },
  isolation: {
    description:
      "of a container; process when absent, on the host's kernel. vm boots it as a small VM, which moves live",
    summary: "run a container on the host's kernel, or as a small VM",
    word: 'kind',
    choices: ['process', 'vm'],
  },
  arch: {
    description: 'architecture of the guest; x86-64 when absent. A container gets that of its image',
    summary: 'architecture of the guest',
    word: 'arch',
    choices: ['x86-64', 'arm64'],
    spellings: { amd64: 'x86-64', x86_64: 'x86-64', aarch64: 'arm64' },
  },
  os: {
    description:
      'windows: SATA disks and e1000e NICs unless they name others, a clock in local time, a USB tablet, and Hyper-V features under KVM; other when absent',
    summary: 'windows: give it the devices and the clock that Windows expects',
    word: 'system',
    choices: ['windows', 'other'],
    spellings: { linux: 'other' },
  },
  tpm: {
    description: 'a TPM 2.0, whose state goes wherever the disks go',
    summary: 'give it a TPM 2.0',
    isSwitch: true,
  },
  secureBoot: {
    description: "UEFI boots only what is signed with the keys of Microsoft or of the host's distribution",
    summary: 'let its UEFI firmware boot only signed programs',
    isSwitch: true,
  },
  uuid: {
    description:
      'SMBIOS UUID, to which licences may be bound; made from the VM id when absent, and for a copy',
    summary: 'the UUID that the guest sees',
    word: 'uuid',
    pattern: /^[0-9a-fA-F]{8}(-[0-9a-fA-F]{4}){3}-[0-9a-fA-F]{12}$/,
    advice: 'write a UUID, such as 123e4567-e89b-12d3-a456-426614174000',
    lengthMax: 36,
  },
  boot: {
    description: 'what the guest boots from first; disk when absent. If it cannot, it tries the other',
    summary: 'boot from this first',
    word: 'device',
    choices: ['disk', 'cdrom'],
  },
  freeze: {
    description:
      "backups and snapshots have the guest's agent freeze its file systems; true when absent. SQL Server's own backups may need false",
    summary: 'let backups and snapshots freeze its file systems; the default',
    isSwitch: true,
  },
  watchdog: {
    description: 'a watchdog device (i6300esb); a guest that has armed it and stops feeding it is restarted',
    summary: 'give it a watchdog device, and restart it when that fires',
    isSwitch: true,
  },
  readyWhen: {
    description:
      'what the VMs that depend on it wait for; that it runs when absent. healthy: its checks pass. done: it has shut down',
    summary: 'let the VMs that depend on it wait for this',
    removal: 'let them wait only until it runs',
    word: 'state',
    choices: ['healthy', 'done'],
  },
  expendable: {
    description:
      'true: `status` does not note that it has no copy outside its host. Its protection stays as it is',
    summary: 'accept that it has no copy outside its host, so that `status` does not name it',
    removal: 'let `status` name it again',
    isSwitch: true,
  },
  deletionLock: {
    description: 'true: `vm delete` is refused, also with `--force` or `--purge`',
    summary: 'lock it against deletion',
    removal: 'allow its deletion again',
    isSwitch: true,
  },
  barred: {
    description: 'why no host may start it, as after `vm transfer`. Only a stopped VM gets this key',
    summary: 'let nothing start it, for this reason',
    removal: 'let it start again: you are certain that it runs nowhere else',
    word: 'reason',
    pattern: /^[^\p{Cc}]+$/u,
    advice: 'write the reason in one line; `vm set --no-barred` removes it',
    lengthMax: 160,
  },
} as const satisfies Record<string, SpecOption>

export const wordsOf = ({ choices, spellings = {} }: Extract<SpecOption, { choices: unknown }>): string[] => [
  ...choices,
  ...Object.keys(spellings),
]

export type ValueOf<Option> = Option extends { readonly choices: readonly (infer Choice)[] }
  ? Choice
  : Option extends { readonly max: number }
    ? number
    : Option extends { readonly isSwitch: true }
      ? boolean
      : string

export const BUSES = ['virtio', 'scsi', 'sata'] as const
export const CARD_MODELS = ['virtio', 'e1000e'] as const
