/** `godwit vm forward`: forwards a local port, or standard input and output, to a TCP port of a guest. */
import { once } from 'node:events'
import { type AddressInfo, createServer, isIP, type Socket } from 'node:net'
import type { Readable, Writable } from 'node:stream'
import { failureOf, GodwitError } from '../../../protocols/errors.ts'
import { EMULATED_BOOT_MS, GUEST_FORWARDS_MAX } from '../../../protocols/limits.ts'
import { type Splice, splice } from '../../drivers/guest-access/splice.ts'
import { envelopeOf, INTERRUPTED, printError, usage } from '../failures.ts'
import type { Session } from '../session.ts'
import { askForTicket, lostPeer, PASSING, type Ticket, untilInterrupted, visit } from './visit.ts'

/** The delay between connection attempts while the VM moves or a peer restarts. */
const AGAIN_MS = 250
/** The delay between connection attempts while the guest boots. */
const BOOTING_MS = 3_000

type Ends = { readonly input: Readable; readonly output: Writable }
/** The guest port to connect to. `name` holds the VM's id, because another VM may take over the name. */
type Target = { readonly name: string; readonly port: number }

export async function runForward(session: Session): Promise<number> {
  const { local, port } = portsOf(session.word('port'))
  const address = session.text('address') ?? '127.0.0.1'
  if (isIP(address) === 0) usage(`--address ${address}: write an address of this machine, such as 0.0.0.0`)
  if (session.has('stdio') && (local !== port || session.text('address') !== undefined))
    usage('--stdio opens no port on this machine: name only the port of the guest')
  const ticket = await askForTicket(session, 'vm.forward', { port })
  const target = { name: ticket.id, port }
  if (session.has('stdio')) {
    await carry(session, target, { input: process.stdin, output: process.stdout }, ticket)
    return 0
  }
  const options = { allowHalfOpen: true, noDelay: true, keepAlive: true, pauseOnConnect: true }
  const server = createServer(options, (client) => void serve(session, target, client))
  server.maxConnections = GUEST_FORWARDS_MAX
  server.on('drop', () => session.warn([`connections beyond ${GUEST_FORWARDS_MAX} at a time are closed`]))
  await once(server.listen(local, address), 'listening').catch(({ message }: Error) =>
    usage(message, `godwit vm forward ${ticket.vm} 0:${port}`),
  )
  const listening = (server.address() as AddressInfo).port
  const at = `${isIP(address) === 6 ? `[${address}]` : address}:${listening}`
  if (session.isText) session.io.out(`${at}\n`)
  else await session.showItem('forward', { vm: ticket.vm, address, port: listening, guestPort: port })
  session.note(`${at} leads to port ${port} of ${ticket.vm}; Ctrl-C ends it`)
  await untilInterrupted(session)
  server.close()
  return INTERRUPTED
}

function portsOf(text: string): { local: number; port: number } {
  const [, near, far] = /^(?:(\d+):)?(\d+)$/.exec(text) ?? []
  const local = Number(near ?? far)
  const port = Number(far)
  if (local <= 65_535 && port >= 1 && port <= 65_535) return { local, port }
  return usage(`${text}: write a port of the guest, such as 5432, or LOCAL:PORT, such as 8080:80`)
}

async function serve(session: Session, target: Target, client: Socket): Promise<void> {
  client.on('error', () => {})
  try {
    await carry(session, target, { input: client, output: client })
    client.destroySoon()
  } catch (error) {
    if (client.destroyed) return
    session.note(printError(envelopeOf(error, session.peer), false).trim())
    // An unfinished connection is reset, because the client would take a normal close for the end of the data.
    if (client.writableEnded) client.destroySoon()
    else client.resetAndDestroy()
  }
}

/** Forwards one connection until it ends. Each connection looks up the VM's host again. */
async function carry(session: Session, target: Target, ends: Ends, first?: Ticket): Promise<void> {
  const untilMs = session.io.nowMs() + session.timeoutMs
  // A host with KVM ends the wait sooner, because its tickets stop saying that the guest may be booting.
  const bootUntilMs = session.io.nowMs() + session.timeoutOr(EMULATED_BOOT_MS)
  const isSshProxy = session.has('stdio') && target.port === 22
  const state = { isConnected: false, isWaiting: false }
  for (let ticket = first; !ends.output.destroyed; ticket = undefined) {
    try {
      ticket ??= await askForTicket(session, 'vm.forward', target)
      return await attempt(session, ticket, ends, state)
    } catch (error) {
      const failure = failureOf(error)
      const isClosed = !state.isConnected && failure.code === 'GUEST_UNREACHABLE' && failure.why !== 'no-card'
      if (isSshProxy && isClosed && ticket?.mayBeBooting && session.io.nowMs() < bootUntilMs) {
        if (!state.isWaiting)
          session.note(
            `${ticket.vm} was just started: waiting for its SSH server; godwit vm logs ${ticket.vm} shows how far it is`,
          )
        state.isWaiting = true
        await session.io.sleep(BOOTING_MS)
        continue
      }
      if (isSshProxy && isClosed && !failure.mayBeBooting && !['off', 'ended'].includes(failure.why))
        session.note(`${failure.vm} may still be booting: godwit vm logs ${failure.vm}`)
      const hasLeft =
        failure.code === 'NOT_FOUND' || (failure.code === 'GUEST_UNREACHABLE' && failure.why === 'ended')
      if (state.isConnected || !(hasLeft || PASSING.has(failure.code)) || session.io.nowMs() >= untilMs)
        throw error
    }
    await session.io.sleep(AGAIN_MS)
  }
}

/**
 * Makes one attempt to connect and forward. No input is read before the guest accepts the connection, so a retry loses
 * no data.
 */
async function attempt(
  session: Session,
  ticket: Ticket,
  { input, output }: Ends,
  state: { isConnected: boolean },
): Promise<void> {
  const end = Promise.withResolvers<GodwitError | 'done' | 'lost'>()
  let joined: Splice | undefined
  const stream = await visit(session, ticket, {
    data: (bytes) => joined?.data(bytes),
    drained: () => joined?.drained(),
    ended() {
      if (!session.has('stdio')) joined?.ended()
      // With --stdio the command ends here, because the reader of standard output sees EOF only when this process
      // exits.
      else if (!input.readableEnded) end.resolve('done')
    },
    control({ kind }) {
      if (kind === 'exit') end.resolve('done')
      if (kind !== 'connected' || state.isConnected) return
      clearTimeout(timer)
      state.isConnected = true
      if (output.destroyed) return end.resolve('done')
      output.once('error', () => end.resolve('done'))
      joined = splice(stream, input, output)
    },
    failed: end.resolve,
    closed: () => end.resolve('lost'),
  })
  const late = { code: 'TIMEOUT', what: `connecting to ${ticket.vm}`, afterMs: session.timeoutMs } as const
  const timer = setTimeout(() => end.resolve(new GodwitError(late)), session.timeoutMs)
  const how = await end.promise
  clearTimeout(timer)
  stream.close()
  if (how !== 'done') throw how === 'lost' ? await lostPeer(session, ticket) : how
}
