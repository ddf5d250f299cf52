/** What peers ask each other for an early start (peer-questions.ts). */
import { z } from 'zod'
import { peerId } from '../../../protocols/ids.ts'
import { DISKS_MAX, READS_MAX } from '../../../protocols/limits.ts'
import { shaped } from './points.ts'
import { IMAGE_ID, VM_ID } from './row.ts'

const image = z.string().regex(IMAGE_ID)
const images = z.array(image).max(DISKS_MAX)
const vm = z.string().regex(VM_ID)
const reads = z
  .array(
    z
      .int()
      .min(0)
      .max(2 ** 32),
  )
  .max(READS_MAX)
const disks = z.array(reads).max(DISKS_MAX)

export const EARLY_QUESTIONS = {
  /**
   * Asks a peer to keep those of the images that it has whole, until the asking `host` has them too. `name` is the VM's
   * name. `reads` lists the chunks that the VM's last drill has read.
   */
  'early.hold': {
    params: z.strictObject({ host: shaped(peerId), name: z.string().min(1).max(256), images }),
    answer: z.object({ held: z.array(z.object({ image, reads })).max(DISKS_MAX) }),
    askers: 'mesh',
  },
  /** Asks a host which of these images it still lacks and needs. */
  'early.awaited': { params: z.strictObject({ images }), answer: z.object({ images }), askers: 'mesh' },
  /** Asks the host of a drill's VM for the chunks that its guest has read, by disk. */
  'early.reads': { params: z.strictObject({ name: vm }), answer: z.object({ disks }), askers: 'site' },
  /** Gives those chunks to a peer that holds recovery points of the VM that the drill has tested. */
  'early.keep-reads': { params: z.strictObject({ name: vm, disks }), answer: z.object({}), askers: 'mesh' },
} as const
