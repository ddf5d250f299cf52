/** Finds the control socket and the data folder. Loads the configuration code only if a file may name them. */
import { accessSync, constants, existsSync, readFileSync, statSync } from 'node:fs'
import { dirname, join, resolve } from 'node:path'
import {
  defaultConfigFile,
  defaultDataDir,
  type Flags,
  SOCKET_NAME,
  VIEWER_SOCKET,
  withHome,
} from '../base/config/config-keys.ts'
import type { Endpoint } from '../endpoints/control/client.ts'
import type { Io } from './invocation.ts'
import type { Remote } from './remote.ts'
import { must } from '../../protocols/outcome.ts'

type Place = {
  readonly socket: Endpoint
  readonly dataDir: string
  /** For users who may not open `socket`; absent if the user named a socket. */
  readonly viewerSocket?: string
}

export async function locate(flags: Flags, io: Io): Promise<Place> {
  const remote = await remoteOf(io)
  // Its data folder is not on this machine.
  return remote === undefined ? locateHere(flags, io) : { socket: remote, dataDir: '/' }
}

/** The peer that was named with --peer. Undefined for commands to the peer of this host. */
export async function remoteOf(io: Io): Promise<Remote | undefined> {
  const host = io.env['GODWIT_PEER'] ?? ''
  if (host === '') return undefined
  const { Remote: Named } = await import('./remote.ts')
  return new Named(io, host)
}

async function locateHere(flags: Flags, { cwd, env }: Io): Promise<Place> {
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
  // Other flags do not matter: the running peer has its own configuration.
  const { config, 'data-dir': folder } = flags
  return must(await readConfig({ config, 'data-dir': folder }, env)).config
}

/** The configuration code takes 0.1 s of CPU, so it is loaded only for a file that may name a socket or a data folder. */
function mayMoveSocket(file: string): boolean {
  if (!existsSync(file)) return false
  try {
    // Also UTF-16, and keys with escapes.
    return /socket|dataDir|\0|\\/i.test(readFileSync(file, 'latin1'))
  } catch {
    return true
  }
}

/**
 * The peer of a file that names its folder on a plain line, and no socket. A file that has changed since that peer started may have a
 * mistake, and is read whole.
 */
function runningPeerOf(file: string): Place | undefined {
  try {
    const stats = statSync(file)
    // A pipe can be read only once.
    const text = stats.isFile() ? readFileSync(file, 'utf8').replaceAll(/^\s*#.*$/gm, '') : ''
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

/** A user without a peer means the one of the host. Whether this user may use it is decided by the socket. */
async function peerOfRoot(env: Io['env']): Promise<Place | undefined> {
  const dataDir = defaultDataDir(env, true)
  let found: Place = { socket: join(dataDir, SOCKET_NAME), dataDir, viewerSocket: VIEWER_SOCKET }
  if (existsSync(defaultConfigFile(env, true))) {
    const { readConfig, thisMachine } = await import('../base/config/config.ts')
    const read = await readConfig({}, {}, { ...thisMachine(), root: true, diskGiB: () => 0 })
    if (read.ok) found = read.value.config
  }
  return existsSync(found.dataDir) ? found : undefined
}
