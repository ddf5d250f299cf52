/** `godwit vm console --vnc`: a port on this machine that leads to a guest's screen, for a VNC viewer. */
import { once } from 'node:events'
import { readFileSync } from 'node:fs'
import { type AddressInfo, createServer, type Server, type Socket } from 'node:net'
import type { GuestStream } from '../../../protocols/guest/stream.ts'
import { envelopeOf, INTERRUPTED, printError } from '../failures.ts'
import type { Session } from '../session.ts'
import { askForTicket, lostPeer, untilInterrupted, visit } from './visit.ts'

const VIEWERS_MAX = 8
/** Viewers count displays from here. */
const PORT = { first: 5900, last: 5999 }

export async function runScreen(session: Session): Promise<number> {
  const { host, vm } = await greeted(session)
  const server = createServer((viewer) => void serve(session, viewer))
  server.maxConnections = VIEWERS_MAX
  const port = await listen(server)
  session.io.out(`127.0.0.1:${port}\n`)
  session.note(`screen of ${vm} on ${host}: open vnc://127.0.0.1:${port} in a VNC viewer; Ctrl-C ends it`)
  await untilInterrupted(session)
  server.close()
  return INTERRUPTED
}

/** Waits for the screen's greeting, so that a guest without one is a failure of the command and not of the viewer. */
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

async function serve(session: Session, viewer: Socket): Promise<void> {
  viewer.on('error', () => {})
  if (!isOwn(viewer)) return void viewer.destroy()
  let unused = 0
  try {
    const ticket = await askForTicket(session, 'vm.screen', {})
    const stream: GuestStream = await visit(session, ticket, {
      data(bytes) {
        if (viewer.write(Uint8Array.from(bytes))) stream.used(bytes.length)
        else unused += bytes.length
      },
      drained: () => viewer.resume(),
      closed: () => viewer.destroySoon(),
    })
    viewer.on('drain', () => {
      if (unused > 0) stream.used(unused)
      unused = 0
    })
    viewer.on('data', (bytes: Buffer) => {
      if (!stream.write(bytes)) viewer.pause()
    })
    viewer.on('close', () => stream.close())
  } catch (error) {
    session.note(printError(envelopeOf(error, session.peer), false).trim())
    viewer.destroy()
  }
}

/** Every user of this machine can open the port, and only the one who typed the command may see the screen. */
function isOwn({ remotePort = 0, localPort = 0 }: Socket): boolean {
  const hex = (port: number): string => port.toString(16).toUpperCase().padStart(4, '0')
  const ends = ` 0100007F:${hex(remotePort)} 0100007F:${hex(localPort)} `
  const line = readFileSync('/proc/net/tcp', 'utf8')
    .split('\n')
    .find((each) => each.includes(ends))
  const uid = Number(line?.trim().split(/\s+/)[7])
  return uid === process.getuid?.() || uid === 0
}

/** The first free port of those that viewers try; another when all are taken. */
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
