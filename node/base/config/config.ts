/**
 * Reads the configuration of a peer. The order of precedence is: flags, GODWIT_* variables, the file of the fleet of hosts, the host's
 * own file, defaults. Each value has its origin. An invalid value or an unknown key is refused.
 */
import { existsSync, statfsSync } from 'node:fs'
import { availableParallelism, hostname, totalmem } from 'node:os'
import { dirname, join, resolve } from 'node:path'
import type { z } from 'zod'
import { type Failure, failureOf } from '../../../protocols/errors.ts'
import { MERGE_AFTER_MIB, MERGE_STEP_MIB, NAME_LENGTH_MAX } from '../../../protocols/limits.ts'
import { failed, ok, type Outcome } from '../../../protocols/outcome.ts'
import { DEFAULT_POOL } from '../../../protocols/pools.ts'
import { LEVEL } from '../../../storage/images/chunk-content.ts'
import {
  CONFIG_BYTES_MAX,
  CONFIG_KEYS,
  type ConfigKey,
  defaultConfigFile,
  defaultDataDir,
  defaultMarkDir,
  type Environment,
  type Flags,
  type Key,
  nested,
  OPERATOR_PORT_ABOVE,
  SOCKET_NAME,
  VIEWER_SOCKET,
  withHome,
} from './config-keys.ts'
import { FEATURE_LEVEL } from '../../../protocols/features.ts'
import { fileSchema, SCHEMAS } from './config-schema.ts'
import { lowerFirst } from '../text.ts'
import { readAtMost } from '../files.ts'
import { looksRemote, remotePathRefusal } from '../remote-paths.ts'

/**
 * The configuration's values by dotted key. An unset text is empty. An unused address or target is `off`, or `['off']`
 * if the key is a list.
 */
type Values = { readonly [K in Key]: Readonly<z.output<(typeof SCHEMAS)[K]>> }
type Outer<K> = K extends `${infer Section}.${string}` ? Section : K
type Section<S extends string> = {
  readonly [K in Key as K extends `${S}.${infer Inner}` ? Inner : never]: Values[K]
}
/** All values, nested as in the file. */
export type Config = { readonly [S in Outer<Key>]: S extends Key ? Values[S] : Section<S> }

/** The origin of each value: `flag --name`, `env GODWIT_NAME`, `file /etc/godwit/config.yaml`, `default`. */
type Origins = Readonly<Record<Key, string>>
/**
 * The result of reading the configuration. `typed` has the values of flags and variables, in the form that the file
 * would have.
 */
export type Read = {
  readonly config: Config
  readonly origins: Origins
  readonly file: string | undefined
  readonly typed: Typed
}
export type Typed = ReadonlyMap<Key, unknown>

/** The facts that defaults depend on; tests replace them. */
export type Machine = {
  readonly root: boolean
  readonly hostname: string
  readonly cpus: number
  readonly memoryMiB: number
  readonly cwd: string
  /** Whether the kernel supports IPv6, even if the host has no IPv6 address. */
  readonly hasIpv6: boolean
  diskGiB(folder: string): number
}

/** `sun_path` has 108 bytes with the closing zero. A longer path would be truncated. */
const SOCKET_PATH_BYTES_MAX = 107

