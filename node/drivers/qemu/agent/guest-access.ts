/**
 * Implements GuestPort (node/drivers/guest-port.ts) with the sockets that QEMU creates for each guest, and with the
 * guest's serial log.
 */
import { existsSync } from 'node:fs'
import type { Socket } from 'node:net'
import { GodwitError } from '../../../../protocols/errors.ts'
import type { VmId } from '../../../../protocols/ids.ts'
import type {
  CommandResult,
  ConsoleWire,
  GuestAddress,
  GuestCommand,
  GuestPort,
  GuestVm,
  Wire,
} from '../../guest-port.ts'
import type { Life } from '../../../vm/boot-trial.ts'
import type { Taps } from '../../network/taps.ts'
import type { GuestAgent } from './guest-agent.ts'
import { connectServer } from '../../common/guest-server.ts'
import { hasEarlierLog, readLog, writeEarlierLog } from '../../common/guest-log.ts'
import type { QemuHypervisor } from '../hypervisor.ts'
import { type MachineFolder, readRecord } from '../../common/machine-folder.ts'
import { connectTo } from '../../common/sockets.ts'
import { answer, idle } from '../../common/waits.ts'
import { forAgent } from '../small-vm/guest-terms.ts'

/** The interval at which the serial log is polled for a guest without a console socket. */
const WATCH_MS = 200
/**
 * The most console input that counts as typed. More input was piped or pasted, and the guest may need seconds to read
 * it.
 */
const KEYS_BYTES_MAX = 4_096
/**
 * The time that a guest gets to read pending console input after the last user has disconnected. Half a MiB may be
 * pending, which takes a minute at the speed of a real serial line.
 */
const UNREAD_MS = 600_000
/**
 * The time that is left for pending input once the next user has come. That user waits, because QEMU accepts only one
 * connection.
 */
const NEXT_USER_MS = 10_000
/** The bounds of the interval at which the status of a command in a guest is polled. */
const POLL_MS = { min: 30, max: 1_000 }
/**
 * The timeout for querying a guest's addresses. It is short because callers want them at once, and a running agent
 * answers in a few ms.
 */
const ADDRESSES_MS = 1_000

/** The closed console connections whose input the guest is still reading, by the path of the machine folder. */
const unread = new Map<string, Socket>()

export function openGuestAccess(hypervisor: QemuHypervisor): GuestPort {
  const folderOf = (vm: VmId): MachineFolder => hypervisor.folderOf(vm)
  const agentOf = async (vm: GuestVm): Promise<GuestAgent> => {
    await deviceOf(folderOf(vm.id), vm, 'agent')
    const guest = await hypervisor.guestOf(vm.id)
    if (guest !== undefined) return guest.agent
    throw new GodwitError({ code: 'GUEST_UNREACHABLE', vm: vm.name, what: 'agent', why: 'off' })
  }
  /**
   * Waits for a start in progress, then returns the machine folder. A starting guest has a record but no sockets yet,
   * so it would seem to lack a console, screen or agent.
   */
  const started = (vm: GuestVm): Promise<MachineFolder> =>
    hypervisor.guestOf(vm.id).then(() => folderOf(vm.id))
  const consoleOf = async (vm: GuestVm): Promise<ConsoleWire> => {
    const folder = await started(vm)
    // Guests that an older version has started have no console socket.
    const isOlder = !existsSync(folder.socket('console')) && (await readRecord(folder)) !== undefined
    return isOlder ? watchLog(folder) : openConsole(folder, vm)
  }
  const screenOf = async (vm: GuestVm): Promise<Wire> =>
    wireOf(await connectTo(await deviceOf(await started(vm), vm, 'screen')))
  const lifeOf = async ({ id }: GuestVm): Promise<Life> =>
    (await import('./signs-of-life.ts')).lookAtGuest(await hypervisor.needed(id, 'looked at'))
  return {
    console: (vm, done) => answer(consoleOf(vm), done),
    screen: (vm, done) => answer(screenOf(vm), done),
    dial: (vm, path, port, done) =>
      answer(
        import('./guest-dial.ts').then(({ dialGuest }) => dialGuest(hypervisor, vm, path, port)),
        done,
      ),
    run(vm, command, done) {
      const stopping = new AbortController()
      const ran = agentOf(vm).then(async (agent) =>
        runCommand(agent, await forAgent(command, folderOf(vm.id), agent, stopping.signal), stopping.signal),
      )
      answer(ran, done)
      return () => stopping.abort()
    },
    addresses: (vm, macs, done) => answer(addressesOf(agentOf(vm), folderOf(vm.id), macs), done),
    life: (vm, done) => answer(lifeOf(vm), done),
    ...folderAccess(folderOf, hypervisor.taps),
  }
}

