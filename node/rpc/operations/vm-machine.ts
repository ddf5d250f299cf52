/** Operations that change a VM's spec, or tell what specs a host can run (operations.ts). */
import { z } from 'zod'
import { protectionInForce, ruleChange } from '../../vm/spec/spec-protection.ts'
import { withSite } from '../views.ts'
import { awaited, changesVm, earlier, flag, named, nothing, type Rows, ruleDryRun, supposed } from './row.ts'

const offers = z.array(
  z.object({
    name: z.string(),
    kind: z.string(),
    path: z.string(),
    node: z.string().optional(),
    projects: z.array(z.string()),
    fault: z.string().optional(),
  }),
)

const abilities = z.object({
  machines: z.array(z.number()).describe('layouts of virtual machines'),
  uefi: z.boolean(),
  v2: z.boolean().describe('whether guests can have a CPU of the level x86-64-v2'),
  cpuLevels: z.array(z.string()).optional().describe('CPU levels that guests can have, the highest last'),
  bridges: z.array(z.string()),
  deniedBridges: z.array(z.string()).optional().describe('bridges that guests may not join'),
  vlans: z.array(z.string()).describe('bridges that keep VLANs apart'),
  deviceFaults: z
    .array(z.object({ device: z.string(), why: z.string() }))
    .optional()
    .describe('its named devices that no guest can have now'),
  arch: z.string().optional().describe('of the host: x86_64 or aarch64'),
  hardware: z
    .array(z.string())
    .optional()
    .describe('what guests can have of x86-64, arm64, arm64-uefi, secure-boot, tpm and virtiofs'),
  networks: z
    .object({ lacks: z.array(z.string()), lans: z.array(z.string()) })
    .optional()
    .describe('what the host lacks for networks (root, or packages), and its IPv4 subnets'),
  folders: z.array(z.string()).optional().describe('names of its folders that containers may mount'),
  offers: offers.optional().describe('its folders and devices, with the projects that may have each'),
  lan: z
    .object({ lacks: z.string().optional(), isBridge: z.boolean(), projects: z.array(z.string()) })
    .optional()
    .describe('why no guest can be on its LAN, and the projects whose operators may put one there'),
  noFilter: z.string().optional().describe('why the NICs on its bridges can have no rules'),
  reservedMemoryMiB: z.number().optional().describe('memory that new and growing VMs leave to the host'),
  runtimes: z
    .array(z.object({ name: z.string(), lacks: z.string().optional() }))
    .optional()
    .describe('its runtimes besides QEMU, and why one can start nothing now'),
})

const keys = z.array(z.string())

export const VM_MACHINE = {
  'vm.set': {
    params: named.extend({
      changes: z
        .record(z.string().max(64), z.unknown())
        .describe('merge patch (RFC 7396) for the spec: null removes a key'),
      dryRun: flag,
      awaited,
      earlier,
      sidecar: z.string().max(32).optional().describe('the sidecar that `newestImage` means'),
      newestImage: z
        .literal(true)
        .optional()
        .describe('a container gets the newest version of its image, also under the same name'),
      newestKernel: z.literal(true).optional().describe('the same for its kernel'),
      ifPluggable: z
        .literal(true)
        .optional()
        .describe('refuse what `vm.plug` could not give to a guest that runs'),
      ifDigest: z
        .string()
        .max(64)
        .optional()
        .describe('SHA-256 of the spec that the changes were made for; they are refused if it has changed'),
      /** Set between peers, for those of release 0.3.0 (node/features/older-peers/forwarded-requests.ts). It has no effect here. */
      intact: z.literal(true).optional(),
    }),
    answer: z.object({
      id: z.string(),
      name: z.string(),
      site: z.string().optional(),
      state: z.string(),
      atOnce: keys.describe('keys of the spec whose new values count now'),
      atNextStart: keys.describe('keys whose new values the guest gets when it starts next'),
      waitsFor: z
        .string()
        .optional()
        .describe('its host, if that is unreachable: it has the old spec until it is back'),
      warnings: z
        .array(z.string())
        .optional()
        .describe('new rules that its host breaks, and what delays its start or disarms another VM'),
      protect: protectionInForce
        .optional()
        .describe('of a dry run that changes `protect`: the rule that would be in force'),
      supposed,
      withSite,
    }),
    kind: 'vm-changed',
    ...changesVm,
  },
  /** Changes a VM's protection rule, which includes regular backups. Concurrent changes do not overwrite each other. */
  'vm.protect': {
    params: named.extend({ ...ruleChange.shape, dryRun: ruleDryRun }),
    answer: protectionInForce.extend({ vm: z.string() }),
    kind: 'protection',
    ...changesVm,
  },
  /** Gives a running guest the changes that wait for its next start. */
  'vm.plug': {
    params: named.extend({
      keys: z.array(z.string().max(64)).max(64).default([]).describe('of the spec; empty for all'),
    }),
    answer: z.object({ keys: keys.describe('those that the guest has got; none if it is off') }),
    kind: 'vm-plugged',
    ...changesVm,
  },
  /** Lists the folders and devices of the hosts of this peer's site. A host that does not answer is left out. */
  'host.offers': {
    params: nothing,
    answer: z.array(z.object({ host: z.string(), offers })),
    kind: 'host-offers',
    changes: false,
  },
  'host.abilities': {
    params: nothing,
    answer: z.object({
      abilities: abilities.optional(),
      latest: z.number().describe('the newest layout that all peers of the mesh know'),
    }),
    kind: 'host-abilities',
    changes: false,
    askers: 'mesh',
  },
} as const satisfies Rows
