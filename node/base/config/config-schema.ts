/** Which values each configuration key takes, and the form of the configuration file. */
import { isIP } from 'node:net'
import { z } from 'zod'
import { parseListen } from '../../../migration/torrent/gateway.ts'
import { DEFAULT_POOL, POOL_NAME } from '../../../protocols/pools.ts'
import { BASELINE_LEVEL } from '../../../protocols/features.ts'
import {
  HOST_BRIDGES_MAX,
  HOST_CHECKS_MAX,
  HOST_FOLDERS_MAX,
  HOST_POOLS_MAX,
  LABELS_MAX,
  NAME_LENGTH_MAX,
  OFFER_PROJECTS_MAX,
  SIGNERS_MAX,
  DEVICE_TEXT_MAX,
  HOST_DEVICES_MAX,
} from '../../../protocols/limits.ts'
import { parseDays, parseRate, parseTime, type Rule } from '../../../protocols/rate/schedule.ts'
import { keyInLine } from '../../../protocols/signatures.ts'
import { PLAIN } from '../../../storage/files/chunks/frame-keys.ts'
import { type Key, nested } from './config-keys.ts'
import { webAddressOf } from '../typed-address.ts'
import { interfaceName } from './interface-name.ts'
import { parseBudget, parseBytes, parseQuota } from './quota.ts'
import { isTimeZone } from './wall-time.ts'
import { overlap, parseDevice } from './device-address.ts'

/**
 * The words that are accepted as booleans. YAML 1.1 reads yes, no, on and off as booleans, but YAML 1.2 reads them as
 * text.
 */
const SWITCHES: ReadonlyMap<unknown, boolean> = new Map(
  Object.entries({ true: true, yes: true, on: true, false: false, no: false, off: false }),
)
const boolean = z.preprocess((value) => SWITCHES.get(value) ?? value, z.boolean())
const orOff = <S extends z.ZodType>(schema: S) =>
  z.preprocess((value) => (value === false ? 'off' : value), schema)
/** Lets a list also be written as text without brackets: a single value, or values separated by commas. */
const listOf = <S extends z.ZodType>(schema: S) =>
  z.preprocess(
    (value) => (typeof value === 'string' ? value.split(',').map((each) => each.trim()) : value),
    schema,
  )
/** A size may have a unit, whatever the unit of the key: `memoryMiB: 16GiB`. */
const sizeIn = (unitBytes: number, max: number) =>
  z.preprocess((value) => {
    const bytes = typeof value === 'string' ? parseBytes(value) : undefined
    return bytes === undefined ? value : Math.floor(bytes / unitBytes)
  }, z.int().min(0).max(max))

/** Converts a string of digits to a number, because flags and variables give numbers as text. */
const numberIfDigits = (value: unknown): unknown =>
  typeof value === 'string' && /^\d+$/.test(value) ? Number(value) : value

const mergeSizeMiB = z
  .unknown()
  .transform((value) => sizeIn(1024 ** 2, 1024 ** 2).safeParse(numberIfDigits(value)).data ?? 0)
  .refine((mib) => mib >= 1, 'must be a size from 1MiB to 1TiB, such as 64MiB')

const DEVICE_FORMS =
  'must be usb:VENDOR:PRODUCT[:SERIAL], usb:BUS-PORT, pci:BUS:SLOT.FUNCTION, /dev/dri/renderD128, /dev/net/tun, or a path in ' +
  '/dev/serial/by-id or /dev/disk/by-id, as `godwit device scan` prints it'
const devices = z
  .record(z.string(), z.string(DEVICE_FORMS).max(DEVICE_TEXT_MAX).refine(parseDevice, DEVICE_FORMS))
  .refine((all) => Object.keys(all).length <= HOST_DEVICES_MAX, `at most ${HOST_DEVICES_MAX} devices`)
  .superRefine((named, context) => {
    const all = Object.entries(named)
    for (const [at, [name, address]] of all.entries()) {
      const refuse = (message: string): void => context.addIssue({ code: 'custom', path: [name], message })
      if (!/^[a-z0-9]([a-z0-9-]{0,61}[a-z0-9])?$/.test(name))
        refuse('the name of a device has only a-z, 0-9 and -')
      const [other] = all.slice(0, at).find(([, earlier]) => overlap(earlier, address)) ?? []
      if (other !== undefined) refuse(`${name} and ${other} may be the same device`)
    }
  })

