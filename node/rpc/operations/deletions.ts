/** Operations on deleted VMs and volumes. */
import { z } from 'zod'
import { DELETED_MAX } from '../../../protocols/limits.ts'
import { flag, type Rows, typedName, VM_ID } from './row.ts'

/** This flag has no default, because a peer of release 0.3.0 refuses a forwarded request that has it. */
export const purge = z.boolean().optional().describe('delete its data now, so that it cannot be undeleted')
export const purgesLater = z
  .array(z.string())
  .optional()
  .describe(
    'hosts that may still have data of it: they delete that when they are back, or when no lost volume needs it',
  )

const word = z.string().max(64)
const deletedView = z.object({
  id: word.describe('of the VM, or of the deletion of the volume'),
  name: word,
  site: word,
  project: word,
  host: word.nullable().describe('where its data is'),
  sizeBytes: z.number().min(0),
  deletedAt: word,
  until: word.describe(
    'when its time is over at the earliest; its host gives it up sooner if it needs the room',
  ),
})
export type DeletedView = z.infer<typeof deletedView>

const ofKind = z.strictObject({ kind: z.enum(['vm', 'volume']) })
export type DeletedKind = z.infer<typeof ofKind>['kind']

const names = z.array(z.string())
const change = {
  params: z.strictObject({ name: typedName, site: typedName.optional(), dryRun: flag }),
  answer: deletedView,
  kind: 'deleted',
  askers: 'mesh',
  changes: true,
} as const

export const DELETION_OPERATIONS = {
  'deleted.list': {
    params: ofKind,
    answer: z.object({
      deleted: z.array(deletedView),
      silent: z.array(word).describe('sites that did not answer'),
    }),
    kind: 'deleted-list',
    changes: false,
  },
  'vm.undelete': {
    ...change,
    answer: deletedView.extend({
      without: z
        .object({ addresses: names, devices: names, volumes: names })
        .describe('what was not free any more'),
    }),
    kind: 'vm-undeleted',
  },
  'vm.purge': { ...change, answer: deletedView.extend({ purgesLater }), kind: 'vm-purged' },
  'volume.undelete': change,
  'volume.purge': change,
} as const satisfies Rows

export const DELETION_QUESTIONS = {
  /** Lists the deleted VMs or volumes of the answering peer's site, the oldest first. */
  'deleted.here': { params: ofKind, answer: z.array(deletedView).max(DELETED_MAX), askers: 'mesh' },
  /** Has the answering host delete what it has of a VM now, if the site's log says that the VM is purged. */
  'deleted.sweep': {
    params: z.strictObject({ name: z.string().regex(VM_ID) }),
    answer: z.object({ isDone: z.boolean() }),
    askers: 'site',
  },
} as const
