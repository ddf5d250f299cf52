/**
 * VM spec, version 1: what an operator writes (`vm create`) and what the site's group stores.
 *
 * To add a key:
 *   1. Add a row to spec-options.ts, if its value is a choice, a number, a text or a switch. `vm create` and `vm set` get a flag for it.
 *   2. Apply it: keys that change the guest's hardware in node/drivers/qemu/command-line.ts. Then run `npm run docs`.
 *   3. Say in isolated-spec.ts whether the clone of a drill keeps it.
 * Logs, offers and grants carry the spec as one text, so the key reaches every host and site. A host of an older version does not
 * start a VM that has it (stored-spec.ts), so a site takes it only from a feature level on (spec-levels.ts).
 *
 * A list or a map is a row of `storedSpec` below instead, with a default or `optional()`, and has flags of its own
 * (node/cli/commands/vms/vm-flags.ts). Checks that involve other keys go into spec-checks.ts. A change counts from the guest's next start, unless
 * changed-spec.ts lists the key.
 * Never change the default of a released key: stored specs may omit it.
 */
import { z } from 'zod'
import {
  DISKS_MAX,
  HOST_DEVICES_MAX,
  LABELS_MAX,
  NAME_LENGTH_MAX,
  NETWORK_CONFIG_LENGTH_MAX,
  NICS_MAX,
  TAGS_MAX,
  USER_DATA_LENGTH_MAX,
  MEMORY_SLOTS,
  VM_DEVICES_MAX,
} from '../../../protocols/limits.ts'
import { BASE_MODEL, CPU_LEVELS, DEFAULT_LEVEL } from '../cpu-levels.ts'
import { disk, nic, plainName } from './spec-devices.ts'
import { SPEC_OPTIONS, type SpecOption, type ValueOf, wordsOf } from './spec-options.ts'
import { ownProtection } from './spec-protection.ts'
import { health } from './spec-health.ts'
import { placement } from './spec-placement.ts'
import { RESERVED_TAGS } from '../../../protocols/networks.ts'
import { QEMU } from '../runtimes.ts'
import { container, shortName, vmMount } from './spec-container.ts'
import { withSizeAlias } from './spec-size.ts'
import { NO_LIMIT, RESERVED_MIB } from '../containers/container-limits.ts'
import { settings } from './program-spec.ts'

export const MEMORY_MIB_MIN = 16
export const REVOKED_KEYS_MAX = 64

export const vmName = plainName

export const label = z
  .string()
  .max(NAME_LENGTH_MAX)
  .regex(/^[A-Za-z0-9_./-]+$/, 'a label has only letters, digits and _ . / -')

const cpuModel = z
  .string()
  .max(64)
  .regex(/^[A-Za-z0-9._-]+$/)
  // With `-cpu help` QEMU would print a list instead of starting the guest.
  .refine((model) => model !== 'help', 'help is not a CPU model')
  // CPU levels are accepted in upper case too, because Proxmox writes x86-64-v2-AES.
  .overwrite((model) => (CPU_LEVELS.has(model.toLowerCase()) ? model.toLowerCase() : model))

function schemaOf(option: SpecOption): z.ZodType {
  if ('isSwitch' in option) return z.boolean()
  if ('choices' in option)
    return z.enum(wordsOf(option)).overwrite((word) => option.spellings?.[word] ?? word)
  if ('max' in option) return z.int().min(option.min).max(option.max)
  return z.string().max(option.lengthMax).regex(option.pattern, option.advice)
}

const options = Object.fromEntries(
  Object.entries<SpecOption>(SPEC_OPTIONS).map(([key, option]) => [
    key,
    schemaOf(option).optional().describe(option.description),
  ]),
) as { [Key in keyof typeof SPEC_OPTIONS]: z.ZodOptional<z.ZodType<ValueOf<(typeof SPEC_OPTIONS)[Key]>>> }

/**
 * The schema for specs that are in a log already. They were cross-checked when they were created, so a new check cannot
 * break them.
 */
