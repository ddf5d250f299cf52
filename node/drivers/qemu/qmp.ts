/**
 * A client of QMP, QEMU's control protocol, on a unix socket or on pipes: each message is a line of JSON. Answers carry the `id` of
 * their command and come in any order, with events between them. Every command has a timeout, every line a maximum
 * length.
 */
import { connect } from 'node:net'
import type { Duplex } from 'node:stream'
import { z } from 'zod'
import { qemuFailure } from '../common/failures.ts'
import { readLines } from '../common/sockets.ts'
import { within } from '../common/waits.ts'

/**
 * The longest QMP line that is accepted. The largest answer lists the block nodes with their bitmaps, some KiB for each
 * of DISKS_MAX disks.
 */
const LINE_BYTES_MAX = 4 * 1024 * 1024
/**
 * The default timeout of a command. QEMU answers from its main loop, which may block for seconds while a disk is
 * written.
 */
const COMMAND_MS = 10_000
/**
 * The most commands in flight. With eight queued commands QEMU stops reading, so even an out-of-band command would not
 * get through.
 */
const SENT_MAX = 7

/** A message from QEMU: the greeting, an event, or the answer to a command. */
const messageSchema = z.object({
  QMP: z.object({ capabilities: z.array(z.string()).default([]) }).optional(),
  event: z.string().optional(),
  data: z.record(z.string(), z.unknown()).default({}),
  timestamp: z.object({ seconds: z.number(), microseconds: z.number() }).optional().catch(undefined),
  id: z.number().optional(),
  return: z.unknown().optional(),
  error: z.object({ desc: z.string() }).optional(),
})

type Message = z.infer<typeof messageSchema>

export type QmpEvent = {
  readonly name: string
  readonly data: Record<string, unknown>
  /** The time of the event on the `performance.now` clock. A busy peer may read the event later than that. */
  readonly atMs: number
}

export type Qmp = {
  /**
   * Executes a command. Rejects with HYPERVISOR and QEMU's message if QEMU refuses or exits, and with TIMEOUT if it
   * does not answer.
   */
  execute(command: string, args?: Record<string, unknown>, timeoutMs?: number): Promise<unknown>
  /** Executes a command out of band, which works even while QEMU's main loop is blocked. Only a few commands allow that. */
  executeAtOnce(command: string, args?: Record<string, unknown>): Promise<unknown>
  /** Subscribes to QEMU's events, and returns the function that unsubscribes. */
  onEvent(handler: (event: QmpEvent) => void): () => void
  /** Settles when the connection is closed, by either side. */
  readonly closed: Promise<void>
  close(): void
}

/**
 * Connects, and negotiates capabilities. QEMU serves one client at a time.
 *
 * @param to The path of a socket, or the pipes of a process.
 * @param vm Name of the guest, for errors.
 */
export async function connectQmp(to: string | Duplex, vm: string, timeoutMs = COMMAND_MS): Promise<Qmp> {
  const socket = typeof to === 'string' ? connect(to) : to
  const pending = new Map<number | undefined, PromiseWithResolvers<unknown>>()
  const handlers = new Set<(event: QmpEvent) => void>()
  const closed = Promise.withResolvers<void>()
  const greeting = Promise.withResolvers<string[]>()
  // The connection may close before the greeting is awaited; an unhandled rejection would end this process.
  greeting.promise.catch(() => {})
  let fault = 'QEMU has closed its connection'
  let nextId = 1
  /**
   * The ids of the commands that QEMU has not answered, including commands that have timed out. Further commands wait
   * in `unsent`.
   */
  const sent = new Set<number | undefined>()
  const unsent: { readonly id: number; readonly line: string }[] = []
  const sendMore = (): void => {
    for (const { id, line } of unsent.splice(0, SENT_MAX - sent.size)) {
      sent.add(id)
      socket.write(line)
    }
  }

  const receive = (line: string): void => {
    const message = parse(line)
    if (message === undefined) return end('QEMU sent a line that is not QMP')
    const { QMP, event: name, data, id, error } = message
    if (sent.delete(id)) sendMore()
    if (QMP !== undefined) greeting.resolve(QMP.capabilities)
    else if (name !== undefined) {
      const event = { name, data, atMs: timeOf(message) }
      handlers.forEach((handler) => handler(event))
    } else if (error !== undefined) pending.get(id)?.reject(qemuFailure(vm, error.desc))
    else pending.get(id)?.resolve(message.return)
  }
  const end = (why: string): void => {
    fault = why
    socket.destroy()
  }

  readLines(socket, LINE_BYTES_MAX, receive)
  socket.on('error', (error) => (fault = error.message))
  socket.on('close', () => {
    for (const { reject } of [...pending.values(), greeting]) reject(qemuFailure(vm, fault))
    closed.resolve()
  })

  const send = (
    how: 'execute' | 'exec-oob',
    command: string,
    args = {},
    limitMs = COMMAND_MS,
  ): Promise<unknown> => {
    if (socket.destroyed) return Promise.reject(qemuFailure(vm, fault))
    const id = nextId++
    const answer = Promise.withResolvers<unknown>()
    pending.set(id, answer)
    const line = `${JSON.stringify({ [how]: command, arguments: args, id })}\n`
    if (how === 'exec-oob') socket.write(line)
    else unsent.push({ id, line })
    sendMore()
    return within(`QEMU's ${command}`, limitMs, () => answer.promise).finally(() => pending.delete(id))
  }
  const execute: Qmp['execute'] = (...args) => send('execute', ...args)

  const timer = setTimeout(() => end(`QEMU did not greet in ${timeoutMs} ms`), timeoutMs)
  try {
    const hasOob = (await greeting.promise).includes('oob')
    await execute('qmp_capabilities', hasOob ? { enable: ['oob'] } : {}, timeoutMs)
  } catch (error) {
    socket.destroy()
    throw error
  } finally {
    clearTimeout(timer)
  }
  return {
    execute,
    executeAtOnce: (command, args) => send('exec-oob', command, args),
    onEvent: (handler) => {
      handlers.add(handler)
      return () => void handlers.delete(handler)
    },
    closed: closed.promise,
    close: () => end('this peer has closed the connection'),
  }
}

/** Resolves at the next event `name` whose data contains `values`. Once `signal` has aborted, the promise never settles. */
export function nextEvent(qmp: Qmp, name: string, values: object, signal?: AbortSignal): Promise<void> {
  return new Promise((resolve) => {
    const stop = qmp.onEvent((event) => {
      if (event.name !== name || Object.entries(values).some(([key, value]) => event.data[key] !== value))
        return
      stop()
      resolve()
    })
    signal?.addEventListener('abort', stop)
  })
}

function parse(line: string): Message | undefined {
  try {
    return messageSchema.parse(JSON.parse(line))
  } catch {
    return undefined
  }
}

/**
 * Converts an event's timestamp to the `performance.now` clock. QEMU uses the wall clock, which may be stepped, so only
 * the event's age is taken from the timestamp.
 */
function timeOf({ timestamp }: Message): number {
  const stampMs = timestamp === undefined ? -1 : timestamp.seconds * 1e3 + timestamp.microseconds / 1e3
  return performance.now() - (stampMs < 0 ? 0 : Math.max(0, Date.now() - stampMs))
}
