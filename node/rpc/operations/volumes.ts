/** Operations on volumes. */
import { z } from 'zod'
import { IMAGE_BYTES_MAX } from '../../../protocols/limits.ts'
import { plainName } from '../../vm/spec/spec-devices.ts'
import { purge } from './deletions.ts'
import { flag, type Rows, typedName } from './row.ts'

/** The most volumes in one answer of a peer. The answer must fit a message even with the longest mount paths. */
export const VOLUMES_PAGE = 100

const word = z.string().max(64)
const use = {
  usedBytes: z
    .number()
    .min(0)
    .nullable()
    .describe('of blocks that were written; null: its host has not told'),
  why: z.string().max(300),
}

const volumeView = z.object({
  name: word,
  site: word,
  project: word,
  state: z.enum(['free', 'attaching', 'attached', 'detaching', 'storing', 'lost']),
  sizeBytes: z.number().min(0),
  holder: word.nullable(),
  mount: z.string().max(1_024).nullable(),
  readOnly: z.boolean(),
  slot: z.int().nullable().describe('its number among the disks of its holder'),
  host: word.nullable().describe('where its data is'),
  mountable: z.boolean().describe("whether a container on the host's kernel may have it"),
  ...use,
})
export type VolumeView = z.infer<typeof volumeView>

const site = typedName.optional()
const one = z.strictObject({ name: typedName, site })
const shown = { answer: volumeView, kind: 'volume', askers: 'mesh' } as const

export const VOLUME_OPERATIONS = {
  'volume.list': {
    params: z.strictObject({ site }),
    answer: z.object({
      volumes: z.array(volumeView),
      silent: z.array(word).describe('sites that did not answer'),
    }),
    kind: 'volumes',
    changes: false,
  },
  'volume.show': { ...shown, params: one, changes: false },
  'volume.create': {
    ...shown,
    params: one.extend({
      name: plainName,
      sizeMiB: z
        .int()
        .min(1)
        .max(IMAGE_BYTES_MAX / 1024 ** 2)
        .optional(),
      image: typedName.optional(),
      project: plainName.optional(),
      dryRun: flag,
    }),
    changes: true,
  },
  'volume.delete': {
    ...shown,
    params: one.extend({ dryRun: flag, purge }),
    answer: volumeView.extend({ isKept: z.boolean().optional().describe('it can be undeleted') }),
    changes: true,
  },
} as const satisfies Rows

export const VOLUME_QUESTIONS = {
  /** Lists a page of the volumes of the answering peer's site, ordered by name. */
  'volume.page': {
    params: z.strictObject({ after: word }),
    answer: z.array(volumeView).max(VOLUMES_PAGE),
    askers: 'mesh',
  },
  /** Returns the usage of volumes, which only the host of their VM knows. The answer is in the order of `names`. */
  'volume.use': {
    params: z.strictObject({ names: z.array(word).max(VOLUMES_PAGE) }),
    answer: z.array(z.object({ ...use, isInUse: z.boolean() })).max(VOLUMES_PAGE),
    askers: 'site',
  },
} as const