export const storedSpec = z.strictObject({
  version: z.literal(1).default(1).describe('version of this schema'),
  name: vmName.describe('unique in its site'),
  machine: z
    .literal([1, 2, 3, 4, 5])
    .optional()
    .describe(
      'layout of the virtual machine: which devices at which addresses; a new VM gets the newest that all hosts of the site have',
    ),
  cpus: z
    .int()
    .min(1)
    .max(256)
    .default(1)
    .describe('virtual CPUs. For a container it is a limit, and may be a fraction or `none`'),
  cpuLimit: z
    .union([z.number().min(0.01).max(256), z.literal(NO_LIMIT)], 'a container needs at least 0.01 CPUs')
    .optional()
    .describe('written for a `cpus` that is no whole number'),
  cpuModel: cpuModel
    .default(BASE_MODEL)
    .describe(
      `a level (${[...CPU_LEVELS.keys()].join(', ')}), or a CPU model of QEMU; a new VM gets ${DEFAULT_LEVEL} where all hosts of the site have it`,
    ),
  memoryMiB: z
    .int()
    .min(MEMORY_MIB_MIN)
    .max(16 * 1024 * 1024)
    .default(512)
    .describe(
      'memory in MiB, or `memory` with a unit. For a container it is a limit, and `memory` may be `none`',
    ),
  memoryLimit: z.literal(NO_LIMIT).optional().describe('written for `memory: none`'),
  reserve: withSizeAlias(
    'memory',
    z.strictObject({
      cpus: z.number().min(0).max(256).default(0).describe('CPUs, or a fraction of one'),
      memoryMiB: z
        .int()
        .min(0)
        .max(16 * 1024 * 1024)
        .default(RESERVED_MIB)
        .describe('memory in MiB, or `memory` with a unit'),
    }),
  )
    .optional()
    .describe(
      "what placement keeps free for a container on its host's kernel. A new one gets the defaults; all of its limits when absent",
    ),
  pluggedMiB: z
    .array(z.int().min(1))
    .max(MEMORY_SLOTS)
    .optional()
    .describe(
      'written by `vm set --now`, for saved memory: the parts of `memoryMiB` that were plugged in while the guest ran',
    ),
  pluggedCpus: z
    .int()
    .min(1)
    .max(255)
    .optional()
    .describe(
      'written by `vm set --now` from layout 5 on, for saved memory: how many of `cpus` were plugged in while the guest ran',
    ),
  bootedFrom: z
    .literal('network')
    .optional()
    .describe('written by `vm start --boot network`, for saved memory: the first NIC has a boot ROM'),
  firmware: z
    .enum(['bios', 'uefi'])
    .default('bios')
    .describe('firmware the guest boots with; `secureBoot` and arm64 imply uefi'),
  ...options,
  // The following spec keys are dropped at their default values, so that older peers can run the VM.
  project: options.project.overwrite((project) => (project === 'default' ? undefined : project)),
  runtime: options.runtime.overwrite((runtime) => (runtime === QEMU ? undefined : runtime)),
  arch: options.arch.overwrite((arch) => (arch === 'x86-64' ? undefined : arch)),
  os: options.os.overwrite((os) => (os === 'other' ? undefined : os)),
  tpm: options.tpm.overwrite((isOn) => (isOn === true ? isOn : undefined)),
  secureBoot: options.secureBoot.overwrite((isOn) => (isOn === true ? isOn : undefined)),
  freeze: options.freeze.overwrite((isOn) => (isOn === false ? isOn : undefined)),
  uuid: options.uuid.overwrite((uuid) => uuid?.toLowerCase()),
  isolation: options.isolation.overwrite((kind) => (kind === 'process' ? undefined : kind)),
  container: container.optional().describe('what a container runs'),
  sidecars: z
    .record(shortName, container.omit({ system: true }))
    .optional()
    .overwrite((all) => (Object.keys(all ?? {}).length === 0 ? undefined : all))
    .describe(
      'further containers by name, with the keys of `container`. They share its address, its limits and its volumes',
    ),
  settings: settings
    .optional()
    .describe('texts for the driver program that `runtime` names; every peer may read them'),
  disks: z
    .array(disk)
    .max(DISKS_MAX)
    .default([])
    .describe('disks, the first is booted from; at least one, but none with a driver program'),
  removedDisks: z
    .array(disk)
    .max(DISKS_MAX)
    .optional()
    .describe('written by `vm set`: the disks that were removed, for recovery points that still have them'),
  nics: z.array(nic).max(NICS_MAX).default([]).describe('NICs (network interfaces)'),
  devices: z
    .array(plainName)
    .max(VM_DEVICES_MAX)
    .refine((names) => new Set(names).size === names.length, 'a device is listed twice')
    .optional()
    .overwrite((names) => (names?.length === 0 ? undefined : names))
    .describe(
      "USB and PCI devices and whole disks, by the names that its host has given them. A container's go into `container.devices`",
    ),
  mounts: z
    .array(vmMount)
    .max(VM_DEVICES_MAX)
    .refine((all) => new Set(all.map(({ folder }) => folder)).size === all.length, 'a folder is listed twice')
    .optional()
    .overwrite((all) => (all?.length === 0 ? undefined : all))
    .describe('folders of its host that a VM gets through virtiofs'),
  pinnedBy: z
    .array(plainName)
    .max(HOST_DEVICES_MAX)
    .optional()
    .describe(
      'written by the site: those of its devices that are serial sticks or disks, and keep it on its host',
    ),
  stack: plainName
    .optional()
    .describe('written by `apply`: the project of the Compose file that describes it'),
  tags: z
    .array(
      plainName.refine(
        (tag) => !RESERVED_TAGS.includes(tag),
        `rules have their own meaning for ${RESERVED_TAGS.join(', ')}`,
      ),
    )
    .max(TAGS_MAX)
    .optional()
    .describe('names by which the rules of its networks select it'),
  services: z
    .array(plainName)
    .max(TAGS_MAX)
    .optional()
    .describe('names that it shares with other VMs: `NAME.internal` answers with the healthy ones'),
  cloudInit: z
    .strictObject({
      userData: z
        .string()
        .max(USER_DATA_LENGTH_MAX)
        .describe("kept by the VM's host alone; `vm show --user-data` prints it"),
      networkConfig: z
        .string()
        .max(NETWORK_CONFIG_LENGTH_MAX)
        .optional()
        .describe('network configuration; made from the nics when absent'),
      metaData: z.string().max(4_096).optional().describe('part of the spec, which every peer may read'),
      isClone: z
        .literal(true)
        .optional()
        .describe(
          'written by `vm copy`: the guest gets a new machine id, and DHCP knows it by its MAC address',
        ),
      run: z
        .int()
        .min(1)
        .optional()
        .describe('written by `vm set --user-data`: cloud-init runs again when this number changes'),
      revokedKeys: z
        .array(z.string().regex(/^[\w+/]{16,64}$/))
        .max(REVOKED_KEYS_MAX)
        .optional()
        .describe('written by `vm set --ssh-key`: a part of each key that the guest removes when it boots'),
    })
    .optional()
    .describe('NoCloud seed'),
  autostart: z.boolean().default(true).describe('start when the host boots, if it was wanted running'),
  dependsOn: z.array(vmName).max(32).default([]).describe('VMs of this site that must run first'),
  labels: z
    .record(label, z.string().max(NAME_LENGTH_MAX))
    .default({})
    .refine((labels) => Object.keys(labels).length <= LABELS_MAX, `at most ${LABELS_MAX} labels`)
    .describe('labels a host must carry'),
  placement: placement.optional().describe('rules for the choice of its host'),
  policy: z
    .enum(['autonomous', 'pinned'])
    .default('autonomous')
    .describe('pinned: the VM stays on its host, and every move is refused'),
  failover: z
    .enum(['manual', 'automatic', 'site'])
    .default('manual')
    .describe(
      'automatic: its standby starts it when its host is lost. It needs `protect.rpo: 0` and a witness or a third host. ' +
        'site: besides, the holder of its replica at another site starts it when its site is lost; it is frozen 30 s after its site is cut off',
    ),
  health: health.optional().describe('checks of the guest; a VM that keeps failing them is restarted'),
  protect: ownProtection
    .optional()
    .describe(
      "recovery points, replicas, a standby and backups; the site's rule when absent, and with `inherit` for the kinds that it does not set",
    ),
  applied: z
    .record(z.string().max(32), z.string().max(16))
    .optional()
    .describe(
      "written by `apply`: digests of the file's values, by which it tells changes by hand from its own",
    ),
})

export type VmSpec = z.infer<typeof storedSpec>

/**
 * The schema of a spec before placement. Without `machine` or `cpuModel` a new VM gets what the hosts of its site have
 * (new-machine.ts).
 */
export const unplaced = storedSpec.extend({ cpuModel: cpuModel.optional() })
export type NewSpec = z.infer<typeof unplaced>