const poolName = z.string().regex(POOL_NAME, 'the name of a pool has at most 32 of a-z, 0-9 and -')
const pools = z
  .record(
    z.string(),
    z
      .string('must be name=path')
      .max(1_024)
      .regex(/^\/[^\n]*$/, 'must be an absolute path'),
  )
  .refine((all) => Object.keys(all).length <= HOST_POOLS_MAX, `at most ${HOST_POOLS_MAX} pools`)
  .refine(
    (all) => new Set(Object.values(all)).size === Object.keys(all).length,
    'two pools have the same path',
  )
  .superRefine((named, context) => {
    for (const name of Object.keys(named)) {
      const message =
        name === DEFAULT_POOL
          ? `${name} is the name of dataDir`
          : poolName.safeParse(name).error?.issues[0]?.message
      if (message !== undefined) context.addIssue({ code: 'custom', path: [name], message })
    }
  })

const ADDRESSES_MAX = 16
/** The most encryption keys of the store, counting the current key and earlier keys. */
const KEY_FILES_MAX = 8

const path = z.string().min(1).max(4_096)
/** A Unix group by name or number. YAML parses a numeric group as a number, so it is converted to text. */
const unixGroup = z.preprocess(
  (value) => (typeof value === 'number' ? String(value) : value),
  z.string().regex(/^[A-Za-z0-9_][A-Za-z0-9_.@-]{0,63}$/, 'must be the name or number of a Unix group'),
)
const label = z.string().regex(/^[A-Za-z0-9_./-]{1,63}$/, 'a label is letters, digits and _ . / -')
const multiaddr = z
  .string()
  .max(256)
  .refine(isMultiaddr, 'must be a multiaddr with a TCP port: /ip4/0.0.0.0/tcp/4710')
const addresses = z.array(multiaddr).max(ADDRESSES_MAX)
const someAddresses = listOf(addresses.min(1))

const alertTarget = (isValid: (text: string) => boolean, form: string) =>
  orOff(
    z
      .string()
      .max(2_048)
      .refine((text) => text === 'off' || isValid(text), `must be ${form}, or off`),
  )
const mailAddress = z
  .email({ pattern: z.regexes.html5Email, error: 'must be a mail address: ops@example.org' })
  .max(254)
/** The most recipients of alert mails. Each recipient gets a separate mail. */
const RECIPIENTS_MAX = 16

/** The most driver programs on a host. The limit is low, because every telemetry sample of the host lists them. */
const RUNTIMES_MAX = 16

/** The most rules in `transfer.limits`. Each rule is evaluated every few seconds. */
const LIMITS_MAX = 32
const parsed = <T>(parse: (text: string) => T | undefined, otherwise: string) =>
  z.string().transform((text, context) => {
    const value = parse(text)
    if (value !== undefined) return value
    context.addIssue(otherwise)
    return z.NEVER
  })
const rate = parsed(parseRate, 'must be a rate of at least 64kbit: 20Mbit, 5MB or 4.5MiB')
const time = parsed(parseTime, "must be a time, in quotes: '08:00'")
const days = parsed(parseDays, 'must be days: mon-fri, or sat,sun')
const transferLimit = z
  .strictObject({
    rate: rate.optional(),
    up: rate.optional(),
    down: rate.optional(),
    to: z
      .string()
      .regex(
        /^(\*|[a-z0-9][a-z0-9-]*(\/[a-z0-9][a-z0-9-]*)?)$/,
        'must be other-sites, outside, *, a site, or site/peer',
      )
      .default('other-sites'),
    from: time.optional(),
    until: time.optional(),
    days: days.optional(),
  })
  .refine((limit) => (limit.from === undefined) === (limit.until === undefined), 'from and until go together')
  .refine(
    (limit) => (limit.rate ?? limit.up ?? limit.down) !== undefined,
    'a rate is missing: rate, up or down',
  )
  .transform(({ rate: both, up = both, down = both, ...rest }): Rule => ({ ...rest, up, down }))

function isPortRange(text: string): boolean {
  const [, first, last] = /^([1-9]\d{0,4})-(\d{1,5})$/.exec(text) ?? []
  return Number(first) <= Number(last) && Number(last) <= 65_535
}

/**
 * A program and its arguments. A shell command line is refused here, because it would fail only much later, such as
 * after the host has given up its VMs.
 */