export async function readConfig(
  flags: Flags,
  env: Environment,
  machine: Machine = thisMachine(),
  { withFleetFile = true } = {},
): Promise<Outcome<Read>> {
  const file = configFile(flags, env, machine)
  const written = file === undefined ? ok({}) : await readConfigFile(file)
  if (!written.ok) return written
  const fleetFile = fleetFileOf(flags, env, machine)
  const hasFleetFile = withFleetFile && existsSync(fleetFile)
  const ofFleet = hasFleetFile ? forFleet(await readConfigFile(fleetFile)) : ok({})
  if (!ofFleet.ok) return ofFleet
  const values = new Map<Key, unknown>()
  const asTyped = new Map<Key, unknown>()
  const origins = {} as Record<Key, string>
  for (const row of CONFIG_KEYS) {
    const typed = typedValue(row, flags, env, machine)
    if (!typed.ok) return typed
    if (typed.value !== undefined) {
      values.set(row.key, typed.value.value)
      asTyped.set(row.key, typed.value.written)
      origins[row.key] = typed.value.origin
      continue
    }
    const inFile = pick(written.value, row.key)
    const inFleet = pick(ofFleet.value, row.key)
    if (inFleet !== undefined) {
      values.set(row.key, inFleet)
      origins[row.key] = `file ${fleetFile}`
    } else if (inFile !== undefined && file !== undefined) {
      const text = row.kind === 'path' ? resolve(dirname(file), withHome(inFile as string, env)) : inFile
      const remote = whyRemote(row, inFile, text)
      if (remote !== undefined) return failed(remote)
      values.set(row.key, text)
      origins[row.key] = `file ${file}`
    } else {
      origins[row.key] = 'default'
    }
  }
  const config = complete(Object.fromEntries(values), env, machine)
  const longest =
    Buffer.byteLength(config.socket) < Buffer.byteLength(config.viewerSocket)
      ? config.viewerSocket
      : config.socket
  const bytes = Buffer.byteLength(longest)
  if (bytes > SOCKET_PATH_BYTES_MAX) {
    const why = `the path of socket ${longest} has ${bytes} bytes; up to ${SOCKET_PATH_BYTES_MAX} are possible`
    return failed({ code: 'USAGE', why, next: 'a shorter path: --socket PATH' })
  }
  const named = { 'store.pool': [config.store.pool], 'capacity.pools': Object.keys(config.capacity.pools) }
  for (const [key, names] of Object.entries(named)) {
    const unknown = names.find(
      (name) => !Object.hasOwn(config.pools, name) && (name !== DEFAULT_POOL || key !== 'store.pool'),
    )
    if (unknown !== undefined)
      return failed({
        code: 'USAGE',
        why: `${key}: the key pools has no ${unknown}`,
        next: 'godwit config show --origin',
      })
  }
  return ok({ config, origins, file, typed: asTyped })
}

export async function readConfigFile(file: string): Promise<Outcome<object>> {
  let text: Uint8Array
  try {
    text = await readAtMost(file, CONFIG_BYTES_MAX)
  } catch (error) {
    const missing = (error as NodeJS.ErrnoException).code === 'ENOENT'
    return failed(missing ? { code: 'USAGE', why: `${file}: no such file` } : failureOf(error))
  }
  return parseConfig(text, file)
}

export async function parseConfig(text: Uint8Array, file: string): Promise<Outcome<object>> {
  // The YAML parser is loaded only if there is a file, because it takes 4 MiB and 20 ms.
  const { parseYaml } = await import('./yaml.ts')
  return parseYaml({
    code: 'CONFIG_INVALID',
    file,
    text,
    bytesMax: CONFIG_BYTES_MAX,
    schema: fileSchema,
    hasDottedKeys: true,
  })
}

/** Returns the path of the configuration that a fleet of hosts writes, which is beside the host's own file. */
export function fleetFileOf(flags: Flags, env: Environment, machine: Machine): string {
  const own = configFile(flags, env, machine) ?? defaultConfigFile(env, machine.root)
  return `${own.replace(/\.ya?ml$/, '')}.fleet.yaml`
}

/** Refuses a configuration with a key that no fleet may set. */
export function forFleet(read: Outcome<object>): Outcome<object> {
  const barred =
    read.ok && CONFIG_KEYS.find(({ byFleet, key }) => !byFleet && pick(read.value, key) !== undefined)
  return barred
    ? failed({ code: 'USAGE', why: `${barred.key}: only a host's own configuration can set it` })
    : read
}

/** Returns the value of a dotted key in a nested configuration. */
export const pick = (from: object, key: Key): unknown =>
  key
    .split('.')
    .reduce<unknown>((at, step) => (at as Readonly<Record<string, unknown>> | undefined)?.[step], from)

export function thisMachine(): Machine {
  return {
    root: process.getuid?.() === 0,
    hostname: hostname(),
    cpus: availableParallelism(),
    memoryMiB: Math.floor(totalmem() / 1024 ** 2),
    cwd: process.cwd(),
    hasIpv6: existsSync('/proc/net/if_inet6'),
    diskGiB: diskOf,
  }
}

/** Converts the first part of a host name to a valid DNS label. */
export function labelOf(host: string): string {
  const short = host.split('.')[0] ?? ''
  const label = short
    .toLowerCase()
    .replaceAll(/[^a-z0-9]+/g, '-')
    .slice(0, NAME_LENGTH_MAX)
  return label.replaceAll(/^-+|-+$/g, '') || 'peer'
}

