/** Finds the control socket and the data folder. Loads the configuration code only if a file may name them. */
import {
  accessSync,
  chmodSync,
  constants,
  existsSync,
  readFileSync,
  type Stats,
  statSync,
  writeFileSync,
} from 'node:fs'
import { dirname, join, resolve } from 'node:path'
import {
  CONFIG_BYTES_MAX,
  defaultConfigFile,
  defaultDataDir,
  type Flags,
  SOCKET_NAME,
  VIEWER_SOCKET,
  withHome,
} from '../base/config/config-keys.ts'
import { failureOf } from '../../protocols/errors.ts'
import type { Read } from '../base/config/config.ts'
import type { Log } from '../base/log.ts'
import type { Endpoint } from '../endpoints/control/client.ts'
import type { Io } from './invocation.ts'
import type { Remote } from './remote.ts'
import { must } from '../../protocols/outcome.ts'

type PeerLocation = {
  readonly socket: Endpoint
  readonly dataDir: string
  /** The fallback socket for users who may not open `socket`. Absent if the user named a socket. */
  readonly viewerSocket?: string
}

/** The file from which users who cannot read root's configuration learn where the sockets of root's peer are. */
const LOCATION_FILE = '/run/godwit-sockets.json'

export async function locate(flags: Flags, io: Io): Promise<PeerLocation> {
  const remote = await remoteOf(io)
  // A remote peer's data folder is not on this machine, so `/` is a placeholder.
  return remote === undefined ? locateHere(flags, io) : { socket: remote, dataDir: '/' }
}

/** The peer that was named with --peer. Undefined for commands to the peer of this host. */
export async function remoteOf(io: Io): Promise<Remote | undefined> {
  const host = io.env['GODWIT_PEER'] ?? ''
  if (host === '') return undefined
  const { Remote: Named } = await import('./remote.ts')
  return new Named(io, host)
}

async function locateHere(flags: Flags, { cwd, env }: Io): Promise<PeerLocation> {
  const said = (flag: string, variable: string): string | undefined => {
    const text = flags[flag] ?? (env[variable] || undefined)
    return typeof text === 'string' ? resolve(cwd, withHome(text, env)) : undefined
  }
  const root = process.getuid?.() === 0
  const socket = said('socket', 'GODWIT_SOCKET')
  const dataDir = said('data-dir', 'GODWIT_DATA_DIR')
  if (socket !== undefined) return { socket, dataDir: dataDir ?? dirname(socket) }
  const named = said('config', 'GODWIT_CONFIG')
  if (named === undefined && !mayMoveSocket(defaultConfigFile(env, root))) {
    const folder = dataDir ?? defaultDataDir(env, root)
    const own = { socket: join(folder, SOCKET_NAME), dataDir: folder, viewerSocket: VIEWER_SOCKET }
    if (root || dataDir !== undefined || existsSync(own.socket)) return own
    return (await peerOfRoot(env)) ?? own
  }
  const running = dataDir === undefined && runningPeerOf(named ?? defaultConfigFile(env, root))
  if (running) return running
  const { readConfig } = await import('../base/config/config.ts')
  // Only --config and --data-dir matter for finding the socket, because the running peer has its own configuration.
  const { config, 'data-dir': folder } = flags
  return must(await readConfig({ config, 'data-dir': folder }, env)).config
}

/**
 * Returns whether a configuration file may set the socket or the data folder. Only then is the configuration code
 * loaded, which takes 0.1 s of CPU.
 */
function mayMoveSocket(file: string): boolean {
  if (!existsSync(file)) return false
  try {
    // NUL bytes and backslashes match too, because UTF-16 or escapes could hide `socket` or `dataDir` in the
    // configuration file.
    return !isSmallFile(statSync(file)) || /socket|dataDir|\0|\\/i.test(readFileSync(file, 'latin1'))
  } catch {
    return true
  }
}

/** Anything else, such as a device or a disk image, is left to the parser, which reads only up to its limit. */
const isSmallFile = (stats: Stats): boolean => stats.isFile() && stats.size <= CONFIG_BYTES_MAX

/**
 * Finds the running peer without parsing its configuration file, if the file sets `dataDir` on a plain line and no
 * socket. Returns undefined if the file has changed since the peer started, because it may then have a mistake that
 * parsing would report.
 */
function runningPeerOf(file: string): PeerLocation | undefined {
  try {
    const stats = statSync(file)
    // A pipe is not read here, because it can be read only once.
    const text = isSmallFile(stats) ? readFileSync(file, 'utf8').replaceAll(/^\s*#.*$/gm, '') : ''
    const [line = '', , folder] = /^dataDir: +(["']?)([\w./-]+)\1(?: +#.*)? *$/m.exec(text) ?? []
    if (folder === undefined || /\bsocket|dataDir|\\/.test(text.replace(line, ''))) return undefined
    const dataDir = resolve(dirname(file), folder)
    const socket = join(dataDir, SOCKET_NAME)
    accessSync(socket, constants.W_OK)
    return stats.ctimeMs < statSync(socket).mtimeMs ? { socket, dataDir } : undefined
  } catch {
    return undefined
  }
}

/**
 * Finds the host's system-wide peer, for a user who runs no peer. The socket's permissions decide whether this user may
 * use it.
 */
async function peerOfRoot(env: Io['env']): Promise<PeerLocation | undefined> {
  const dataDir = defaultDataDir(env, true)
  let found: PeerLocation = { socket: join(dataDir, SOCKET_NAME), dataDir, viewerSocket: VIEWER_SOCKET }
  if (existsSync(defaultConfigFile(env, true))) {
    const { readConfig, thisMachine } = await import('../base/config/config.ts')
    const read = await readConfig({}, {}, { ...thisMachine(), root: true, diskGiB: () => 0 })
    found = read.ok ? read.value.config : (publishedLocation() ?? found)
  }
  return existsSync(found.dataDir) ? found : undefined
}

/** Tells the other users of the host where the sockets are, if this is the host's system-wide peer. */
export function publishLocation({ config, file }: Read, env: Io['env'], log: Log): void {
  if (process.getuid?.() !== 0 || file !== defaultConfigFile(env, true)) return
  const { dataDir, socket, viewerSocket } = config
  try {
    writeFileSync(LOCATION_FILE, JSON.stringify({ dataDir, socket, viewerSocket }))
    // The mode must not depend on the umask.
    chmodSync(LOCATION_FILE, 0o644)
  } catch (error) {
    log.warn(
      { file: LOCATION_FILE, code: failureOf(error).code },
      'other users may have to name the socket with --socket',
    )
  }
}

function publishedLocation(): PeerLocation | undefined {
  try {
    return JSON.parse(readFileSync(LOCATION_FILE, 'utf8')) as PeerLocation
  } catch {
    return undefined
  }
}
