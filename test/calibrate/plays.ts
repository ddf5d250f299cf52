/** What the libraries and their twins are asked, in the same words. Times are those of the simulated world. */
import type { Broadcast } from '../../protocols/broadcast.ts'
import type { Directory } from '../../protocols/directory.ts'
import type { World } from '../../simulator/world.ts'

export type Subject<Port> = {
  readonly world: World
  readonly ids: readonly string[]
  readonly ports: readonly Port[]
  /** Bytes that were sent so far. */
  readonly bytes: () => number
  readonly run: (untilMs: number) => void
}

export type Heard = {
  /** Sorted. */
  readonly ms: readonly number[]
  /** Share of what should have been heard or found. */
  readonly share: number
  readonly bytesPerMessage: number
}

export const TOPIC = 'calibration'
/** A digest of a site with a few hosts. */
const FRAME_BYTES = 500
const MESSAGES = 40
const SETTLE_MS = 15_000
const IDLE_MS = 10_000

/** Peers publish by turns. @returns How late each message reached each subscriber. */
export function gossips({ world, ports, bytes, run }: Subject<Broadcast>): Heard {
  const ms: number[] = []
  for (const port of ports)
    port.subscribe(TOPIC, (_, frame) => {
      ms.push(world.nowMs - new DataView(frame.buffer, frame.byteOffset).getFloat64(0))
      return 'accept'
    })
  run(world.nowMs + SETTLE_MS)
  const quiet = bytes()
  const quietMs = world.nowMs
  run(quietMs + IDLE_MS)
  const idleBytes = (bytes() - quiet) / IDLE_MS
  const before = bytes()
  const startMs = world.nowMs
  for (let n = 0; n < MESSAGES; n++) {
    world.after(n * 500, () => {
      const frame = new Uint8Array(FRAME_BYTES)
      new DataView(frame.buffer).setFloat64(0, world.nowMs)
      ports[(n * 37) % ports.length]?.publish(TOPIC, frame)
    })
  }
  run(startMs + MESSAGES * 500 + 3_000)
  const sent = bytes() - before - idleBytes * (world.nowMs - startMs)
  return {
    ms: ms.toSorted((a, b) => a - b),
    share: ms.length / (MESSAGES * (ports.length - 1)),
    bytesPerMessage: sent / ms.length,
  }
}

const KEYS = 50
/** Five of them are slower than p99. */
const LOOKUPS = 500

/** Some peers provide a key each; others look them up. @param limit Providers that are wanted: there is one for each key. */
export function lookups({ world, ids, ports, run }: Subject<Directory>, limit: number): Heard {
  run(world.nowMs + SETTLE_MS)
  const providerOf = (key: number): number => (key * 7) % ports.length
  for (let key = 0; key < KEYS; key++) ports[providerOf(key)]?.provide(`image ${key}`)
  run(world.nowMs + SETTLE_MS)
  const ms: number[] = []
  let found = 0
  for (let n = 0; n < LOOKUPS; n++) {
    const provider = providerOf(n % KEYS)
    const asker = (provider + 1 + n * 13) % ports.length
    if (asker === provider) continue
    world.after(n * 300, () => {
      const fromMs = world.nowMs
      ports[asker]?.find(`image ${n % KEYS}`, limit, 10_000, (outcome) => {
        ms.push(world.nowMs - fromMs)
        if (outcome.ok && outcome.value.includes(ids[provider] as string)) found++
      })
    })
  }
  run(world.nowMs + LOOKUPS * 300 + 15_000)
  return { ms: ms.toSorted((a, b) => a - b), share: found / ms.length, bytesPerMessage: 0 }
}
