/** Keeps the runs of `godwit ui`, so that a page that was reloaded finds its commands again. */
import type { ServerResponse } from 'node:http'
import type { WebSocket } from 'ws'
import type { Session } from '../cli/session.ts'
import { parseRunRequest } from './guards.ts'
import { ENDED_MAX } from './model/messages.ts'
import { Run } from './run.ts'

/** The most concurrent runs. Each takes one of the 64 connections of the peer's control socket. */
const RUNNING_MAX = 24

export class Runs {
  readonly #session: Session
  readonly #runs = new Map<number, Run>()
  #lastId = 0

  constructor(session: Session) {
    this.#session = session
  }

  get taskIds(): number[] {
    return [...this.#runs].filter(([, run]) => run.isTask).map(([id]) => id)
  }

  /** Starts the run that `request` describes, or connects the socket to the task with that `id`. */
  serve(socket: WebSocket, query: URLSearchParams): void {
    socket.on('error', () => {})
    const known = this.#runs.get(Number(query.get('id')))
    if (known?.isTask === true) return known.watch(socket)
    const request = parseRunRequest(query.get('request') ?? '')
    if (request === undefined) return socket.close(1008, 'The console has no such command.')
    if ([...this.#runs.values()].filter((run) => !run.hasEnded).length >= RUNNING_MAX)
      return socket.close(1013, `${RUNNING_MAX} commands are running. Try again when one has ended.`)
    const run = new Run(this.#session, ++this.#lastId, request)
    this.#runs.set(this.#lastId, run)
    void run.start(socket).then(() => this.#forgetOld())
  }

  /** Sends the file that the run with this id has on offer. */
  sendDownload(id: number, response: ServerResponse): void {
    if (this.#runs.get(id)?.download.send(response) !== true) response.writeHead(404).end()
  }

  hangUp(): void {
    for (const run of this.#runs.values()) run.hangUp()
  }

  #forgetOld(): void {
    const ended = [...this.#runs].filter(([, run]) => run.hasEnded)
    const kept = ended.filter(([, run]) => run.isTask).slice(-ENDED_MAX)
    for (const entry of ended) if (!kept.includes(entry)) this.#runs.delete(entry[0])
  }
}
