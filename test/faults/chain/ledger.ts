/** What the database of one shop has acknowledged, and so what it must have. It knows nothing of Godwit. */

export type Sale = {
  /** Unique in the chain. */
  readonly row: string
  /** The host, as its port at the shop's switch. */
  readonly port: number
  /** The id that the guest's kernel has drawn at its boot. */
  readonly boot: string
  readonly release: string
  readonly sentMs: number
  readonly acknowledgedMs: number
}

/** A recovery point was made at some moment between these two. */
export type Moment = { readonly fromMs: number; readonly untilMs: number }

/** A message names this many rows. */
const SHOWN_MAX = 5

export class Ledger {
  readonly sales: Sale[] = []
  /** Each time that two guests have served at once. */
  readonly twins: string[] = []
  /** `either`: the row has no answer, or is as old as a restored point. The next audit settles it. */
  readonly #rows = new Map<string, 'there' | 'gone' | 'either'>()

  get takenBack(): number {
    return this.sales.filter(({ row }) => this.#rows.get(row) === 'gone').length
  }

  send(row: string): void {
    this.#rows.set(row, 'either')
  }

  /** @param previous The sale before it on the same connection, which no move or takeover leaves open. */
  acknowledge(sale: Sale, previous: Sale | undefined): void {
    if (previous !== undefined) {
      const since = this.sales.slice(this.sales.lastIndexOf(previous) + 1)
      const other = since.find(({ port }) => port !== sale.port)
      if (other !== undefined && other.acknowledgedMs < sale.sentMs && other.sentMs > previous.sentMs)
        this.twins.push(`one host has taken ${previous.row} and ${sale.row}, and another ${other.row}`)
    }
    this.sales.push(sale)
    this.#rows.set(sale.row, 'there')
  }

  /** A command has said that it takes the disks back to that moment. `boot` is that of the last guest before the command. */
  goBack({ fromMs, untilMs }: Moment, boot: string): void {
    const end = this.sales.findLastIndex((sale) => sale.boot === boot) + 1
    for (const { acknowledgedMs, row, sentMs } of this.sales.slice(0, end))
      if (acknowledgedMs >= fromMs) this.#rows.set(row, sentMs > untilMs ? 'gone' : 'either')
  }

  /** @param found The rows of the database, asked for at `askedMs`. @returns What is wrong with them. */
  audit(found: ReadonlySet<string>, askedMs: number): string[] {
    const due = this.sales.filter(({ acknowledgedMs }) => acknowledgedMs < askedMs).map(({ row }) => row)
    for (const row of due)
      if (this.#rows.get(row) === 'either') this.#rows.set(row, found.has(row) ? 'there' : 'gone')
    return Object.entries({
      lost: due.filter((row) => this.#rows.get(row) === 'there' && !found.has(row)),
      'not taken back': due.filter((row) => this.#rows.get(row) === 'gone' && found.has(row)),
      'of another shop': [...found].filter((row) => !this.#rows.has(row)),
    })
      .filter(([, rows]) => rows.length > 0)
      .map(([what, rows]) => `rows ${what}: ${rows.length} (${rows.slice(0, SHOWN_MAX).join(', ')})`)
  }
}