/** Returns the operations of GuestPort that do not need the guest's process. */
export const folderAccess = (
  folderOf: (vm: VmId) => MachineFolder,
  taps: Taps | undefined,
): Pick<GuestPort, 'connect' | 'hasEarlierLog' | 'log' | 'putEarlierLog'> => ({
  connect: (vm, server, timeoutMs, done) => {
    const card = taps?.pathsTo(vm.id).find(({ network }) => network === server.network)
    answer(connectServer({ ...server, ...card }, timeoutMs), done)
  },
  log: (vm, after, done) => answer(readLog(folderOf(vm), after), done),
  putEarlierLog: (vm, log, done) => answer(writeEarlierLog(folderOf(vm), log), done),
  hasEarlierLog: (vm, done) => answer(hasEarlierLog(folderOf(vm)), done),
})

/**
 * Returns the socket path of a guest's console, screen or agent.
 * @throws GodwitError GUEST_UNREACHABLE when the guest is off, or was created without this device.
 */
async function deviceOf(
  folder: MachineFolder,
  { name: vm }: GuestVm,
  what: 'console' | 'screen' | 'agent',
): Promise<string> {
  const isOff = (await readRecord(folder)) === undefined
  const path = folder.socket(what)
  if (!isOff && existsSync(path)) return path
  throw new GodwitError({
    code: 'GUEST_UNREACHABLE',
    vm,
    what,
    why: isOff || what === 'console' ? 'off' : 'layout',
  })
}

/**
 * Connects to a guest's serial console, and includes its recent output from the log.
 * @param shown Converts the log to the form in which the socket would have sent it.
 */
export async function openConsole(
  folder: MachineFolder,
  vm: GuestVm,
  shown = (log: string): string => log,
): Promise<ConsoleWire> {
  const earlier = unread.get(folder.path)
  if (earlier !== undefined) setTimeout(() => earlier.destroy(), NEXT_USER_MS).unref()
  const socket = await connectTo(await deviceOf(folder, vm, 'console'))
  // The guest's output since connecting is in both the console's socket and the serial log, so the overlap is removed
  // below.
  const recent = Buffer.from(shown((await readLog(folder, '')).text))
  const wire = wireOf(socket)
  let isFirst = true
  return {
    ...wire,
    recent,
    isReadOnly: false,
    close: () => closeConsole(socket, folder),
    onData: (handler) =>
      wire.onData((bytes) => {
        handler(isFirst ? bytes.subarray(overlap(recent, bytes)) : bytes)
        isFirst = false
      }),
  }
}

/**
 * Closes a console connection. QEMU drops input that the guest has not read when the connection closes. So after long
 * input only the sending side is closed, and QEMU closes the connection when it reaches the end.
 */
function closeConsole(socket: Socket, { path }: MachineFolder): void {
  if (socket.destroyed || socket.bytesWritten <= KEYS_BYTES_MAX) return void socket.destroy()
  socket.removeAllListeners('data').resume().end().unref()
  const timer = setTimeout(() => socket.destroy(), UNREAD_MS).unref()
  unread.set(path, socket)
  socket.once('close', () => {
    clearTimeout(timer)
    if (unread.get(path) === socket) unread.delete(path)
  })
}

/** Returns the length of the longest prefix of `next` that is also a suffix of `before`. */
function overlap(before: Uint8Array, next: Uint8Array): number {
  for (let length = Math.min(before.length, next.length); length > 0; length--)
    if (Buffer.compare(before.subarray(-length), next.subarray(0, length)) === 0) return length
  return 0
}

