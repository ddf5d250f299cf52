/** The keys of a container's spec (spec.ts). runtimes.ts says what its disks are. */
import { z } from 'zod'
import { NAME_SERVERS_MAX, SPEC_BYTES_MAX, VM_DEVICES_MAX } from '../../../protocols/limits.ts'
import { GRANTABLE, RESOURCE_LIMITS, signalOf } from '../containers/container-rights.ts'

/** The whole spec has a size limit too. These limits only let the error name the key that is too large. */
const WORDS_MAX = 256
const TEXT_MAX = 8_192
export const MOUNTS_MAX = 64

/** The schema of a text for a program. YAML reads `5432` and `true` as other types, so these are converted to text. */
export const word = z.preprocess(
  (value) => (typeof value === 'boolean' || Number.isSafeInteger(value) ? String(value) : value),
  z
    .string('must be text: put it in quotes')
    .max(TEXT_MAX)
    .refine((text) => !text.includes('\0'), 'a program cannot be given a zero byte'),
)
const words = z.array(word, 'must be a list of words: [sh, -c, "…"]').max(WORDS_MAX)

export const pathInside = z
  .string()
  .max(1_024)
  .overwrite((path) => path.replaceAll(/\/+/g, '/').replace(/(?<=.)\/$/, ''))
  .refine(
    (path) => path.startsWith('/') && !/\p{Cc}|\/\.\.?(\/|$)/u.test(path),
    'must be a path that begins with /, without . and ..',
  )

export const subpath = z
  .string()
  .max(1_024)
  .overwrite((path) =>
    path
      .split('/')
      .filter((step) => step !== '' && step !== '.')
      .join('/'),
  )
  .refine((path) => path !== '' && !/\p{Cc}|(^|\/)\.\.(\/|$)/u.test(path), 'must be a path without ..')

export const shortName = z
  .string()
  .regex(/^[a-z0-9]([a-z0-9-]{0,30}[a-z0-9])?$/, 'a name has up to 32 of a-z, 0-9 and -')

const mount = z
  .strictObject({
    path: pathInside.describe('where the container sees it'),
    text: z
      .string('must be text: put it in quotes')
      .max(SPEC_BYTES_MAX)
      .optional()
      .describe(
        'a file with this text, which every peer may read. What the container writes to it stays until the text changes',
      ),
    expand: z
      .boolean()
      .optional()
      .describe('`$(NAME)` in the text stands for that variable, which may be secret'),
    executable: z.boolean().optional().describe('the file is a program'),
    folder: shortName.optional().describe('a folder that its host names in `folders`; it stays on that host'),
    subpath: subpath.optional().describe('only this part of the folder'),
    tmpfs: z.literal(true).optional().describe('an empty folder in its memory'),
    readOnly: z.boolean().optional().describe('the container cannot write to it'),
  })
  .refine(
    ({ folder, text, tmpfs }) => [folder, text, tmpfs].filter((each) => each !== undefined).length === 1,
    'needs one of `text`, `folder` and `tmpfs`; a volume goes under `disks`',
  )

/** A folder of the host in a VM. */
export const vmMount = z.strictObject({
  folder: shortName.describe('a folder that its host names in `folders`, and the tag of its virtiofs'),
  subpath: subpath.optional().describe('only this part of the folder'),
  path: pathInside.optional().describe('where cloud-init mounts it at each boot'),
  readOnly: z.boolean().optional().describe('the guest cannot write to it'),
})

export const ipAddress = z.union([z.ipv4(), z.ipv6()], 'must be an IP address')
const hostName = z.string().regex(/^\w[\w.-]{0,252}$/, 'must be the name of a host')
const capability = z
  .string()
  .overwrite((name) => name.toUpperCase().replace(/^CAP_/, ''))
  .regex(/^[A-Z_]{3,32}$/, 'must be a capability, such as NET_ADMIN')
const resourceLimit = z.int().min(-1)

