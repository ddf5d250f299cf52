/** Carries out `peer restart`: takes the site's turn, runs the restart command, and waits until the peer is back. */
import { spawn } from 'node:child_process'
import { accessSync, constants } from 'node:fs'
import { delimiter, resolve as resolvePath } from 'node:path'
import { GodwitError } from '../../../../protocols/errors.ts'
import { failed, ok, type Outcome } from '../../../../protocols/outcome.ts'
import { readHolder, removeHolder, writeHolder } from '../../../endpoints/control/restart-file.ts'
import { type End, reasonToWait } from '../../../cluster/peers/restart-turn.ts'
import { look, Restart, type RestartPorts } from '../../../cluster/peers/restart.ts'
import { isAlive } from '../../../base/processes.ts'
import { INTERRUPTED, Refused, usage } from '../../failures.ts'
import type { Session } from '../../session.ts'
import { locate } from '../../socket-path.ts'
import { CLOCK } from '../../waits/clock.ts'
import { Wait } from '../../waits/wait.ts'

const UNIT = ['systemctl', 'restart', 'godwit']
/** The timeout of each request. A drain takes up to a minute, and other requests take a few seconds. */
const ASK_MS = 75_000
const AGAIN_MS = 1_000

export async function restart(session: Session): Promise<number> {
  const { dataDir } = await locate(session.flags, session.io)
  const ask = asking(session)
  const command = session.names.length > 0 ? session.names : UNIT
  checkProgram(session, command[0] ?? '')
  // Fails early if the peer is not running. A stopped peer need not wait for its turn to restart, and could not claim a
  // turn.
  await session.ask('status', {})
  if (session.has('dryRun')) return tryOut(session, ask)
  const isLeft = await waitForOther(session, dataDir)
  const end = await new Promise<End>((resolve) => {
    const ports: RestartPorts = {
      clock: CLOCK,
      dice: Math.random,
      ask,
      run: (done) => run(command, done),
      hold: () => writeHolder(dataDir, false),
      say: (text) => session.note(text),
    }
    const restarting = new Restart(ports, session.timeoutMs, isLeft, (how) => {
      ignore()
      resolve(how)
    })
    const ignore = session.io.onInterrupt(() => restarting.interrupt())
    restarting.start()
  })
  if (end.holds === undefined) removeHolder(dataDir)
  if (end.holds === 'for repair') writeHolder(dataDir, true)
  if (end.isInterrupted) return INTERRUPTED
  if (end.failure !== undefined) throw new GodwitError(end.failure)
  return showBack(session)
}

/**
 * Reports that the peer is back. It prints no table, because the code for tables is loaded lazily and the restart
 * command may have replaced this program's files.
 */
async function showBack(session: Session): Promise<number> {
  const peers = await session.ask('peer.list', {})
  if (session.isText) session.note(`${session.peer} is back`)
  else await session.show('peer', { ...peers, value: peers.value.find(({ self }) => self) })
  return 0
}

/**
 * Checks that the restart command is a program on this host. A common mistake is to give the name of another host.
 * @throws GodwitError USAGE
 */
function checkProgram({ io }: Session, program: string): void {
  const folders = program.includes('/') ? [''] : (io.env['PATH'] ?? '').split(delimiter)
  const isThere = folders.some((folder) => {
    try {
      accessSync(resolvePath(io.cwd, folder, program), constants.X_OK)
      return true
    } catch {
      return false
    }
  })
  if (isThere) return
  if (program === UNIT[0])
    usage(
      'this host has no systemd: write the command that restarts the peer',
      'godwit peer restart -- COMMAND',
    )
  usage(`${program} is not a program of this host; the peer of another host is restarted there`)
}

/**
 * Waits until no other `peer restart` is running on this host.
 * @returns Whether an earlier command has ended without releasing its turn to restart.
 */
async function waitForOther(session: Session, dataDir: string): Promise<boolean> {
  const wait = new Wait(session)
  for (;;) {
    const holder = readHolder(dataDir)
    if (holder === undefined || !(await isAlive(holder))) return holder !== undefined
    const why = `process ${holder.pid} restarts it already`
    wait.report(`waiting: ${why}`)
    if (!(await wait.pause(AGAIN_MS)))
      throw new GodwitError({ code: 'RESTART_HELD', peer: session.peer, why })
  }
}

async function tryOut(session: Session, ask: RestartPorts['ask']): Promise<number> {
  const sight = await new Promise<Parameters<Parameters<typeof look>[1]>[0]>((resolve) =>
    look({ ask }, resolve),
  )
  const why = sight === undefined ? 'it does not answer' : reasonToWait({ wholeMs: undefined }, sight, 0)
  if (why !== undefined) throw new GodwitError({ code: 'RESTART_HELD', peer: session.peer, why })
  session.note(`${session.peer} can restart now`)
  return 0
}

const asking =
  (session: Session): RestartPorts['ask'] =>
  (method, params, done) => {
    session.get(method, params, ASK_MS).then(
      (value) => done(ok(value)),
      (error: unknown) => done(failureIn(error)),
    )
  }

function failureIn(error: unknown): Outcome<never> {
  if (error instanceof GodwitError) return failed(error.failure)
  if (!(error instanceof Refused)) throw error
  const { code, message, next } = error.envelope
  return failed({ code: 'NEWER', of: code, sentence: message, next })
}

/** Runs the restart command. Its output goes to stderr, because stdout is reserved for this command's own data. */
function run([program = '', ...args]: readonly string[], done: (why: string) => void): void {
  const line = [program, ...args].join(' ')
  const child = spawn(program, args, { stdio: ['ignore', process.stderr, process.stderr] })
  child.once('error', ({ message }) => done(`${line}: ${message}`))
  child.once('exit', (code, signal) => done(code === 0 ? '' : `${line} ended with ${signal ?? code}`))
}
