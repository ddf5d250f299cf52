/** Runs commands through `godwit ui` (../../run.ts), and keeps the list of tasks for the bar at the foot of the page. */
import { type Signal, signal } from '@preact/signals'
import { useEffect, useState } from 'preact/hooks'
import { ENDED_MAX, NEW_RUN, type RunRequest, type RunState, UPLOAD } from '../../model/messages.ts'
import type { Order } from '../../model/orders.ts'
import { commandsEnded } from './reads.ts'

/** The pseudo exit status of a command whose connection to `godwit ui` has closed. */
export const LOST = -1
const LOST_TEXT = 'The connection to godwit ui has ended. A job that has begun goes on.'
/** A dry run waits for this pause in the typing, because it may ask another site. */
const TYPING_MS = 500

export type Run = {
  readonly socket: WebSocket
  readonly state: Signal<RunState>
  readonly ended: Promise<RunState>
}

/** The tasks, the newest first. */
export const tasks = signal<readonly Run[]>([])

export const startRun = (request: RunRequest): Run => connect({ request: JSON.stringify(request) })

/** @param file The standard input of the command. */
export function startTask(orders: readonly Order[], file?: File): Run {
  const run = listed(startRun({ orders, purpose: 'task', uploadBytes: file?.size }))
  if (file !== undefined) void upload(run, file)
  return run
}

/** Lists a task that was started before the page was loaded. */
export const watchTask = (id: number): Run => listed(connect({ id: String(id) }))

/** Makes a dry run whenever the order changes. It returns undefined until the dry run of this very order has ended. */
export function useDryRun(order: Order | false, purpose: 'check' | 'preview'): RunState | undefined {
  const key = JSON.stringify(order)
  const [last, setLast] = useState<{ key: string; state: RunState }>()
  useEffect(() => {
    if (order === false) return undefined
    let run: Run | undefined
    const timer = setTimeout(() => {
      run = startRun({ orders: [order], purpose })
      void run.ended.then((state) => run && setLast({ key, state }))
    }, TYPING_MS)
    return () => {
      clearTimeout(timer)
      if (run !== undefined) hangUp(run)
      run = undefined
    }
  }, [key])
  return last?.key === key ? last.state : undefined
}

/** Closes the socket of a run. Browsers log an error for a socket that is closed while it connects. */
export function hangUp({ socket }: Run): void {
  if (socket.readyState === WebSocket.CONNECTING) socket.addEventListener('open', () => socket.close())
  else socket.close()
}

function connect(query: Record<string, string>): Run {
  const socket = new WebSocket(
    `ws://${location.host}${location.pathname}run?${new URLSearchParams(query).toString()}`,
  )
  socket.binaryType = 'arraybuffer'
  const state = signal(NEW_RUN)
  const { promise: ended, resolve } = Promise.withResolvers<RunState>()
  const take = (next: RunState): void => {
    if (next.hasDownload && !state.value.hasDownload)
      Object.assign(document.createElement('a'), { href: `download/${next.id}`, download: '' }).click()
    state.value = next
    if (next.exit !== null) resolve(next)
  }
  socket.addEventListener('message', (event: MessageEvent<unknown>) => {
    if (typeof event.data !== 'string') return
    // Text frames are hidden from noVNC, which listens on the same socket and understands only binary frames.
    event.stopImmediatePropagation()
    take(JSON.parse(event.data) as RunState)
  })
  socket.addEventListener('close', ({ reason }) => {
    const last = state.value
    if (last.exit === null)
      take({
        ...last,
        text: `${last.text}\n${reason || LOST_TEXT}`,
        question: '',
        canCancel: false,
        exit: LOST,
      })
  })
  return { socket, state, ended }
}

function listed(run: Run): Run {
  const old = tasks.value.filter(({ state }) => state.value.exit !== null).slice(ENDED_MAX)
  tasks.value = [run, ...tasks.value.filter((each) => !old.includes(each))]
  void run.ended.then(() => commandsEnded.value++)
  return run
}

async function upload({ socket, state }: Run, file: File): Promise<void> {
  const { frameBytes, framesAhead } = UPLOAD
  let changed = Promise.withResolvers<void>()
  const unsubscribe = state.subscribe(() => changed.resolve())
  // A reload would end the upload, so the browser asks first.
  const warn = (event: Event): void => event.preventDefault()
  addEventListener('beforeunload', warn)
  try {
    for (let sent = 0; sent < file.size && state.value.exit === null;) {
      if (
        socket.readyState === WebSocket.OPEN &&
        sent < state.value.receivedBytes + frameBytes * framesAhead
      ) {
        socket.send(await file.slice(sent, sent + frameBytes).arrayBuffer())
        sent += frameBytes
      } else {
        changed = Promise.withResolvers()
        await changed.promise
      }
    }
  } catch {
    socket.close(1000, 'The file has changed, or cannot be read. Upload it again.')
  } finally {
    unsubscribe()
    removeEventListener('beforeunload', warn)
  }
}
