/**
 * Ten first moves of one guest: do they all send the same? Before each the destination has the guest's image and nothing else of it.
 * The guest moves back in between, and the destination deletes what it has kept.
 */
import { execFileSync } from 'node:child_process'
import { randomBytes } from 'node:crypto'
import { writeFileSync } from 'node:fs'
import { join } from 'node:path'
import { type Row, row } from '../bench.ts'
import { ForecastCount } from './forecasts.ts'
import { countingGuest, debianServer } from './guests.ts'
import { openPair } from './other-moves.ts'

const MOVES = 10
const KIB = 1024
const MIB = 1024 ** 2
const CHUNK_BYTES = 256 * KIB

export const FIRST_MOVES = {
  counting: 'first, 20 Mbit/s, counting',
  debian: 'first, 20 Mbit/s, debian',
} as const

export async function measureFirstMoves(
  kind: keyof typeof FIRST_MOVES,
  folder: string,
  print: (line: string) => void,
): Promise<Row[]> {
  const guest =
    kind === 'debian'
      ? await debianServer('inserts', 512)
      : await countingGuest(folder, 'memory', { dataMiB: 32 })
  const ours = await openPair(500)
  try {
    const vm = await ours.create('guest', guest, ['hill'])
    await ours.ready(vm)
    if (kind === 'counting') await ours.whileOff(vm, (disk) => writeTo(disk, folder))
    await ours.lab.set({ rateMbit: 20 })
    const forecasts = new ForecastCount(print)
    const bytes: number[] = []
    for (let nth = 1; nth <= MOVES; nth++) {
      const there = await ours.move(vm, ['origin', 'hill'])
      const disks = there.wireBytes - (there.memoryBytes ?? 0)
      print(`first move ${nth}: ${there.wireBytes} bytes, of them ${disks} before the memory`)
      bytes.push(there.wireBytes)
      forecasts.add('there', there)
      if (nth === MOVES) break
      forecasts.add('back', await ours.move(vm, ['hill', 'origin']))
      await ours.forget(vm, 'hill')
    }
    bytes.sort((a, b) => a - b)
    const [below = 0, above = 0] = bytes.slice(MOVES / 2 - 1)
    const about = { case: FIRST_MOVES[kind], better: 'lower' } as const
    const value = Math.max(...bytes) / ((below + above) / 2)
    return [
      row({ ...about, metric: 'worst_over_median_bytes', value, unit: 'ratio', must: 1.1, aim: 1.03 }),
      row({ ...about, metric: 'mib', value: (below + above) / 2 / MIB, unit: 'MiB' }),
      ...forecasts.rows(about.case),
    ]
  } finally {
    await ours.close()
  }
}

/** As a server does: new files in 256 empty chunks, and one block in each of 16 chunks of its image. Whole chunks would be twice the bytes. */
function writeTo(disk: string, folder: string): void {
  const writes = Array.from({ length: 256 + 16 }, (_, nth) => {
    const [at, bytes] =
      nth < 256 ? [128 * MIB + nth * CHUNK_BYTES, 16 * KIB] : [16 * MIB + (nth - 256) * CHUNK_BYTES, 4 * KIB]
    const path = join(folder, `written-${nth}`)
    writeFileSync(path, randomBytes(bytes))
    return ['-c', `write -q -s ${path} ${at} ${bytes}`]
  })
  execFileSync('qemu-io', ['-f', 'qcow2', ...writes.flat(), disk])
}
