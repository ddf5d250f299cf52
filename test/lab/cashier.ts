/** Inserts rows into the database of a shop's till (shops.ts), and connects again whenever that is gone. */
import { setTimeout as sleep } from 'node:timers/promises'
import { type Peer, until } from '../e2e/support.ts'
import { Client } from './database-client.ts'

const PAUSE_MS = 200

export class Cashier {
  /** The committed rows, each with the release that has taken it. */
  readonly sales = new Map<number, string>()
  /** Between two rows. */
  longestGapMs = 0
  #client: Client
  #isClosed = false

  constructor({ prefix }: Peer) {
    const connect = (): Client => new Client(prefix, '127.0.0.1')
    this.#client = connect()
    void this.#sell(connect)
  }

  async sellsOn(): Promise<void> {
    const { size } = this.sales
    await until('more rows', () => this.sales.size > size + 2)
  }

  async lostRows(): Promise<number[]> {
    const committed = [...this.sales.keys()]
    const found = new Set(
      (await this.#client.ask(`select string_agg(number::text, ' ') from sales`))?.split(' '),
    )
    return committed.filter((number) => !found.has(String(number)))
  }

  close(): void {
    this.#isClosed = true
    this.#client.close()
  }

  async #sell(connect: () => Client): Promise<void> {
    for (let number = 1, lastMs = Infinity; !this.#isClosed; number++) {
      if (this.#client.lost !== undefined) this.#client = connect()
      const create = this.sales.size === 0 ? 'create table if not exists sales (number int); ' : ''
      const release = await this.#client.ask(
        `${create}insert into sales values (${number}) returning rtrim(pg_read_file('/etc/release'), chr(10))`,
      )
      if (release !== undefined) {
        this.sales.set(number, release)
        this.longestGapMs = Math.max(this.longestGapMs, performance.now() - lastMs)
        lastMs = performance.now()
      }
      await sleep(PAUSE_MS)
    }
  }
}
