/**
 * Everything that the guest of a VM prints on any host, in the order in which it appears. The guest writes each count to its disk before
 * it prints it, so a count that is missing is a lost write or lost memory, and one that comes twice a guest that ran twice.
 */
import { closeSync, openSync, readdirSync, readSync, statSync } from 'node:fs'
import { join } from 'node:path'
import { heartbeats } from '../guest/guest.ts'

const POLL_MS = 20
const PIECE_BYTES = 64 * 1024

type Log = { readonly host: string; readonly file: number; readBytes: number; lastAt: number }

export class Witness {
  readonly #vm: string
  readonly #folders: ReadonlyMap<string, string>
  /** By inode: a log stays open after its VM has left the host. */
  readonly #logs = new Map<number, Log>()
  readonly #timer: NodeJS.Timeout
  #text = ''
  #host = ''

  /** @param folders Data folders of the hosts, by name. */
  constructor(vm: string, folders: ReadonlyMap<string, string>) {
    this.#vm = vm
    this.#folders = folders
    this.#timer = setInterval(() => this.look(), POLL_MS)
  }

  /** Forgets what the guest has printed so far, but for its last count. @returns That count. */
  begin(): number {
    this.look()
    const last = heartbeats(this.#text.split('\n').slice(0, -1)).at(-1)?.count ?? 0
    const unfinished = this.#text.slice(this.#text.lastIndexOf('\n') + 1)
    this.#text = `godwit-guest count=${last}\n${unfinished}`
    return last
  }

  /** The newest count, and where the guest printed last. */
  get newest(): { readonly count: number; readonly host: string } {
    const count = heartbeats(this.#text.split('\n').slice(0, -1)).at(-1)?.count ?? 0
    return { count, host: this.#host }
  }

  /** What it may not print. @param bootsMax How often it may have booted since `begin`. */
  faults(bootsMax: number): string[] {
    const faults: string[] = []
    let last = -1
    let boots = 0
    for (const { kind, count } of heartbeats(this.#text.split('\n').slice(0, -1))) {
      // It may have written a count that it had no time to print.
      const isBoot = kind === 'boot'
      const isNext =
        last === -1 || (kind === 'count' ? count === last + 1 : count === last || count === last + 1)
      if (!isNext) faults.push(`${kind} ${count} after ${last}`)
      if (isBoot) boots++
      last = count
    }
    if (boots > bootsMax) faults.push(`it booted ${boots} times`)
    return faults
  }

  close(): void {
    clearInterval(this.#timer)
    for (const { file } of this.#logs.values()) closeSync(file)
  }

  look(): void {
    for (const [host, folder] of this.#folders) this.#open(host, join(folder, 'machines', this.#vm))
    // At a change of hosts the one that has printed before comes first.
    for (const log of [...this.#logs.values()].toSorted((a, b) => b.lastAt - a.lastAt)) this.#read(log)
  }

  #open(host: string, folder: string): void {
    for (const name of namesIn(folder).filter((each) => each === 'serial.log')) {
      const path = join(folder, name)
      const inode = statSync(path, { throwIfNoEntry: false })?.ino
      if (inode === undefined || this.#logs.has(inode)) continue
      this.#logs.set(inode, { host, file: openSync(path, 'r'), readBytes: 0, lastAt: 0 })
    }
  }

  #read(log: Log): void {
    const piece = Buffer.alloc(PIECE_BYTES)
    for (;;) {
      const bytes = readSync(log.file, piece, 0, PIECE_BYTES, log.readBytes)
      if (bytes === 0) return
      log.readBytes += bytes
      log.lastAt = performance.now()
      this.#host = log.host
      this.#text += piece.toString('latin1', 0, bytes)
    }
  }
}

function namesIn(folder: string): string[] {
  try {
    return readdirSync(folder)
  } catch {
    return []
  }
}
