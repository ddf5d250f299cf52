import test from 'ava'
import { chooseDelta } from '../../../../../node/drivers/qemu/disks/captures/delta-choice.ts'
import type { ChangedExtents } from '../../../../../storage/images/image-reader.ts'

const DISK = { bytes: 1024 ** 3, chunkBytes: 256 * 1024 }
const TERMS = { cheapBytes: 0, spareBytes: Infinity }

const choose = (changes: ChangedExtents) =>
  chooseDelta(DISK, { sincePoint: changes, sinceImage: changes }, TERMS)

test('a disk that was never written keeps its image, by which a CD-ROM is recognised', async (t) => {
  t.is(await choose(async () => {}), undefined)
  t.truthy(await choose(async (take) => take({ start: 0, length: 4_096 })))
})
