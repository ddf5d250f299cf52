/** Operations on images (operations.ts). */
import { z } from 'zod'
import {
  COPIES_MAX,
  NAME_LENGTH_MAX,
  TORRENT_PEERS_NAMED_MAX,
  TRACKERS_MAX,
} from '../../../protocols/limits.ts'
import { CONTAINER_ARCHS } from '../../../storage/images/container-settings.ts'
import { REGISTRY_SECRET_MAX } from '../../../storage/images/container-source.ts'
import { EXPORT_FORMATS, IMAGE_FORMATS } from '../../../storage/images/image-reader.ts'
import { copiesView, imageView, keptView, locationView, pinView, planView, pruneItem } from '../views.ts'
import {
  bwlimit,
  flag,
  IMAGE_ID,
  imageById,
  listOf,
  named,
  type Rows,
  sources,
  skipDamaged,
  startsJob,
  typedName,
} from './row.ts'

const secret = z.string().max(REGISTRY_SECRET_MAX)

const ROOM_KINDS = [
  'vm',
  'standby',
  'kept',
  'deleted',
  'shared-base',
  'points',
  'images',
  'unused',
  'other',
  'free',
  'away',
] as const

export const IMAGES = {
  'image.list': { ...listOf('image', imageView), path: '/v1/images' },
  'image.show': { params: named, answer: imageView, kind: 'image', changes: false },
  /** Reads the HEALTHCHECK of a container's image, on a host of this site that holds the image. */
  'image.health': {
    params: named.extend({ isHere: flag.describe('ask no other host') }),
    answer: z.object({
      health: z
        .object({
          test: z.array(z.string()),
          intervalSeconds: z.number(),
          timeoutSeconds: z.number(),
          startSeconds: z.number(),
          retries: z.number(),
        })
        .optional()
        .describe("absent if it has none; 0 stands for Docker's default"),
    }),
    kind: 'image-health',
    changes: false,
    askers: 'site',
  },
  /** Looks up an image by name, at whichever site has it. */
  'image.search': {
    params: named,
    answer: z.object({
      image: z.string(),
      bytes: z.number(),
      dataBytes: z.number(),
      container: imageView.shape.container,
      cloud: imageView.shape.cloud,
      project: z.string().optional(),
    }),
    kind: 'image-found',
    changes: false,
  },
  'image.import': {
    params: named.extend({
      path: z
        .string()
        .min(1)
        .max(8_192)
        .describe('a file, a device, an NBD export, a magnet link, a URL or docker://…'),
      format: z
        .enum(['auto', ...IMAGE_FORMATS])
        .default('auto')
        .describe('raw takes any bytes'),
      file: z.string().max(4096).default('').describe('which file of a torrent or archive that has several'),
      replace: flag.describe('make a new version of an image that has the name'),
      project: z
        .string()
        .min(1)
        .max(NAME_LENGTH_MAX)
        .optional()
        .describe('it is a disk of a VM of this project, and for no other'),
      peers: z.array(z.string().max(64)).max(TORRENT_PEERS_NAMED_MAX).default([]),
      dht: flag,
      isRemoteOnly: z.boolean().optional().describe("refuse a URL that leads to the host's loopback or link"),
      checksum: z
        .string()
        .regex(/^(|sha256:[0-9a-fA-F]{64}|sha512:[0-9a-fA-F]{128})$/, 'must be sha256:HEX or sha512:HEX')
        .default(''),
      bwlimit,
      cloud: imageView.shape.cloud,
      container: z
        .strictObject({
          arch: z.enum(CONTAINER_ARCHS).optional(),
          tag: z.string().max(512).optional().describe('which image of an archive that has several'),
          login: z
            .strictObject({ user: z.string().max(1_024), password: secret, identityToken: secret.optional() })
            .optional(),
          unless: z
            .string()
            .max(71)
            .optional()
            .describe('a digest; nothing is fetched if the tag still has it'),
          insecure: z.boolean().optional().describe('allows plain HTTP, and any certificate'),
          ca: z.string().max(32_768).optional().describe("certificates of the registry's CA, as PEM"),
        })
        .optional()
        .describe('the source must be a container, which this peer converts'),
    }),
    ...startsJob,
    reaches: 'files',
  },
  'image.locations': {
    params: named,
    answer: z.array(locationView),
    kind: 'image-location',
    changes: false,
  },
  'image.plan': {
    params: named.extend({
      from: sources,
      as: z.string().max(NAME_LENGTH_MAX).optional().describe('also check this name, as image.pull does'),
    }),
    answer: planView,
    kind: 'image-plan',
    changes: false,
  },
  'image.pull': {
    params: named.extend({
      from: sources,
      as: z.string().max(NAME_LENGTH_MAX).default('').describe('name at this site; empty: the same name'),
      bwlimit,
    }),
    ...startsJob,
  },
  'image.publish': {
    params: named.extend({
      path: z.string().min(1).max(4096).describe('where to write the .torrent'),
      listen: z.string().max(64).default('').describe('ADDRESS:PORT; empty: torrent.listen'),
      trackers: z.array(z.string().max(1_024)).max(TRACKERS_MAX).default([]),
      private: flag,
    }),
    ...startsJob,
    reaches: 'files',
  },
  'image.unpublish': {
    params: named,
    answer: z.object({ id: z.string(), name: z.string() }),
    kind: 'image-unpublished',
    changes: true,
  },
  'image.export': {
    params: named.extend({
      path: z.string().min(1).max(4096),
      format: z.enum(EXPORT_FORMATS).default('raw'),
      skipDamaged,
    }),
    ...startsJob,
    reaches: 'files',
  },
  'image.verify': { params: named, ...startsJob },
  'image.pin': {
    params: named.extend({ peer: typedName.optional(), undo: flag }),
    answer: pinView,
    kind: 'image-pin',
    changes: true,
    askers: 'mesh',
    passed: imageById,
    shownBy: 'godwit image show',
  },
  'image.copies.set': {
    params: named.extend({ copies: z.int().min(1).max(COPIES_MAX), dryRun: flag }),
    answer: copiesView,
    kind: 'image-copies',
    changes: true,
  },
  'image.copies': {
    params: z.strictObject({
      image: z.string().regex(IMAGE_ID).optional().describe('only the image with this id'),
    }),
    answer: z.array(copiesView),
    kind: 'image-copies',
    changes: false,
    askers: 'mesh',
  },
  'image.rename': {
    params: named.extend({ to: z.string().min(1).max(NAME_LENGTH_MAX) }),
    answer: z.object({ id: z.string(), name: z.string(), before: z.string() }),
    kind: 'image-renamed',
    changes: true,
  },
  'image.remove': {
    params: named.extend({ dryRun: flag }),
    answer: z.object({
      id: z.string(),
      name: z.string(),
      versions: z.array(z.string()).describe('removed with the name'),
      usedBy: z.array(z.string()).describe('VMs whose disks keep its data'),
      kept: z.array(z.string()).describe('what uses it on this peer'),
    }),
    kind: 'image-removed',
    changes: true,
  },
  'image.kept': listOf('kept-copy', keptView),
  'image.kept.delete': {
    params: named.extend({
      dryRun: flag,
      force: flag.describe('also if no other peer is known to have the same data, which may be lost then'),
      peer: typedName.optional().describe('another peer that keeps it; `name` is then the id of its VM'),
    }),
    answer: keptView,
    kind: 'kept-copy',
    changes: true,
  },
  df: {
    params: z.strictObject({ peer: typedName.optional() }),
    answer: z.array(
      z.object({
        pool: z.string(),
        kind: z.enum(ROOM_KINDS),
        name: z.string().describe('of the VM or the image; of a pool that is away, why'),
        bytes: z.number().nullable().describe('null: unknown'),
        share: z.number().nullable().describe('of the size of its file system, 0..1'),
        next: z.string().describe('the command that would free it, typed at that peer'),
      }),
    ),
    kind: 'room',
    changes: false,
    askers: 'mesh',
  },
  'image.prune': {
    params: z.strictObject({ dryRun: flag, force: flag }),
    answer: z.array(pruneItem),
    kind: 'prune-item',
    changes: true,
  },
} as const satisfies Rows