/** Returns a read-only console that follows the guest's serial log. */
async function watchLog(folder: MachineFolder): Promise<ConsoleWire> {
  const first = await readLog(folder, '')
  const state = { isOpen: true, onClose: (): void => {} }
  const watch = async (handler: (bytes: Uint8Array) => void): Promise<void> => {
    let { cursor } = first
    while (state.isOpen && (await readRecord(folder)) !== undefined) {
      const part = await readLog(folder, cursor)
      cursor = part.cursor
      if (part.text !== '' && state.isOpen) handler(Buffer.from(part.text))
      if (!part.hasMore) await idle(WATCH_MS)
    }
    state.onClose()
  }
  return {
    recent: Buffer.from(first.text),
    isReadOnly: true,
    write: () => true,
    onData: (handler) => void watch(handler),
    onDrain: () => {},
    onClose: (handler) => void (state.onClose = handler),
    pause: () => {},
    resume: () => {},
    close: () => void (state.isOpen = false),
  }
}

/** Wraps a socket as a `Wire`. The socket is not read until a data handler is registered. */
function wireOf(socket: Socket): Wire {
  return {
    write: (bytes) => socket.write(Uint8Array.from(bytes)),
    onData: (handler) => void socket.on('data', handler),
    onDrain: (handler) => void socket.on('drain', handler),
    onClose: (handler) => void socket.on('close', handler),
    pause: () => void socket.pause(),
    resume: () => void socket.resume(),
    close: () => void socket.destroy(),
  }
}

type Status = {
  exited?: boolean
  exitcode?: number
  signal?: number
  'out-data'?: string
  'err-data'?: string
  'out-truncated'?: boolean
  'err-truncated'?: boolean
}

async function runCommand(
  agent: GuestAgent,
  { args, input, path }: GuestCommand,
  stopping: AbortSignal,
): Promise<CommandResult> {
  const execution = agent.execute('guest-exec', {
    path,
    arg: args,
    'capture-output': true,
    ...(input.length > 0 && { 'input-data': Buffer.from(input).toString('base64') }),
  }) as Promise<{ readonly pid: number }>
  const started = await execution.catch(notFound)
  if ('code' in started) return started
  const { pid } = started
  for (let pauseMs = POLL_MS.min; !stopping.aborted; pauseMs = Math.min(POLL_MS.max, pauseMs * 1.5)) {
    const status = (await agent.execute('guest-exec-status', { pid })) as Status
    if (status.exited === true)
      return {
        code: status.exitcode ?? 0,
        signal: status.signal,
        output: Buffer.from(status['out-data'] ?? '', 'base64'),
        errors: Buffer.from(status['err-data'] ?? '', 'base64'),
        isCut: status['out-truncated'] === true || status['err-truncated'] === true,
      }
    await idle(pauseMs, stopping)
  }
  throw new GodwitError({ code: 'CANCELLED', what: `waiting for ${path}` })
}

/** Turns the agent's error about a missing program into exit code 127, as a shell does. Other errors are rethrown. */
function notFound(error: unknown): CommandResult {
  const { failure } = error as GodwitError
  const why =
    failure?.code === 'HYPERVISOR' ? /Failed to execute child process.*/.exec(failure.why)?.[0] : undefined
  if (why === undefined) throw error
  const errors = Buffer.from(`${why.replace(/'$/, '')}\n`)
  return { code: 127, output: new Uint8Array(0), errors, isCut: false }
}

type Card = { 'hardware-address'?: string; 'ip-addresses'?: { 'ip-address'?: unknown }[] }

async function addressesOf(
  agent: Promise<GuestAgent>,
  folder: MachineFolder,
  macs: readonly string[],
): Promise<GuestAddress[]> {
  const asked = agent.then((each) => each.execute('guest-network-get-interfaces', {}, ADDRESSES_MS))
  const cards = await asked.catch(() => undefined)
  const found = Array.isArray(cards)
    ? cards.flatMap(addressesOfCard)
    : await (await import('../neighbours.ts')).neighboursOf(folder, macs)
  return found.filter(({ mac }) => macs.includes(mac))
}

const addressesOfCard = (card: Card): GuestAddress[] =>
  (card['ip-addresses'] ?? []).map(({ 'ip-address': address }) => ({
    address: typeof address === 'string' ? address : '',
    mac: (card['hardware-address'] ?? '').toLowerCase(),
    source: 'agent',
  }))
