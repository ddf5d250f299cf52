/** A client of a guest's PostgreSQL: one connection, over which it inserts one row after the other. It never connects again. */
import { type ChildProcessWithoutNullStreams, spawn } from 'node:child_process'
import { createInterface } from 'node:readline'

/** Between an answer and the next row: up to 50 a second. */
const PAUSE_MS = 20

export class Client {
  /** The newest row that the database has committed. */
  acknowledged = 0
  /** Why the connection has ended; undefined while it has not. */
  lost: string | undefined
  readonly #psql: ChildProcessWithoutNullStreams
  readonly #lines: AsyncIterator<string>
  #longestMs = 0
  #turn: Promise<unknown> = Promise.resolve()

  /** @param prefix Runs a command in the client's network. @param settings Of the connection, as psql takes them. */
  constructor(prefix: readonly string[], address: string, ...settings: string[]) {
    const [program = '', ...args] = [
      ...prefix,
      'psql',
      '-qtAX',
      '-v',
      'ON_ERROR_STOP=1',
      '-h',
      address,
      '-U',
      'postgres',
      ...settings,
    ]
    this.#psql = spawn(program, args, { env: { ...process.env, PGCONNECT_TIMEOUT: '20' } })
    let said = ''
    this.#psql.stderr.on('data', (text) => (said += String(text)))
    this.#psql.stdin.on('error', () => {})
    this.#psql.on('close', () => (this.lost = said.trim() || 'psql has ended'))
    this.#lines = createInterface({ input: this.#psql.stdout })[Symbol.asyncIterator]()
  }

  /** @returns The one line of the answer; undefined when the connection has ended. */
  ask(statement: string): Promise<string | undefined> {
    const answer = this.#turn.then(async () => {
      this.#psql.stdin.write(`${statement};\n`)
      return (await this.#lines.next()).value as string | undefined
    })
    this.#turn = answer
    return answer
  }

  /** Until the connection ends. */
  async write(): Promise<void> {
    await this.ask(`create table sales (number int primary key, note text); select 1`)
    for (;;) {
      const askedMs = performance.now()
      const note = `(select string_agg(md5(random()::text), '') from generate_series(1, 8))`
      const row = await this.ask(
        `insert into sales values (${this.acknowledged + 1}, ${note}) returning number`,
      )
      if (row === undefined) return
      this.acknowledged = Number(row)
      this.#longestMs = Math.max(this.#longestMs, performance.now() - askedMs)
      await new Promise((resolve) => setTimeout(resolve, PAUSE_MS))
    }
  }

  /** The longest wait for an answer since the last call. */
  longestWaitMs(): number {
    const ms = this.#longestMs
    this.#longestMs = 0
    return ms
  }

  close(): void {
    this.#psql.kill()
  }
}
