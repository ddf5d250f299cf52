/**
 * A client of QMP, QEMU's control protocol, on a unix socket: each message is a line of JSON. Answers carry the `id` of
 * their command and come in any order, with events between them. Every command has a timeout, every line a maximum
 * length.
 */
import { connect, type Socket } from 'node:net'
import { z } from 'zod'
import { GodwitError } from '../../../protocols/errors.ts'

/** The longest answer is a list of block nodes with their bitmaps: some KiB for each of DISKS_MAX disks. */
const LINE_BYTES_MAX = 4 * 1024 * 1024
/** QEMU answers from its main loop, which may block for seconds while a disk is written. */
const COMMAND_MS = 10_000

const messageSchema = z.union([
  z.looseObject({ QMP: z.unknown() }),
  z.looseObject({
    event: z.string(),
    data: z.record(z.string(), z.unknown()).default({}),
    timestamp: z.object({ seconds: z.number(), microseconds: z.number() }).optional().catch(undefined),
  }),
  z.looseObject({ return: z.unknown(), id: z.number() }),
  z.looseObject({ error: z.object({ class: z.string(), desc: z.string() }), id: z.number().optional() }),
])

type Message = z.infer<typeof messageSchema>

export type QmpEvent = {
  readonly name: string
  readonly data: Record<string, unknown>
  /** When it happened, as `performance.now` counts. A busy peer reads it later. */
  readonly atMs: number
}

export type Qmp = {
  /** Rejects with HYPERVISOR and QEMU's message when QEMU refuses or ends, with TIMEOUT when it does not answer. */
  execute(command: string, args?: Record<string, unknown>, timeoutMs?: number): Promise<unknown>
  /** @returns Ends the calls of `handler`. */
  onEvent(handler: (event: QmpEvent) => void): () => void
  /** Settles when the connection is closed, by either side. */
  readonly closed: Promise<void>
  close(): void
}

type PendingCommand = {
  readonly resolve: (value: unknown) => void
  readonly reject: (error: Error) => void
  readonly timer: NodeJS.Timeout
}

/** Connects, and negotiates capabilities. QEMU serves one client at a time. @param vm Name of the guest, for errors. */
export async function connectQmp(path: string, vm: string, timeoutMs = COMMAND_MS): Promise<Qmp> {
  const socket = connect(path)
  const pending = new Map<number, PendingCommand>()
  const handlers = new Set<(event: QmpEvent) => void>()
  const closed = Promise.withResolvers<void>()
  const greeting = Promise.withResolvers<void>()
  // The connection may close before the greeting is awaited; an unhandled rejection would end this process.
  greeting.promise.catch(() => {})
  let fault = 'QEMU has closed its connection'
  let nextId = 1

  const receive = (line: string): void => {
    const message = parse(line)
    if (message === undefined) return end('QEMU sent a line that is not QMP')
    if ('QMP' in message) return greeting.resolve()
    if (isEvent(message)) {
      const event = { name: message.event, data: message.data, atMs: timeOf(message) }
      return handlers.forEach((handler) => handler(event))
    }
    const command = typeof message.id === 'number' ? pending.get(message.id) : undefined
    if (command === undefined) return
    clearTimeout(command.timer)
    pending.delete(message.id as number)
    if (isError(message)) command.reject(hypervisor(vm, message.error.desc))
    else command.resolve(message['return'])
  }
  const end = (why: string): void => {
    fault = why
    socket.destroy()
  }

  readLines(socket, receive, () => end(`QEMU sent more than ${LINE_BYTES_MAX} bytes in one line`))
  socket.on('error', (error) => (fault = error.message))
  socket.on('close', () => {
    for (const { reject, timer } of pending.values()) {
      clearTimeout(timer)
      reject(hypervisor(vm, fault))
    }
    pending.clear()
    greeting.reject(hypervisor(vm, fault))
    closed.resolve()
  })

  const execute: Qmp['execute'] = (command, args = {}, limitMs = COMMAND_MS) =>
    new Promise((resolve, reject) => {
      if (socket.destroyed) return reject(hypervisor(vm, fault))
      const id = nextId++
      const timer = setTimeout(() => {
        pending.delete(id)
        reject(new GodwitError({ code: 'TIMEOUT', what: `QEMU's ${command}`, afterMs: limitMs }))
      }, limitMs)
      pending.set(id, { resolve, reject, timer })
      socket.write(`${JSON.stringify({ execute: command, arguments: args, id })}\n`)
    })

  const timer = setTimeout(() => end(`QEMU did not greet in ${timeoutMs} ms`), timeoutMs)
  try {
    await greeting.promise
    await execute('qmp_capabilities', {}, timeoutMs)
  } catch (error) {
    socket.destroy()
    throw error
  } finally {
    clearTimeout(timer)
  }
  return {
    execute,
    onEvent: (handler) => {
      handlers.add(handler)
      return () => void handlers.delete(handler)
    },
    closed: closed.promise,
    close: () => end('this peer has closed the connection'),
  }
}

/** Calls `receive` for each line, and `overflow` when a line is longer than LINE_BYTES_MAX. */
function readLines(socket: Socket, receive: (line: string) => void, overflow: () => void): void {
  let parts: Buffer[] = []
  let partsBytes = 0
  socket.on('data', (data: Buffer) => {
    let from = 0
    for (let at = data.indexOf(10); at >= 0 && !socket.destroyed; at = data.indexOf(10, from)) {
      const line = Buffer.concat([...parts, data.subarray(from, at)])
      parts = []
      partsBytes = 0
      from = at + 1
      receive(line.toString())
    }
    if (from < data.length) parts.push(data.subarray(from))
    partsBytes += data.length - from
    if (partsBytes > LINE_BYTES_MAX) overflow()
  })
}

function parse(line: string): Message | undefined {
  try {
    return messageSchema.parse(JSON.parse(line))
  } catch {
    return undefined
  }
}

type EventMessage = Extract<Message, { event: string }>
type ErrorMessage = Extract<Message, { error: object }>
const isEvent = (message: Message): message is EventMessage => 'event' in message
const isError = (message: Message): message is ErrorMessage => 'error' in message

/** QEMU stamps events by the wall clock, which may be set. So only an event's age is taken from it. */
function timeOf({ timestamp }: EventMessage): number {
  const stampMs = timestamp === undefined ? -1 : timestamp.seconds * 1e3 + timestamp.microseconds / 1e3
  return performance.now() - (stampMs < 0 ? 0 : Math.max(0, Date.now() - stampMs))
}

const hypervisor = (vm: string, why: string): GodwitError =>
  new GodwitError({ code: 'HYPERVISOR', vm, why: why.slice(0, 300) })
