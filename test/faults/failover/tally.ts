/**
 * What the guest of one VM has acknowledged, on all hosts, and when. It prints a count only after that is flushed, and at each boot the
 * count that it has found. So a boot with a lower count is a lost write, and a new count from an earlier host is a guest that ran twice.
 */
import { closeSync, fstatSync, openSync, readSync } from 'node:fs'
import { join } from 'node:path'

export type Said = { readonly isBoot: boolean; readonly count: number }
/** What the lines of a serial log say. */
export type Parser = (text: string) => Said[]

/** A count, and the `performance.now()` at which it was read. */
export type Tick = { readonly count: number; readonly atMs: number }
/** One boot of the guest, with the counts that its host has printed from then until its next boot there. */
export type Life = { readonly host: string; readonly boot: Tick; readonly ticks: Tick[] }

const POLL_MS = 20

export class Tally {
  readonly faults: string[] = []
  /** Of the newest count. */
  newest = { count: -1, host: '', atMs: 0 }
  lostWrites = 0
  /** The oldest boot comes first. */
  readonly lives: Life[] = []
  readonly #paths: ReadonlyMap<string, string>
  readonly #parse: Parser
  readonly #read = new Map<string, { inode: number; bytes: number }>()
  readonly #dark = new Set<string>()
  readonly #timer = setInterval(() => this.look(), POLL_MS)
  #boot = { count: -1, host: '' }
  #longestMs = 0

  /** @param folders Data folders of the hosts, by name. */
  constructor(vm: string, folders: ReadonlyMap<string, string>, parse: Parser) {
    this.#paths = new Map([...folders].map(([host, at]) => [host, join(at, 'machines', vm, 'serial.log')]))
    this.#parse = parse
  }

  /** The longest time between two counts since the last call. */
  longestGapMs(): number {
    const ms = this.#longestMs
    this.#longestMs = 0
    return ms
  }

  look(): void {
    // At a change of hosts the earlier one comes first.
    const hosts = [...this.#paths.keys()]
      .filter((host) => !this.#dark.has(host))
      .toSorted((a, b) => Number(b === this.#boot.host) - Number(a === this.#boot.host))
    for (const host of hosts) for (const said of this.#parse(this.#newLines(host))) this.#note(host, said)
  }

  /** What a host's log has after a power cut was read before it. */
  async across(host: string, cutPower: () => Promise<void>): Promise<void> {
    this.look()
    this.#dark.add(host)
    await cutPower()
    this.#read.delete(host)
    this.#newLines(host)
    this.#dark.delete(host)
  }

  close(): void {
    clearInterval(this.#timer)
  }

  #note(host: string, { count, isBoot }: Said): void {
    const { newest } = this
    const tick = { count, atMs: performance.now() }
    if (isBoot) this.lives.push({ host, boot: tick, ticks: [] })
    else this.lives.findLast((life) => life.host === host)?.ticks.push(tick)
    if (isBoot) {
      this.#boot = { count, host }
      if (count >= newest.count) return
      this.lostWrites += newest.count - count
      this.faults.push(`${host} boots with ${count}, but ${newest.count} was acknowledged`)
      this.newest = { ...newest, count }
    } else if (host !== this.#boot.host) {
      // A guest that wakes from a suspend may still print what both hosts have.
      if (count > this.#boot.count)
        this.faults.push(`${host} counts ${count} while ${this.#boot.host} has the VM`)
    } else {
      if (count <= newest.count) this.faults.push(`${host} counts ${count} after ${newest.count}`)
      const { atMs } = tick
      if (newest.host !== '') this.#longestMs = Math.max(this.#longestMs, atMs - newest.atMs)
      this.newest = { count, host, atMs }
    }
  }

  /** The file is not kept open, because its disk may lose power. */
  #newLines(host: string): string {
    let file: number | undefined
    try {
      file = openSync(this.#paths.get(host) ?? '', 'r')
      const { ino: inode, size } = fstatSync(file)
      const known = this.#read.get(host)
      const from = known?.inode === inode && known.bytes <= size ? known.bytes : 0
      const piece = Buffer.alloc(size - from)
      readSync(file, piece, 0, piece.length, from)
      const whole = piece.lastIndexOf('\n') + 1
      this.#read.set(host, { inode, bytes: from + whole })
      return piece.toString('latin1', 0, whole)
    } catch (error) {
      if ((error as NodeJS.ErrnoException).code === 'ENOENT') this.#read.delete(host)
      return ''
    } finally {
      if (file !== undefined) closeSync(file)
    }
  }
}
