/** Draws what guests write: noise, zeros, holes, data that compresses, and data that the store already has. */
import type { Random } from '../../../simulator/random.ts'
import { apply, type Disks, MIB, type Order, PLAIN, type Stamps } from './sectors.ts'

/** Sectors of a chunk of the store. */
export const CHUNK = 512
/** Writes begin and end at multiples of a sector, a block, a cluster of qcow2 or a chunk. */
const ALIGNMENTS = [1, 8, 8, 128, CHUNK, CHUNK]

type SectorRange = Pick<Order, 'count' | 'disk' | 'sector'>
type Kind = (place: SectorRange, dice: Random, disks: Disks) => Order

let unusedStamp = 1

/** The first of some stamps that no sector has had yet. */
function freshStamps(count: number): number {
  if (unusedStamp + count >= PLAIN - 1) unusedStamp = 1
  unusedStamp += count
  return unusedStamp - count
}

export const noise = (place: SectorRange): Order => ({
  kind: 'write',
  ...place,
  stamp: freshStamps(place.count),
  step: 1,
})

const scattered: Kind = ({ count, disk }, dice, disks) => {
  const step = dice.pick([1, 8, 8, 16, 64])
  const writes = 1 + dice.below(Math.min(64, Math.ceil(count / step)))
  const sector = disks[disk]?.length ?? 0
  return { kind: 'scatter', disk, sector, count: writes, stamp: freshStamps(writes * step), step }
}

/** Small writes all over the first disk, which a scheduled point stores as a delta. */
export function sprinkled(dice: Random, [first]: Disks): Order {
  const step = dice.pick([1, 8, 8])
  const count = 16 + dice.below(48)
  return {
    kind: 'scatter',
    disk: 0,
    sector: first?.length ?? 0,
    count,
    stamp: freshStamps(count * step),
    step,
  }
}

/** Repeats data from the same place in another chunk, so that whole chunks come out equal. */
const repeated: Kind = (place, dice, [first = new Uint32Array()]) => {
  const stamp = first[dice.below(Math.floor(first.length / CHUNK)) * CHUNK + (place.sector % CHUNK)] ?? 0
  return stamp === 0 ? noise(place) : { kind: 'write', ...place, stamp, step: 1 }
}

const KINDS: readonly Kind[] = [
  noise,
  noise,
  noise,
  scattered,
  scattered,
  repeated,
  repeated,
  (place) => ({ kind: 'write', ...place, stamp: 0 }),
  (place, dice) => ({ kind: 'zero', ...place, step: dice.below(2) }),
  (place) => ({ kind: 'write', ...place, stamp: PLAIN + freshStamps(place.count), step: 1 }),
  (place) => ({ kind: 'write', ...place, stamp: freshStamps(1), step: 0 }),
]

/** A range of one disk behind its first MiB. Some end with the disk's last sector. */
export function drawPlace(dice: Random, disks: Disks, mostMiB: number): SectorRange {
  const disk = dice.chance(0.7) ? 0 : dice.below(disks.length)
  const room = (disks[disk] as Stamps).length - MIB
  const unit = dice.pick(ALIGNMENTS)
  const count = Math.min(room, (1 + dice.below((mostMiB * MIB) / unit)) * unit)
  const offset = dice.chance(0.15) ? room - count : dice.below((room - count) / unit) * unit
  return { disk, sector: MIB + offset, count }
}

export const drawWrite = (dice: Random, disks: Disks, mostMiB: number): Order =>
  dice.pick(KINDS)(drawPlace(dice, disks, mostMiB), dice, disks)

/** The content of an image: mostly noise, with holes, and often with a size that is no multiple of a chunk or a block. */
export function drawImage(dice: Random, mib: number): Stamps {
  const stamps = new Uint32Array(Math.ceil(1 + mib) * MIB + dice.pick([0, 0, 1, 77, 520]))
  apply([stamps], noise({ disk: 0, sector: MIB, count: stamps.length - MIB }))
  for (let count = 0; count < 4; count++) apply([stamps], drawWrite(dice, [stamps], Math.min(1, mib / 4)))
  return stamps
}