const command = listOf(
  z
    .array(z.string().min(1).max(4_096))
    .max(64)
    .refine(
      ([program = '', ...words]) => words.length > 0 || !program.includes(' '),
      'must be a list of words, because no shell runs: [systemctl, poweroff]',
    ),
)

const publicKeys = listOf(
  z
    .array(
      z
        .string()
        .refine(keyInLine, 'must be a public key as godwit signer create prints it: ssh-ed25519 AAAA...'),
    )
    .max(SIGNERS_MAX),
)

/** Schemas of single keys, for flags and variables. The form of the file and the type `Config` follow from them. */
export const SCHEMAS = {
  dataDir: path,
  markDir: path,
  joinDir: path,
  socket: path,
  operatorGroup: unixGroup,
  viewerGroup: unixGroup,
  viewerSocket: path,
  guestAccess: z.enum(['mesh', 'site']),
  signers: publicKeys,
  'upgrade.signers': publicKeys,
  'upgrade.osCommand': command,
  name: z
    .string()
    .max(NAME_LENGTH_MAX)
    .regex(/^[a-z0-9]([a-z0-9-]*[a-z0-9])?$/, 'a name is a-z, 0-9 and -, not at its ends'),
  listen: someAddresses,
  announce: listOf(addresses),
  joinListen: someAddresses,
  bulkListen: orOff(listOf(z.union([z.tuple([z.literal('off')]), addresses.min(1)]))),
  operatorListen: orOff(listOf(z.union([z.tuple([z.literal('off')]), addresses.min(1)]))),
  'webSocket.url': orOff(
    z
      .string()
      .max(256)
      .refine(
        (text) => text === 'off' || webAddressOf(text) !== undefined,
        'must be https://HOST or https://HOST:PORT without a path, or off',
      ),
  ),
  'webSocket.listen': z
    .string()
    .max(256)
    .refine((text) => text !== 'off' && isHttpAddress(text), 'must be address:port, such as 127.0.0.1:4715'),
  tunnelPort: z.int().min(1).max(65_535),
  copyPorts: z.string().refine(isPortRange, 'must be a range of ports: 4800-4999'),
  mdns: boolean,
  'http.listen': orOff(z.string().max(256).refine(isHttpAddress, 'must be address:port, or off')),
  // A file of release 0.3.0 may say `auto`, which must not keep an upgraded peer from starting.
  'http.tokens': z.preprocess(
    (value) => (value === 'auto' ? 'required' : value),
    orOff(z.enum(['required', 'off'])),
  ),
  'http.hosts': listOf(
    z
      .array(
        z
          .string()
          .regex(/^[\w.-]{1,253}$|^[\da-f:]{2,39}$/i, 'must be a host name, without a port: ops.example.org'),
      )
      .max(ADDRESSES_MAX),
  ),
  'http.certFile': path,
  'http.keyFile': path,
  'capacity.cpus': z.int().min(0).max(4_096),
  'capacity.memoryMiB': sizeIn(1024 ** 2, 64 * 1024 ** 2),
  'capacity.reservedMemoryMiB': sizeIn(1024 ** 2, 64 * 1024 ** 2),
  'capacity.diskGiB': sizeIn(1024 ** 3, 1024 ** 2),
  'capacity.pools': z.record(z.string(), z.preprocess(numberIfDigits, sizeIn(1024 ** 3, 1024 ** 2))),
  pools,
  'store.pool': poolName,
  'store.quota': orOff(
    z
      .string()
      .max(32)
      // A bare number is a percentage. Read as GiB, it could be so small a quota that the disks kept from VMs that have
      // moved away are deleted.
      .transform((text) => (/^\d{1,2}$|^100$/.test(text) ? `${text}%` : text))
      .refine((text) => parseQuota(text) !== undefined, 'must be a size (200GiB), a part (80%), or off'),
  ),
  'store.keyFiles': listOf(
    z
      .array(z.string().max(4_096).refine(isKeyFile, 'must be the absolute path of a file, or plain'))
      .max(KEY_FILES_MAX),
  ),
  'store.level': z.int().min(1).max(19),
  'store.mergeAfter': mergeSizeMiB,
  'store.mergeStep': mergeSizeMiB,
  labels: z
    .record(label, z.string('must be key=value').max(NAME_LENGTH_MAX))
    .refine((labels) => Object.keys(labels).length <= LABELS_MAX, `at most ${LABELS_MAX} labels`),
  'raft.vote': boolean,
  'raft.uplink': label,
  'raft.levelMax': z
    .int()
    .min(
      BASELINE_LEVEL,
      `must be at least ${BASELINE_LEVEL}, because this release cannot work at a lower feature level`,
    ),
  'torrent.listen': orOff(
    z
      .string()
      .max(256)
      .refine((text) => text === 'off' || parseListen(text) !== undefined, 'must be address:port, or off'),
  ),
  'transfer.limits': z.array(transferLimit).max(LIMITS_MAX),
  'transfer.timeZone': z.string().max(64).refine(isTimeZone, 'must be a time zone: Europe/Berlin'),
  'transfer.yield': boolean,
  metered: boolean,
  monthlyBudget: orOff(
    z
      .string()
      .max(32)
      .refine(
        (text) => text === 'off' || parseBudget(text) !== undefined,
        'must be a size with its unit (500MB, 1.5GB, 2GiB), or off',
      ),
  ),
  // The day is at most 28, so that every month has it.
  billingDay: z.int().min(1).max(28),
  folders: z
    .record(
      z.string().regex(POOL_NAME, 'the name of a folder has at most 32 of a-z, 0-9 and -'),
      z
        .string('must be name=path')
        .max(1_024)
        .regex(/^\/[^\n]*$/, 'must be an absolute path'),
    )
    .refine((all) => Object.keys(all).length <= HOST_FOLDERS_MAX, `at most ${HOST_FOLDERS_MAX} folders`),
  loopbackPorts: listOf(z.array(z.preprocess(numberIfDigits, z.int().min(1).max(65_535))).max(256)),
  bridges: listOf(z.array(interfaceName).max(HOST_BRIDGES_MAX)),
  devices,
  offeredTo: z.record(
    z.string(),
    z.preprocess(
      (value) => (typeof value === 'string' ? value.trim().split(/[+,\s]+/) : value),
      z
        .array(z.string().regex(/^(\*|[a-z0-9-]{1,63})$/, 'must be the name of a project, or *'))
        .max(OFFER_PROJECTS_MAX),
    ),
  ),
  'lan.interface': orOff(interfaceName),
  'lan.public': boolean,
  driver: z.enum(['auto', 'kvm', 'tcg', 'none']),
  runtimes: z
    .record(
      z.string(),
      z
        .string('must be name=/path/of/program')
        .max(4_096)
        .startsWith('/', 'must be the absolute path of a program'),
    )
    .refine(
      (all) =>
        Object.keys(all).every((name) =>
          /^(?!(qemu|container)$)[a-z0-9]([a-z0-9-]{0,30}[a-z0-9])?$/.test(name),
        ),
      'a name has up to 32 of a-z, 0-9 and -, and is neither qemu nor container',
    )
    .refine((all) => Object.keys(all).length <= RUNTIMES_MAX, `at most ${RUNTIMES_MAX} runtimes`),
  witness: boolean,
  // Systemd forces a shutdown after 30 minutes.
  'hostShutdown.seconds': z.int().min(0).max(1_500),
  'hostShutdown.kill': boolean,
  hostChecks: z
    .record(
      z.string().regex(POOL_NAME, 'the name of a check has at most 32 of a-z, 0-9 and -'),
      command.refine((words) => words.length > 0, 'must name a program'),
    )
    .refine((all) => Object.keys(all).length <= HOST_CHECKS_MAX, `at most ${HOST_CHECKS_MAX} checks`),
  hostCheckSeconds: z.int().min(1).max(86_400),
  'placement.command': listOf(z.array(z.string().min(1).max(4_096)).max(64)),
  'alerts.webhook': alertTarget(isWebUrl, 'a URL, https://…'),
  'alerts.slack': alertTarget(isWebUrl, 'a URL, https://hooks.slack.com/services/…'),
  'alerts.discord': alertTarget(isWebUrl, 'a URL, https://discord.com/api/webhooks/…'),
  'alerts.ntfy': alertTarget(
    (text) => isWebUrl(text) && new URL(text).pathname !== '/',
    'the URL of a topic, https://ntfy.sh/TOPIC',
  ),
  'alerts.gotify': alertTarget(
    (text) => isWebUrl(text) && new URL(text).searchParams.has('token'),
    'a URL with a token, https://HOST/message?token=TOKEN',
  ),
  'alerts.mailTo': listOf(z.array(mailAddress).max(RECIPIENTS_MAX)),
  'alerts.mailServer': z
    .string()
    .max(2_048)
    .refine(
      (text) => isServer(text, /^smtps?:$/, /^(\?starttls=(on|off))?$/),
      'must be smtp://[USER:PASSWORD@]HOST[:PORT], or smtps://…; in a password write / # ? as %2F %23 %3F',
    ),
  'alerts.mailFrom': mailAddress,
  'alerts.syslog': alertTarget(
    (text) => text.startsWith('/') || isServer(text, /^(udp|tcp|tls):$/, /^$/),
    '/dev/log, or tcp://, tls:// or udp:// and HOST[:PORT]',
  ),
  'alerts.command': listOf(z.array(z.string().min(1).max(4_096)).max(64)),
  'alerts.diskFullDays': z.int().min(0).max(7),
  'alerts.vmStarts': z.int().min(0).max(100),
  'alerts.lostMinutes': z.int().min(0).max(1_440),
  'alerts.clockMinutes': z.int().min(0).max(1_440),
  'sleep.command': command,
  'sleep.interface': interfaceName,
  'sleep.wakeCommand': command,
  'sleep.timeoutSeconds': z.int().min(30).max(3_600),
  'traces.endpoint': alertTarget(
    (text) => isWebUrl(text) && !/[@?]/.test(text),
    'a URL without login and query, http://HOST:4318',
  ),
  'traces.headers': listOf(
    z
      .array(
        z
          .string()
          .max(4_096)
          .regex(/^[\w-]+=[ -~]+$/, 'must be NAME=VALUE'),
      )
      .max(16),
  ),
  'log.level': z.enum(['debug', 'info', 'warn', 'error']),
} as const satisfies Record<Key, z.ZodType>

