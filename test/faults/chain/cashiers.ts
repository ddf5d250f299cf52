/**
 * The cashiers of one shop. There is one at each host, who inserts rows into whatever guest answers at the host's forwarded port.
 * So a guest on a host that is cut off still gets rows, and one that runs twice is noticed.
 */
import { setTimeout as sleep } from 'node:timers/promises'
import type { Lab } from '../../lab/lab.ts'
import { Client } from '../../lab/database-client.ts'
import { portsOf, type Shop } from './hosts.ts'
import { Ledger, type Sale } from './ledger.ts'

const PAUSE_MS = 1_000
/** Starts psql once the port is open, which costs far less than a psql for each try. */
const WHEN_OPEN = [
  'bash',
  '-c',
  'until { : </dev/tcp/127.0.0.1/5432; } 2>/dev/null; do sleep 1; done; exec "$@"',
  'cashier',
]
const lineOf = (path: string): string => `rtrim(pg_read_file('${path}'), chr(10))`
const GUEST = `${lineOf('/proc/sys/kernel/random/boot_id')}, ${lineOf('/etc/release')}`

export class Cashiers {
  readonly ledger = new Ledger()
  readonly #shop: Shop
  readonly #clients = new Map<number, Client>()
  #rows = 0
  #isClosed = false

  constructor(lab: Lab, shop: Shop) {
    this.#shop = shop
    for (const port of portsOf(shop)) void this.#work(port, [...lab.exec(shop, String(port)), ...WHEN_OPEN])
  }

  close(): void {
    this.#isClosed = true
    for (const client of this.#clients.values()) client.close()
  }

  async #work(port: number, prefix: readonly string[]): Promise<void> {
    while (!this.#isClosed) {
      // QEMU accepts a connection while its guest still boots, and passes it on only much later.
      const client = new Client(prefix, '127.0.0.1', 'connect_timeout=4')
      this.#clients.set(port, client)
      await this.#sell(port, client)
      await sleep(PAUSE_MS)
    }
  }

  /** Returns when the connection has ended. */
  async #sell(port: number, client: Client): Promise<void> {
    const guest = await client.ask(`create table if not exists sales (id text); select ${GUEST}`)
    if (guest === undefined) return
    const [boot = '', release = ''] = guest.split('|')
    for (let previous: Sale | undefined; ; await sleep(PAUSE_MS)) {
      const row = `${this.#shop}#${++this.#rows}`
      const sentMs = Date.now()
      this.ledger.send(row)
      // The second statement answers only after the first is committed.
      if ((await client.ask(`insert into sales values ('${row}'); select 1`)) === undefined) return
      const sale = { row, port, boot, release, sentMs, acknowledgedMs: Date.now() }
      this.ledger.acknowledge(sale, previous)
      previous = sale
    }
  }
}
