/**
 * `godwit up`: runs a peer in the foreground, with its control socket and its status endpoint. SIGTERM or SIGINT
 * drains: the peer is no longer ready, takes no new commands, stops, and then closes its connections. Guests keep
 * running under their own parent processes (keepers), unless the host goes down (host-shutdown.ts).
 */
import assert from 'node:assert/strict'
import { flushCompileCache } from 'node:module'
import { describeFailure, type Failure, failureOf } from '../protocols/errors.ts'
import { failed, ok, type Outcome } from '../protocols/outcome.ts'
import type { Config } from './base/config/config.ts'
import { keepNames } from './endpoints/control/names-file.ts'
import type { Peer } from './endpoints/control/peer.ts'
import { endLostRestarts } from './endpoints/control/restart-file.ts'
import { type ControlServer, serveControl } from './endpoints/control/server.ts'
import { endGuestsWithHost } from './host-shutdown.ts'
import { privateKeyOf } from './cluster/data-folder/open.ts'
import { VERSION } from './base/version.ts'
import type { Log } from './base/log.ts'
import type { StatusServer } from './endpoints/status/server.ts'
import { endUnit, notifyReady } from './base/systemd.ts'

/** A peer whose data folder and ports are open. */
export type Starting = {
  readonly peer: Peer
  readonly name: string
  /**
   * Resolves once the running guests are found and the peer's groups have leaders, or after some seconds without
   * leaders.
   */
  readonly started: Promise<void>
}
export type StartPeer = (config: Config, log: Log) => Promise<Starting>

/**
 * The timeout for stopping, well below the 90 s after which systemd kills the peer. A store that cannot be synced in
 * this time is hung.
 */
const DRAIN_MS_MAX = 20_000
/** The delay before a peer that has left its mesh stops, so that it can still answer `godwit leave`. */
const LEFT_MS = 500

/**
 * @param stopped Resolves with the reason to stop, mostly the name of a signal.
 * @returns ok after a complete drain, TIMEOUT after an incomplete one, or the failure to start.
 */
export async function up(
  config: Config,
  log: Log,
  start: StartPeer,
  stopped: Promise<string>,
): Promise<Outcome<void>> {
  const opened: Opened = {}
  let stopReason: string | undefined
  void stopped.then((why) => (stopReason = why))
  try {
    const { peer, name, started } = await start(config, log)
    opened.peer = peer
    // The socket is open while the peer starts, so that a command right after `godwit up` waits instead of failing.
    const waiting: Peer = {
      ...peer,
      ask: (method, params, done) => void started.then(() => peer.ask(method, params, done)),
    }
    const serving = { peer: waiting, name, version: VERSION, log }
    opened.control = await serveControl({ ...serving, socket: config.socket, group: config.operatorGroup })
    if (config.viewerGroup !== '') opened.viewers = await serveViewers(serving, config)
    if (config.operatorListen[0] !== 'off') {
      const { serveOperators } = await import('./endpoints/control/operators.ts')
      const privateKey = (): Uint8Array =>
        privateKeyOf(config.dataDir, () => assert.fail('the peer has a key'))
      opened.operators = serveOperators({
        peer,
        control: opened.control,
        privateKey,
        listen: config.operatorListen,
        log,
      })
    }
    await started
    if (config.http.listen !== 'off' && stopReason === undefined) {
      // The status server is loaded only if needed, to save memory.
      const { serveStatus } = await import('./endpoints/status/server.ts')
      const { certFile, hosts, keyFile, listen } = config.http
      const tls = certFile === '' ? undefined : { certFile, keyFile }
      opened.status = await serveStatus({ address: listen, hosts, peer: opened.peer, log, tls })
    }
  } catch (error) {
    const failure = failureOf(error)
    if (failure.code === 'DATA_LEFT') await endUnit()
    await close(opened, log)
    return failed(explained(failure))
  }
  opened.names = keepNames(opened.peer, config.dataDir)
  const restarts = endLostRestarts(opened.peer, config.dataDir, log)
  log.info(
    {
      version: VERSION,
      socket: config.socket,
      http: opened.status?.address ?? 'off',
      dataDir: config.dataDir,
    },
    'ready',
  )
  await notifyReady()
  // Write the compile cache now. A peer that is killed cannot write it at exit, and would start slowly the next time.
  flushCompileCache()
  const { gone } = opened.peer
  const left = gone?.then(async (why) => {
    await new Promise((resolve) => setTimeout(resolve, LEFT_MS))
    void endUnit()
    return why
  })
  const why = await (left === undefined ? stopped : Promise.race([stopped, left]))
  log.info({ why }, 'stopping')
  await endGuestsWithHost(opened.peer, config, log)
  restarts.stop()
  return close(opened, log)
}

/** Opens the control socket for viewers. A failure is only logged, because the peer must run its guests anyway. */
async function serveViewers(
  serving: Omit<Parameters<typeof serveControl>[0], 'socket'>,
  { viewerGroup: group, viewerSocket: socket }: Config,
): Promise<ControlServer | undefined> {
  try {
    return await serveControl({ ...serving, socket, group, role: 'viewer' })
  } catch (error) {
    const why = describeFailure(failureOf(error))
    serving.log.warn({ socket, group }, `viewers cannot use this peer; see viewerSocket: ${why}`)
    return undefined
  }
}

type Opened = {
  peer?: Peer
  control?: ControlServer
  viewers?: ControlServer | undefined
  status?: StatusServer
  operators?: { close(): Promise<void> }
  names?: { stop(): Promise<void> }
}

async function close(
  { control, names, operators, peer, status, viewers }: Opened,
  log: Log,
): Promise<Outcome<void>> {
  const drained = (async () => {
    const lastWrite = names?.stop()
    status?.drain()
    control?.drain()
    viewers?.drain()
    if (peer !== undefined) await new Promise<void>((resolve) => peer.stop(() => resolve()))
    await Promise.all([status?.close(), control?.close(), viewers?.close(), operators?.close(), lastWrite])
    return ok(undefined)
  })()
  let timer: NodeJS.Timeout | undefined
  const bound = new Promise<Outcome<void>>((resolve) => {
    timer = setTimeout(
      () => resolve(failed({ code: 'TIMEOUT', what: 'the drain', afterMs: DRAIN_MS_MAX })),
      DRAIN_MS_MAX,
    )
  })
  const outcome = await Promise.race([drained, bound])
  clearTimeout(timer)
  if (outcome.ok) log.info({}, 'stopped')
  return outcome
}

/** Turns an IO failure with EADDRINUSE into ADDRESS_IN_USE, for any of the peer's listeners. */
function explained(failure: Failure): Failure {
  if (failure.code !== 'IO' || !/EADDRINUSE/.test(failure.why)) return failure
  return { code: 'ADDRESS_IN_USE', address: failure.path }
}
