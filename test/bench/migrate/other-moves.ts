/** What the counting guest alone can show: the price of a large disk, and of a cut. */
import { setTimeout as sleep } from 'node:timers/promises'
import { openLab } from '../../lab/lab.ts'
import { type Row, row } from '../bench.ts'
import { countingGuest } from './guests.ts'
import { Ours } from './ours.ts'

type Print = (line: string) => void

const GIB_IN_MIB = 1024
const SIZES_GIB = [4, 400] as const
const LINK = { rateMbit: 20, rttMs: 80 }
const SITES = ['origin', 'hill']
/** There and back, so that the median is of moves that both ends are prepared for. */
const ROUNDS = 3

const CUT_DATA_MIB = 32
/** In the middle of the 14 s that its data needs. */
const CUT = { afterMs: 6_000, forMs: 5_000 }

export async function openPair(rateMbit = LINK.rateMbit): Promise<Ours> {
  const lab = await openLab({ sites: SITES.map((name) => ({ name, peers: ['host'] })), ...LINK, rateMbit })
  return Ours.open(lab, SITES)
}

/** From the end of the guest to the start of the next QEMU, with a disk that is a hundred times as large and has the same data. */
export async function measureOff(folder: string, print: Print): Promise<Row[]> {
  const ours = await openPair()
  try {
    const medians: number[] = []
    for (const gib of SIZES_GIB) {
      const guest = await countingGuest(folder, 'disk', { mib: gib * GIB_IN_MIB, dataMiB: 8, seed: gib })
      const vm = await ours.create(`disk${gib}`, guest, [])
      await ours.ready(vm)
      const times: number[] = []
      let [from, to] = SITES as [string, string]
      for (let round = 0; round < ROUNDS; round++) {
        times.push(await ours.offMs(vm, [from, to]))
        ;[from, to] = [to, from]
      }
      print(`cold, ${gib} GiB: off for ${times.map(Math.round).join(', ')} ms`)
      medians.push(times.sort((a, b) => a - b)[ROUNDS >> 1] as number)
      await ours.end(vm, from)
    }
    const [small, large] = medians as [number, number]
    return [
      row({
        case: 'cold, 20 Mbit/s, counting',
        metric: 'cold_400_over_4',
        value: large / small,
        unit: 'ratio',
        must: 1.2,
        aim: 1.05,
        better: 'lower',
      }),
    ]
  } finally {
    await ours.close()
  }
}

/** The same move with and without a cut in the middle of its data, of which the destination has nothing. */
export async function measureResent(folder: string, print: Print): Promise<Row[]> {
  const ours = await openPair()
  try {
    const bytes: number[] = []
    for (const [seed, isCut] of [false, true].entries()) {
      const guest = await countingGuest(folder, 'memory', { dataMiB: CUT_DATA_MIB, seed })
      const vm = await ours.create(`cut${seed}`, guest, [])
      await ours.ready(vm)
      const cut = async (): Promise<void> => {
        await sleep(CUT.afterMs)
        await ours.lab.down()
        await sleep(CUT.forMs)
        await ours.lab.up()
      }
      const move = await ours.move(vm, ['origin', 'hill'], isCut ? { meanwhile: cut } : {})
      print(`${isCut ? 'cut' : 'whole'}: ${move.wireBytes} bytes, ${move.seconds.toFixed(1)} s`)
      bytes.push(move.wireBytes)
      await ours.end(vm, 'hill')
    }
    const [whole, cut] = bytes as [number, number]
    return [
      row({
        case: 'cut, 20 Mbit/s, counting',
        metric: 'resent_share',
        value: Math.max(0, cut / whole - 1),
        unit: 'ratio',
        must: 0.02,
        better: 'lower',
      }),
    ]
  } finally {
    await ours.close()
  }
}