/** The keys that only a container on its host's kernel has. They need the feature level HOMELABS. */
export const KERNEL_KEYS = {
  init: z
    .boolean()
    .optional()
    .describe('a small init starts the command, passes signals on, and reaps orphans'),
  tty: z.boolean().optional().describe('the command gets a terminal instead of pipes'),
  restart: z
    .enum(['always', 'on-failure', 'no'])
    .optional()
    .describe('when the command starts again after it has ended; on-failure when absent'),
  stopSignal: word
    .refine((name) => signalOf(name) !== undefined, 'must be a signal, such as SIGINT')
    .optional()
    .describe("asks the command to end; the image's when absent"),
  stopSeconds: z
    .int()
    .min(0)
    .max(3_600)
    .optional()
    .describe('the command is killed this long after that signal; when absent, `vm stop` fails after 60 s'),
  after: z
    .array(
      z.strictObject({
        sidecar: shortName.optional().describe('the first container when absent'),
        until: z.enum(['started', 'healthy', 'done']).describe('done: it has ended with status 0'),
      }),
    )
    .max(16)
    .optional()
    .describe('the other containers of the spec for which it waits, for up to 5 minutes'),
  devices: z
    .array(z.string().regex(/^[a-z0-9-]{1,63}(:\/dev(\/\w[\w.:+@-]*)+)?$/, 'must be NAME or NAME:/dev/PATH'))
    .max(VM_DEVICES_MAX)
    .optional()
    .describe('render nodes, TUN and serial sticks that its host names, as NAME or NAME:/dev/PATH'),
  addCapabilities: z
    .array(capability.refine((name) => GRANTABLE.includes(name), `must be one of ${GRANTABLE.join(', ')}`))
    .max(64)
    .optional()
    .describe('further capabilities, such as NET_ADMIN. They hold only in its own namespaces'),
  dropCapabilities: z.array(capability).max(64).optional().describe('capabilities that it loses, or ALL'),
  noNewPrivileges: z.boolean().optional().describe('setuid programs give it no further rights'),
  readOnly: z.boolean().optional().describe('it can write only to its mounts'),
  sysctls: z
    .record(z.string().regex(/^net(\.[\w-]+)+$/, 'only the settings under net. belong to a container'), word)
    .optional()
    .describe('settings of its network, such as net.ipv4.ip_forward'),
  ulimits: z
    .partialRecord(z.enum(RESOURCE_LIMITS), z.tuple([resourceLimit, resourceLimit]))
    .optional()
    .describe('soft and hard limits by name, such as `nofile: [1024, 4096]`; -1 is no limit'),
  groups: z
    .array(word.pipe(z.string().regex(/^[\w.-]{1,64}$/)))
    .max(32)
    .optional()
    .describe('further groups of its user, as names or numbers'),
  shmMiB: z.int().min(1).optional().describe('size of /dev/shm; half of its memory when absent'),
  hostname: hostName.max(64).optional().describe("the VM's name when absent"),
  hosts: z
    .record(hostName, z.union([ipAddress, z.literal('host')], 'must be an IP address, or host'))
    .optional()
    .describe("lines of /etc/hosts, as NAME: ADDRESS; `host` is its host's address on the LAN"),
  nameServers: z
    .array(ipAddress)
    .max(NAME_SERVERS_MAX)
    .optional()
    .describe('DNS servers for the names that its networks do not have'),
  searchDomains: z.array(hostName).max(5).optional().describe('domains in which short names are looked up'),
  localTime: z.boolean().optional().describe("it gets its host's time zone"),
}

export const container = z.strictObject({
  entrypoint: words.optional().describe("replaces the image's entry point, and drops its command"),
  command: words.optional().describe("replaces the image's command: the arguments of the entry point"),
  expand: z
    .boolean()
    .optional()
    .describe('`$(NAME)` in the entry point and the command stands for that variable, which may be secret'),
  env: z
    .record(z.string().regex(/^[^=\s\p{Cc}]+$/u, 'the name of a variable has no = and no space'), word)
    .optional()
    .describe(
      'variables, over those of the image. Every peer may read them: secret ones go into `cloudInit.userData` as `NAME=value` lines',
    ),
  user: z
    .preprocess(
      (value) => (typeof value === 'number' ? String(value) : value),
      z.string().regex(/^[\w.-]{1,64}(:[\w.-]{1,64})?$/, 'must be USER or USER:GROUP, as names or numbers'),
    )
    .optional()
    .describe("USER or USER:GROUP; the image's when absent"),
  workdir: pathInside.optional().describe("folder in which the command starts; the image's when absent"),
  mounts: z.array(mount).max(MOUNTS_MAX).optional().describe('files, and folders that are no disks'),
  system: z
    .boolean()
    .optional()
    .describe('a system container, which boots its own init; true for an image of a root file system'),
  ...KERNEL_KEYS,
})
