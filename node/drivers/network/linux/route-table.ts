/** The routes of a router. They go through an `ip` that keeps running, because to start one takes much of a guest's pause. */
import type { ChildProcessWithoutNullStreams } from 'node:child_process'
import { createInterface } from 'node:readline'
import { ROUTE_PROTOCOL, routeChanges, routeKey, type Routes } from '../render/batches.ts'
import type { Namespace } from './namespace.ts'
import { setupFailure } from './programs.ts'

/** `ip` confirms nothing, but complains of this word once it has run the lines before. */
const MARK = 'godwit-mark'
/** The kernel removes routes with their device. */
const HARMLESS = /^Command failed|No such process/
/** 10,000 routes load in a second; a busy small host may take many times that. */
const ANSWER_MS = 30_000

export class RouteTable {
  readonly #namespace: Namespace
  readonly #present: Map<string, string>
  #ip: ChildProcessWithoutNullStreams
  #why: string | undefined
  #answered = (): void => {}

  private constructor(namespace: Namespace, keys: readonly string[]) {
    this.#namespace = namespace
    this.#present = new Map(keys.map((key) => [key, 'unknown']))
    this.#ip = this.#start()
  }

  static async open(namespace: Namespace): Promise<RouteTable> {
    const shown = await namespace.run(
      'ip',
      `-4 -json -N route show table all proto ${ROUTE_PROTOCOL}`.split(' '),
    )
    const found = JSON.parse(shown) as { dst: string; table?: string }[]
    return new RouteTable(
      namespace,
      found.map(({ dst, table }) => routeKey(dst, table)),
    )
  }

  /** @param keys Only these routes change; by default all. */
  set(wanted: Routes, keys?: readonly string[]): void {
    const present = new Map(
      keys?.filter((key) => this.#present.has(key)).map((key) => [key, 'unknown']) ?? this.#present,
    )
    const lines = routeChanges(present, wanted)
    if (lines.length === 0) return
    this.#ip.stdin.write(`${lines.join('\n')}\n`)
    for (const key of present.keys()) this.#present.delete(key)
    for (const [key, to] of wanted) this.#present.set(key, to)
  }

  /** One call at a time. @throws GodwitError if a route was refused; the table has to be opened again. */
  async settled(): Promise<void> {
    if (this.#why === undefined) {
      const timer = setTimeout(() => this.#ip.kill('SIGKILL'), ANSWER_MS)
      await new Promise<void>((resolve) => {
        this.#answered = resolve
        this.#ip.stdin.write(`${MARK}\n`)
      })
      clearTimeout(timer)
    }
    if (this.#why !== undefined) throw setupFailure('ip', this.#why)
  }

  /** Before a device is made again under the same name: `ip` remembers their numbers. */
  async forgetDevices(): Promise<void> {
    await this.settled()
    this.close()
    this.#ip = this.#start()
  }

  close(): void {
    this.#ip.stdin.end()
  }

  #start(): ChildProcessWithoutNullStreams {
    const ip = this.#namespace.spawn('ip', ['-force', '-batch', '-'])
    createInterface(ip.stderr).on('line', (line) => {
      if (line.includes(MARK)) this.#answered()
      else if (!HARMLESS.test(line)) this.#why ??= line.slice(0, 300)
    })
    return ip.on('close', () => {
      if (ip !== this.#ip) return
      this.#why ??= 'it has ended'
      this.#answered()
    })
  }
}
