/** `godwit vm console --vnc`: a port on this machine that leads to a guest's screen, for a VNC viewer. */
import { once } from 'node:events'
import { readFileSync } from 'node:fs'
import { type AddressInfo, createServer, type Server, type Socket } from 'node:net'
import type { GuestStream } from '../../../protocols/guest/stream.ts'
import { envelopeOf, INTERRUPTED, printError } from '../failures.ts'
import type { Session } from '../session.ts'
import { askForTicket, lastingName, lostPeer, untilInterrupted, visit } from './visit.ts'
import type { Terminal } from './terminal.ts'
import type { GodwitError } from '../../../protocols/errors.ts'

type Viewer = Pick<Terminal, 'onInput' | 'onSignal' | 'pause' | 'resume' | 'write'>

const VIEWERS_MAX = 8
/** The standard VNC ports. Viewers count display numbers from the first port. */
const PORT = { first: 5900, last: 5999 }

export async function runScreen(session: Session): Promise<number> {
  // The page of `godwit ui` is a VNC viewer itself, so no port is opened for it.
  if (session.io.terminal !== undefined) return relay(session, session.word('vm'), session.io.terminal())
  const { host, vm } = await greeted(session)
  if (process.platform !== 'linux')
    session.warn(['every user of this machine can open the port; godwit ui has a secret'])
  const name = await lastingName(session)
  const server = createServer((viewer) => void serve(session, name, viewer))
  server.maxConnections = VIEWERS_MAX
  const port = await listen(server)
  session.io.out(`127.0.0.1:${port}\n`)
  session.note(`screen of ${vm} on ${host}: open vnc://127.0.0.1:${port} in a VNC viewer; Ctrl-C ends it`)
  await untilInterrupted(session)
  server.close()
  return INTERRUPTED
}

/** Waits for the VNC greeting, so that a guest without a screen makes this command fail, instead of the viewer. */
async function greeted(session: Session): Promise<{ host: string; vm: string }> {
  const ticket = await askForTicket(session, 'vm.screen', {})
  const greeting = Promise.withResolvers<void>()
  const stream = await visit(session, ticket, {
    data: () => greeting.resolve(),
    closed: (failure) => {
      if (failure !== undefined) greeting.reject(failure)
      else void lostPeer(session, ticket).then(greeting.reject)
    },
  })
  await greeting.promise
  stream.close()
  return ticket
}

async function serve(session: Session, name: string, socket: Socket): Promise<void> {
  socket.on('error', () => {})
  if (process.platform === 'linux' && !isOwn(socket)) return void socket.destroy()
  const closed = new Promise((resolve) => socket.once('close', resolve))
  try {
    await relay(session, name, {
      onInput: (handler) => void socket.on('data', handler),
      onSignal: (handler) => void closed.then(handler),
      pause: () => void socket.pause(),
      resume: () => void socket.resume(),
      write: (bytes, written) => void socket.write(Uint8Array.from(bytes), () => written()),
    })
  } catch (error) {
    session.note(printError(envelopeOf(error, session.peer), false).trim())
  }
  socket.destroySoon()
}

/**
 * Relays the screen until the viewer leaves, or the guest ends or moves.
 * @throws GodwitError if the screen has sent nothing.
 */
async function relay(session: Session, name: string, viewer: Viewer): Promise<number> {
  const ticket = await askForTicket(session, 'vm.screen', { name })
  const ended = Promise.withResolvers<GodwitError | undefined>()
  let hasBegun = false
  const opened: Promise<GuestStream> = visit(session, ticket, {
    data(bytes) {
      hasBegun = true
      viewer.write(bytes, () => void opened.then((stream) => stream.used(bytes.length)))
    },
    drained: () => viewer.resume(),
    closed: ended.resolve,
  })
  const stream = await opened
  viewer.onInput((bytes) => stream.write(bytes) || viewer.pause())
  viewer.onSignal(() => ended.resolve(undefined))
  const failure = await ended.promise
  stream.close()
  if (failure !== undefined && !hasBegun) throw failure
  return 0
}

/**
 * Returns whether the connection comes from root or from the user who typed the command. Every local user can connect
 * to the port, but only these may see the screen.
 */
function isOwn({ remotePort = 0, localPort = 0 }: Socket): boolean {
  const hex = (port: number): string => port.toString(16).toUpperCase().padStart(4, '0')
  const ends = ` 0100007F:${hex(remotePort)} 0100007F:${hex(localPort)} `
  const line = readFileSync('/proc/net/tcp', 'utf8')
    .split('\n')
    .find((each) => each.includes(ends))
  const uid = Number(line?.trim().split(/\s+/)[7])
  return uid === process.getuid?.() || uid === 0
}

/** Listens on the first free standard VNC port, or on any free port if all are taken. */
async function listen(server: Server): Promise<number> {
  for (let port = PORT.first; port <= PORT.last; port++) if (await opens(server, port)) return port
  await opens(server, 0)
  return (server.address() as AddressInfo).port
}

async function opens(server: Server, port: number): Promise<boolean> {
  try {
    await once(server.listen(port, '127.0.0.1'), 'listening')
    return true
  } catch (error) {
    if (['EADDRINUSE', 'EACCES'].includes((error as NodeJS.ErrnoException).code ?? '')) return false
    throw error
  }
}
