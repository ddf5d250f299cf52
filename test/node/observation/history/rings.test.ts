import test from 'ava'
import { type Block, decodeBlock, encodeBlock, valuesAt } from '../../../../node/observation/history/block.ts'
import {
  blocksToResume,
  type Effect,
  flush,
  isElsewhere,
  newRings,
  record,
  resume,
  type Rings,
} from '../../../../node/observation/history/rings.ts'
import { HOST, MEASURES, type Tier, TIERS } from '../../../../node/rpc/history-tiers.ts'

const [FINE, MIDDLE, COARSE] = TIERS
const START = Date.parse('2026-11-21T00:00:00Z')
const HOUR = 3_600_000

/** What is on disk, as bytes. */
class Disk {
  readonly blocks = new Map<string, Uint8Array>()

  perform(effects: readonly Effect[]): void {
    for (const effect of effects)
      if (effect.kind === 'put')
        this.blocks.set(`${effect.tier.name}/${effect.block.startMs}`, encodeBlock(effect.block))
      else this.blocks.delete(`${effect.tier.name}/${effect.startMs}`)
  }

  read(tier: Tier, startMs: number): Block | undefined {
    const bytes = this.blocks.get(`${tier.name}/${startMs}`)
    return bytes && decodeBlock(tier, bytes)
  }

  starts(tier: Tier): number[] {
    return [...this.blocks.keys()].flatMap((key) =>
      key.startsWith(`${tier.name}/`) ? [Number(key.slice(tier.name.length + 1))] : [],
    )
  }

  open(): Rings {
    return newRings((tier) => this.starts(tier))
  }

  cpuAt(tier: Tier, atMs: number): number | undefined {
    const block = this.read(tier, Math.floor(atMs / tier.blockMs) * tier.blockMs)
    return block && valuesAt(block, tier, atMs).get(HOST)?.[0]
  }
}

const reading = (cpu: number) => new Map([[HOST, MEASURES.map((measure) => (measure === 'cpu' ? cpu : NaN))]])

/** Readings in the middle of their steps, as the shell takes them. */
function feed(
  disk: Disk,
  rings: Rings,
  fromMs: number,
  untilMs: number,
  cpu: (atMs: number) => number,
): void {
  for (let at = fromMs + FINE.stepMs / 2; at < untilMs; at += FINE.stepMs) {
    if (isElsewhere(rings, at)) {
      const read = blocksToResume(rings, at).flatMap(({ startMs, tier }) => {
        const block = disk.read(tier, startMs)
        return block === undefined ? [] : [{ tier, block }]
      })
      disk.perform(resume(rings, at, read))
    }
    disk.perform(record(rings, at, reading(cpu(at))))
  }
}

test('a value of a coarser tier is the mean of its readings', (t) => {
  const disk = new Disk()
  feed(disk, disk.open(), START, START + 2 * HOUR, (at) => Math.floor((at - START) / HOUR) + 0.5)
  t.is(disk.cpuAt(FINE, START), 0.5)
  t.is(disk.cpuAt(MIDDLE, START + HOUR), 1.5)
  t.is(disk.cpuAt(COARSE, START), 0.5)
  t.is(disk.cpuAt(COARSE, START + HOUR), 1.5)
})

test('a peer that is killed at any time loses a minute at most, and the means are those of the others', (t) => {
  const cpu = (at: number): number => ((at - START) / 60_000) % 7
  const whole = new Disk()
  feed(whole, whole.open(), START, START + 3 * HOUR, cpu)
  for (const killedMs of [59_000, 4 * 60_000, HOUR - 10_000, 2 * HOUR - 70_000]) {
    const disk = new Disk()
    feed(disk, disk.open(), START, START + killedMs, cpu)
    const known = disk.starts(FINE).length * FINE.blockMs
    t.true(known > killedMs - 60_000, `${killedMs}: ${known}`)
    // The new process has only what is on disk.
    feed(disk, disk.open(), START + Math.ceil(killedMs / 10_000) * 10_000, START + 3 * HOUR, cpu)
    for (const hour of [0, 1, 2]) {
      const [is, was] = [disk, whole].map((each) => each.cpuAt(COARSE, START + hour * HOUR))
      t.true(
        Math.abs((is ?? 99) - (was ?? 0)) < 0.1,
        `killed after ${killedMs} ms, hour ${hour}: ${is}, ${was}`,
      )
    }
  }
})

test('the last hour before a long pause is completed after it', (t) => {
  const disk = new Disk()
  feed(disk, disk.open(), START, START + HOUR / 2, () => 1)
  t.is(disk.cpuAt(COARSE, START), undefined)
  feed(disk, disk.open(), START + 30 * HOUR, START + 30 * HOUR + 60_000, () => 2)
  t.is(disk.cpuAt(COARSE, START), 1)
})

test('a ring that is full drops its oldest block, and first those of a wrong clock', (t) => {
  const disk = new Disk()
  const rings = disk.open()
  const year = 366 * 24 * HOUR
  feed(disk, rings, START + year, START + year + HOUR, () => 9)
  feed(disk, rings, START, START + 25 * HOUR, () => 1)
  const starts = disk.starts(FINE)
  t.is(starts.length, FINE.blocks)
  t.is(Math.min(...starts), START + HOUR)
  t.is(Math.max(...starts), START + 25 * HOUR - FINE.blockMs)
})

test('a clock that was set back goes on with the blocks of that time', (t) => {
  const disk = new Disk()
  const rings = disk.open()
  feed(disk, rings, START, START + 10 * HOUR, () => 1)
  feed(disk, rings, START - 30 * 24 * HOUR, START - 30 * 24 * HOUR + HOUR, () => 5)
  feed(disk, rings, START + 10 * HOUR, START + 11 * HOUR, () => 2)
  t.is(disk.cpuAt(COARSE, START + 3 * HOUR), 1)
  t.is(disk.cpuAt(COARSE, START + 10 * HOUR), 2)
})

test('a peer that stops leaves its open minute on disk', (t) => {
  const disk = new Disk()
  const rings = disk.open()
  feed(disk, rings, START, START + 20_000, () => 1)
  t.is(disk.cpuAt(FINE, START), undefined)
  disk.perform(flush(rings))
  t.is(disk.cpuAt(FINE, START), 1)
})

test('a damaged block is as if it were missing', (t) => {
  const disk = new Disk()
  feed(disk, disk.open(), START, START + 60_000, () => 1)
  const [bytes = new Uint8Array()] = disk.blocks.values()
  for (const broken of [bytes.subarray(0, 40), new Uint8Array(), new Uint8Array(64).fill(0xc1)])
    t.is(decodeBlock(FINE, broken), undefined)
})