function configFile(flags: Flags, env: Environment, machine: Machine): string | undefined {
  const named = flags['config'] ?? env['GODWIT_CONFIG']
  if (typeof named === 'string' && named !== '') return resolve(machine.cwd, withHome(named, env))
  const usual = defaultConfigFile(env, machine.root)
  return existsSync(usual) ? usual : undefined
}

/** Returns a key's validated value from its flag, or else from its environment variable. */
function typedValue(
  row: ConfigKey,
  flags: Flags,
  env: Environment,
  machine: Machine,
): Outcome<{ value: unknown; written: unknown; origin: string } | undefined> {
  const typed = flags[row.flag]
  const said = typed ?? env[row.env]
  if (said === undefined || said === '') return ok(undefined)
  const name = typed === undefined ? row.env : `--${row.flag}`
  const refuse = (why: string): Outcome<never> => failed({ code: 'USAGE', why: `${name}: ${why}` })
  const twice = row.kind === 'labels' && typeof said !== 'boolean' ? keyGivenTwice(said) : undefined
  if (twice !== undefined) return refuse(`${twice} is given twice: a ${row.flag} has one value`)
  const value = fromText(row.kind, said, machine, env)
  const remote = whyRemote(row, [said].flat().at(-1), value)
  if (remote !== undefined) return failed(remote)
  const checked = SCHEMAS[row.key].safeParse(value)
  if (!checked.success) return refuse(lowerFirst(checked.error.issues[0]?.message ?? 'is refused'))
  return ok({
    value: checked.data,
    written: value,
    origin: `${typed === undefined ? 'env' : 'flag'} ${name}`,
  })
}

/** Refuses a path that names another machine. A local path of that name counts if it exists, so that its peer still starts. */
function whyRemote({ key, kind }: ConfigKey, written: unknown, local: unknown): Failure | undefined {
  if (kind !== 'path' || !looksRemote(String(written)) || existsSync(String(local))) return undefined
  const { next, why } = remotePathRefusal(String(written), String(local))
  return { code: 'USAGE', why: `${key}: ${why}`, next }
}

function fromText(
  kind: ConfigKey['kind'],
  said: string | readonly string[] | boolean,
  machine: Machine,
  env: Environment,
): unknown {
  if (typeof said === 'boolean') return said
  const texts = typeof said === 'string' ? [said] : said
  const words = wordsOf(said)
  const last = texts.at(-1) ?? ''
  switch (kind) {
    case 'text':
    case 'boolean':
      return last
    case 'path':
      return resolve(machine.cwd, withHome(last, env))
    case 'list':
      return words.filter((text) => text !== '')
    case 'number':
      return /^\d{1,15}$/.test(last) ? Number(last) : last
    case 'limits':
      return words.filter((text) => text !== '').map((rate) => ({ rate }))
    case 'labels':
      return Object.fromEntries(words.map((text) => split(text)))
    default:
      return kind satisfies never
  }
}

const wordsOf = (said: string | readonly string[]): string[] =>
  [said].flat().flatMap((text) => text.split(',').map((word) => word.trim()))

/** Returns the key of a label that is given with two different values, if there is one. */
function keyGivenTwice(said: string | readonly string[]): string | undefined {
  const keys = [...new Set(wordsOf(said))].map((word) => split(word)[0])
  return keys.find((key, at) => keys.indexOf(key) < at)
}

/** Splits `key=value`. Without `=` the value is undefined, which the schema refuses with the name of the label. */
function split(word: string): [string, unknown] {
  const at = word.indexOf('=')
  return at < 0 ? [word, undefined] : [word.slice(0, at), word.slice(at + 1)]
}

/** Returns the memory that a host keeps by default: for its system, the peer (150 MiB) and QEMU (some 50 MiB a guest). */
const reserveOf = ({ memoryMiB }: Machine): number =>
  Math.min(4_096, Math.max(512, Math.floor(memoryMiB / 16)))