/** Expands the shorthand `http: off` to `http: { listen: off }`, to match the flag `--http`. */
const listenAlone = (value: unknown): unknown =>
  typeof value === 'string' || value === false ? { listen: value } : value

/** Builds the schema of one mapping in the file. Every key is optional. */
function section(keys: Readonly<Record<string, z.ZodType | Record<string, z.ZodType>>>): z.ZodType<object> {
  const shape = Object.entries(keys).map(([key, inner]) => {
    if (inner instanceof z.ZodType) return [key, inner.optional()] as const
    return [
      key,
      ('listen' in inner ? z.preprocess(listenAlone, section(inner)) : section(inner)).optional(),
    ] as const
  })
  return z.strictObject(Object.fromEntries(shape))
}

export const fileSchema = z.preprocess(
  (value) => value ?? {},
  section(nested(Object.entries<z.ZodType>(SCHEMAS))),
)

function isMultiaddr(text: string): boolean {
  const [, kind = '', host = '', port = ''] =
    /^\/(ip4|ip6|dns|dns4|dns6)\/([^/]+)\/tcp\/(\d{1,5})$/.exec(text) ?? []
  if (port === '' || Number(port) > 65_534) return false
  return kind.startsWith('dns') ? /^[A-Za-z0-9.-]+$/.test(host) : isIP(host) === Number(kind.slice(2))
}

function isKeyFile(text: string): boolean {
  return /^(\/|~\/|\$HOME\/|\$\{HOME\}\/)/.test(text) || text === PLAIN
}

function isWebUrl(text: string): boolean {
  const url = URL.parse(text)
  return url?.protocol === 'https:' || url?.protocol === 'http:'
}

/** Returns whether the text is a URL with a host, without a path, and with an allowed scheme and query. */
function isServer(text: string, schemes: RegExp, queries: RegExp): boolean {
  const url = URL.parse(text)
  if (url === null || url.hostname === '' || url.pathname.length > 1 || url.hash !== '') return false
  return schemes.test(url.protocol) && queries.test(url.search)
}

function isHttpAddress(text: string): boolean {
  if (text === 'off') return true
  const [, v6, v4, port = ''] = /^(?:\[([^\]]+)\]|([^:]+)):(\d{1,5})$/.exec(text) ?? []
  return Number(port) <= 65_535 && (isIP(v6 ?? '') === 6 || isIP(v4 ?? '') === 4 || v4 === 'localhost')
}
