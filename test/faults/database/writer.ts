/**
 * A client that commits rows of random bytes to PostgreSQL without a break, and remembers the checksum of each row that was acknowledged.
 * When its connection ends it tries the forwarded port of each host in turn, so it follows the VM through moves and a takeover.
 */
import { setTimeout as sleep } from 'node:timers/promises'
import { Client } from '../../lab/database-client.ts'

const MIB = 1024 ** 2
/** One transaction while the database is to grow, and one while it is not. */
const LARGE = { rows: 8, bytes: MIB, pauseMs: 0 }
const SMALL = { rows: 1, bytes: 256, pauseMs: 200 }
const RECONNECT_MS = 1_000

const CREATE = 'create table if not exists noise (number int primary key, data bytea)'
const BOOT_ID = `select rtrim(pg_read_file('/proc/sys/kernel/random/boot_id'), chr(10))`
/** The rows of a table as one line of `number:checksum`. */
const checksumsOf = (table: string): string =>
  `select string_agg(number || ':' || md5(data), ' ') from ${table}`

export class Writer {
  /** The checksum of each acknowledged row, by its number. */
  readonly committed = new Map<string, string>()
  /** The bytes in those rows. */
  bytes = 0
  /** The writer commits large rows until `bytes` has reached this, and small ones from then on. */
  wantedBytes = 0
  /** The host and the boot of the guest that have acknowledged the newest row. */
  newest: { readonly host: string; readonly boot: string } | undefined
  /** Why the last connection has ended. */
  lastError = ''
  readonly #hosts: ReadonlyMap<string, readonly string[]>
  #client: Client | undefined
  #sentRows = 0
  #isClosed = false

  /** @param hosts By name, the prefix of a command that runs it in the host's network. */
  constructor(hosts: ReadonlyMap<string, readonly string[]>) {
    this.#hosts = hosts
  }

  /** Returns after `close`. */
  async run(): Promise<void> {
    while (!this.#isClosed)
      for (const [host, prefix] of this.#hosts) {
        if (this.#isClosed) return
        this.#client = new Client(prefix, '127.0.0.1')
        await this.#write(this.#client, host)
        await sleep(RECONNECT_MS)
        this.lastError = `${host}: ${this.#client.lost}`
      }
  }

  /** Has the database compute every checksum again. @returns The numbers of the acknowledged rows that it lacks, and of those that differ. */
  async compare(): Promise<{ readonly missing: string[]; readonly changed: string[] }> {
    const committed = [...this.committed]
    const line = await this.#client?.ask(checksumsOf('noise'))
    if (line === undefined) throw new Error(`the rows cannot be read: ${this.#client?.lost}`)
    const found = rowsIn(line)
    const wrong = committed.flatMap(([number, checksum]) => (found.get(number) === checksum ? [] : number))
    return {
      missing: wrong.filter((number) => !found.has(number)),
      changed: wrong.filter((number) => found.has(number)),
    }
  }

  close(): void {
    this.#isClosed = true
    this.#client?.close()
  }

  /** Returns when the connection has ended. */
  async #write(client: Client, host: string): Promise<void> {
    const boot = await client.ask(`${CREATE}; ${BOOT_ID}`)
    if (boot === undefined) return
    for (;;) {
      const { bytes, pauseMs, rows } = this.bytes < this.wantedBytes ? LARGE : SMALL
      const numbers = `generate_series(${this.#sentRows + 1}, ${(this.#sentRows += rows)}) number`
      const insert = `insert into noise select number, pg_read_binary_file('/dev/urandom', 0, ${bytes}) from ${numbers}`
      const line = await client.ask(`with added as (${insert} returning *) ${checksumsOf('added')}`)
      // The second statement answers only after the first is committed.
      if (line === undefined || (await client.ask('select 1')) === undefined) return
      for (const [number, checksum] of rowsIn(line)) this.committed.set(number, checksum)
      this.bytes += rows * bytes
      this.newest = { host, boot }
      await sleep(pauseMs)
    }
  }
}

const rowsIn = (line: string): Map<string, string> =>
  new Map(line.split(' ').map((row) => row.split(':') as [string, string]))