/** Completes a configuration with the default of each key that is not given. */
function complete(given: Partial<Values>, env: Environment, machine: Machine): Config {
  const dataDir = given.dataDir ?? defaultDataDir(env, machine.root)
  // The peer listens on IPv4 and IPv6 whatever addresses the host has, because addresses may be assigned after the peer
  // has started.
  const listen = given.listen ?? ['/ip4/0.0.0.0/tcp/4710', ...(machine.hasIpv6 ? ['/ip6/::/tcp/4710'] : [])]
  const values: Values = {
    dataDir,
    markDir: defaultMarkDir(env, machine.root),
    joinDir: join(dirname(defaultConfigFile(env, machine.root)), 'join'),
    socket: join(dataDir, SOCKET_NAME),
    operatorGroup: '',
    viewerGroup: '',
    viewerSocket: VIEWER_SOCKET,
    name: labelOf(machine.hostname),
    listen,
    announce: [],
    joinListen: listen.map((address) => higher(address, 1)),
    bulkListen: listen.map((address) => higher(address, 2)),
    operatorListen: listen.map((address) => higher(address, OPERATOR_PORT_ABOVE)),
    'webSocket.url': 'off',
    'webSocket.listen': '127.0.0.1:4715',
    copyPorts: '4800-4999',
    tunnelPort: 4714,
    mdns: true,
    'http.listen': '127.0.0.1:4780',
    'http.tokens': 'required',
    'http.hosts': [],
    'http.certFile': '',
    'http.keyFile': given['http.certFile'] ?? '',
    'capacity.cpus': machine.cpus,
    'capacity.memoryMiB': machine.memoryMiB,
    'capacity.reservedMemoryMiB': given['capacity.memoryMiB'] === undefined ? reserveOf(machine) : 0,
    'capacity.diskGiB': given['capacity.diskGiB'] ?? machine.diskGiB(dataDir),
    'capacity.pools': {},
    pools: {},
    'store.pool': DEFAULT_POOL,
    'store.quota': '90%',
    'store.keyFiles': [],
    'store.level': LEVEL,
    'store.mergeAfter': MERGE_AFTER_MIB,
    'store.mergeStep': MERGE_STEP_MIB,
    labels: {},
    'raft.vote': true,
    'raft.uplink': '',
    'raft.levelMax': FEATURE_LEVEL,
    'torrent.listen': 'off',
    'transfer.limits': [],
    'transfer.timeZone': '',
    'transfer.yield': true,
    metered: false,
    monthlyBudget: 'off',
    billingDay: 1,
    loopbackPorts: [],
    bridges: [],
    folders: {},
    devices: {},
    offeredTo: {},
    'lan.interface': 'auto',
    'lan.public': false,
    guestAccess: 'mesh',
    signers: [],
    'upgrade.signers': [],
    'upgrade.osCommand': [],
    driver: 'auto',
    runtimes: {},
    witness: false,
    'hostShutdown.seconds': 180,
    'hostShutdown.kill': false,
    hostChecks: {},
    hostCheckSeconds: 60,
    'placement.command': [],
    'alerts.webhook': 'off',
    'alerts.slack': 'off',
    'alerts.discord': 'off',
    'alerts.ntfy': 'off',
    'alerts.gotify': 'off',
    'alerts.mailTo': [],
    'alerts.mailServer': 'smtp://localhost',
    'alerts.mailFrom': '',
    'alerts.syslog': 'off',
    'alerts.command': [],
    'alerts.diskFullDays': 3,
    'alerts.vmStarts': 3,
    'alerts.lostMinutes': 5,
    'alerts.clockMinutes': 2,
    'sleep.command': [],
    'sleep.interface': 'auto',
    'sleep.wakeCommand': [],
    'sleep.timeoutSeconds': 300,
    'traces.endpoint': 'off',
    'traces.headers': [],
    'log.level': 'info',
    ...given,
    ...((given.monthlyBudget ?? 'off') !== 'off' && { metered: true }),
    ...(given.witness === true && { driver: 'none' }),
  }
  const keyFiles = values['store.keyFiles'].map((file) => withHome(file, env))
  return nested(Object.entries<unknown>({ ...values, 'store.keyFiles': keyFiles })) as Config
}

/**
 * Adds `by` to the port of a multiaddr. Port 0, which means any free port, stays 0. A result above 65535 also becomes
 * 0.
 */
const higher = (address: string, by: number): string =>
  address.replace(/\/tcp\/(\d+)/, (_, port: string) => {
    const next = port === '0' ? 0 : Number(port) + by
    return `/tcp/${next > 65_535 ? 0 : next}`
  })

/**
 * Returns the size in GiB of the file system that holds the folder or its nearest existing parent, or 0 if that is
 * unknown.
 */
function diskOf(folder: string): number {
  for (let at = folder; ; at = dirname(at)) {
    try {
      const { bsize, blocks } = statfsSync(at)
      return Math.floor((bsize * blocks) / 1024 ** 3)
    } catch {
      if (at === dirname(at)) return 0
    }
  }
}
