/** Finds the changed parts of a disk that need not be read. A discard counts as a change, and `fstrim` discards all free space. */
import type { ChangedExtents, Extent, Extents } from '../../../../../storage/images/image-reader.ts'
import type { NbdExport } from '../../../../../storage/nbd/client.ts'
import { STATE_ZERO } from '../../../../../storage/nbd/wire.ts'

export const ALLOCATION = 'base:allocation'
/** The shortest extent whose allocation status is queried. Reading a shorter extent is faster than the query. */
const ASKED_BYTES_MIN = 1024 ** 2

/** Returns the given extents with their long runs of zeros marked. */
export const markZeros =
  (content: Pick<NbdExport, 'has' | 'runs'>, extents: Extents): ChangedExtents =>
  async (each) => {
    let long: Extent[] = []
    await extents(
      (extent) => void (isLong(extent) && content.has(ALLOCATION) ? long.push(extent) : each(extent)),
    )
    // Zeros are queried twice. A frozen disk consists of two files, and the guest may discard a block between QEMU's
    // lookups in them. That can happen only once to a block.
    for (let round = 0; round < 2; round++) {
      const zeros: Extent[] = []
      for (const within of long)
        await content.runs(
          ALLOCATION,
          ({ flags, ...run }) =>
            void ((flags & STATE_ZERO) !== 0 && isLong(run) ? zeros.push(run) : each(run)),
          within,
        )
      long = zeros
    }
    for (const extent of long) each({ ...extent, isZeros: true })
  }

const isLong = ({ length }: Extent): boolean => length >= ASKED_BYTES_MIN
