/**
 * Maintains the routes of a router. Changes go through a long-running `ip -batch`, because starting `ip` would add much
 * to a moving guest's downtime.
 */
import type { ChildProcessWithoutNullStreams } from 'node:child_process'
import { createInterface } from 'node:readline'
import { ROUTE_PROTOCOL, routeChanges, routeKey, type Routes } from '../render/batches.ts'
import type { Namespace } from './namespace.ts'
import { setupFailure } from './programs.ts'

/**
 * An invalid command that serves as a barrier. `ip` confirms nothing, but its error about this word shows that it has
 * run all earlier lines.
 */
const MARK = 'godwit-mark'
/**
 * The errors of `ip` that are ignored. A route may already be gone, because the kernel removes routes with their
 * device.
 */
const HARMLESS = /^Command failed|No such process/
/** The timeout for `ip` to catch up. 10,000 routes load in a second, but a small, busy host may take many times that. */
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

  /**
   * Sends the changes that lead to the wanted routes, without waiting for them.
   * @param keys Only these routes change. By default all routes do.
   */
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

  /**
   * Waits until `ip` has applied all changes. Calls must not overlap.
   * @throws GodwitError if a route was refused. The table must then be opened again.
   */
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

  /** Restarts `ip`, which caches interface indexes. Call it before a device is recreated under the same name. */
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
