/** What peers ask each other for themselves, one row each. To an operator these do not exist. */
import { z } from 'zod'
import type { PeerId, VmId } from '../../protocols/ids.ts'
import {
  DISKS_MAX,
  IMAGE_BYTES_MAX,
  MISSED_DIGESTS_MAX,
  NAME_LENGTH_MAX,
  SPEC_BYTES_MAX,
  USER_DATA_LENGTH_MAX,
  VOUCH_IMAGES_MAX,
} from '../../protocols/limits.ts'
import { type Askers, checkTexts, VM_ID } from './operations/row.ts'
import type { SiteVm } from '../state/site.ts'
import { historyQuestion } from './history-params.ts'

type PeerQuestion = {
  readonly params: z.ZodType
  readonly askers: Askers
  /** Named in the journal with the peer that asks. */
  readonly changes?: true
}

const peer = z.strictObject({ name: z.string().min(1).max(64) })

export const roomParams = z.strictObject({
  what: z.string().max(128),
  images: z
    .array(
      z.strictObject({
        image: z.string().regex(/^[0-9a-f]{64}$/),
        dataBytes: z.number().min(0).max(IMAGE_BYTES_MAX),
      }),
    )
    .max(DISKS_MAX),
})

const vouchParams = z.strictObject({
  images: z.array(z.string().regex(/^[0-9a-f]{64}$/)).max(VOUCH_IMAGES_MAX),
})

export const missedParams = z.strictObject({ sites: z.array(z.string().max(64)).max(MISSED_DIGESTS_MAX) })

export const pageParams = z.strictObject({
  of: z.enum(['host', 'site']),
  after: z.string().max(64).default(''),
})

export type ReserveParams = {
  readonly m: string
  readonly vm: VmId
  readonly name: string
  readonly spec: string
  /** Null: the leader chooses one. */
  readonly host: PeerId | null
  readonly epoch: SiteVm['epoch']
  /** Total size of its disks. */
  readonly bytes: number
}

export const PEER_QUESTIONS = {
  /** Room for a VM that moves to this site. */
  'move.reserve': {
    params: z.strictObject({
      m: z.string().length(26),
      vm: z.string().max(64),
      name: z.string().min(1).max(NAME_LENGTH_MAX),
      spec: z.string().max(SPEC_BYTES_MAX),
      host: z.string().max(64).nullable(),
      epoch: z.tuple([z.int(), z.int(), z.int(), z.int()]),
      bytes: z.number().min(0),
    }),
    askers: 'home',
    changes: true,
  },
  /** Whether a VM can move to this site, and to which host. Nothing changes. */
  'move.check': {
    params: z.strictObject({
      vm: z.string().max(64),
      name: z.string().min(1).max(NAME_LENGTH_MAX),
      spec: z.string().max(SPEC_BYTES_MAX),
      host: z.string().max(64).nullable(),
      from: z.string().max(64),
      epoch: z.tuple([z.int(), z.int(), z.int(), z.int()]),
      bytes: z.number().min(0),
    }),
    askers: 'home',
  },
  /** Whether a VM can run on this host as it is now. */
  'move.check-host': {
    params: z.strictObject({
      vm: z.string().max(64),
      spec: z.string().max(SPEC_BYTES_MAX),
      engine: z.strictObject({ driver: z.string().max(16), version: z.string().max(32) }).optional(),
    }),
    askers: 'home',
  },
  /** Whether a VM that has moved to this host does its work. */
  'guest.check': {
    params: z.strictObject({ name: z.string().regex(VM_ID), checks: checkTexts }),
    askers: 'source',
  },
  /** What a move of these images to this host would send. */
  'move.cost': {
    params: z.strictObject({
      vm: z.string().max(64),
      from: z.string().max(64),
      images: z
        .array(
          z.strictObject({
            image: z.string().regex(/^[0-9a-f]{64}$/),
            bytes: z.number().min(0).max(IMAGE_BYTES_MAX),
          }),
        )
        .max(DISKS_MAX),
      memoryBytes: z.number().min(0).optional(),
    }),
    askers: 'home',
  },
  /** The site's leader is about to place a VM on this host. */
  'user-data.keep': {
    params: z.strictObject({ name: z.string().regex(VM_ID), userData: z.string().max(USER_DATA_LENGTH_MAX) }),
    askers: 'site',
  },
  /** The destination of a move gives them to the disks that it makes. Empty when the VM has none. */
  'vm.variables': {
    params: z.strictObject({ name: z.string().regex(VM_ID) }),
    askers: 'destination',
  },
  /** A move that no peer runs, by the id of its job or by its VM. */
  'job.recorded': {
    params: z.strictObject({ name: z.string().min(1).max(256) }),
    askers: 'mesh',
  },
  /** The VM of this site that a name means, for a peer that has not heard of it yet. */
  'vm.find': {
    params: z.strictObject({ name: z.string().min(1).max(256) }),
    askers: 'mesh',
  },
  /** VMs that gossip leaves out. */
  'vm.page': { params: pageParams, askers: 'mesh' },
  /** Digests of other sites that the asking peer has missed. */
  'digests.read': {
    params: missedParams,
    askers: 'mesh',
  },
  /** The load of a host and its VMs over time. */
  'history.read': { params: historyQuestion, askers: 'mesh' },
  'load.read': { params: z.strictObject({}), askers: 'mesh' },
  /** Between this peer and those that it is connected to. */
  'round-trips.read': { params: z.strictObject({}), askers: 'mesh' },
  'image.find': {
    params: z.strictObject({ name: z.string().min(1).max(256) }),
    askers: 'mesh',
  },
  /** Deletes the copy that this peer has kept of a VM that has left it. */
  'kept.delete': {
    params: z.strictObject({
      vm: z.string().regex(VM_ID),
      dryRun: z.boolean().default(false),
      force: z.boolean().default(false),
    }),
    askers: 'home',
    changes: true,
  },
  'image.room': { params: roomParams, askers: 'site' },
  'image.vouch': { params: vouchParams, askers: 'mesh' },
  'raft.read': {
    params: z.strictObject({ group: z.string().min(1).max(96) }),
    askers: 'mesh',
  },
  /** Whether a group can have a leader while `without` has no vote in it, as far as this peer knows. */
  'raft.electable': {
    params: z.strictObject({ group: z.string().min(1).max(96), without: z.string().min(1).max(64) }),
    askers: 'mesh',
  },
  'peer.votes': { params: peer, askers: 'mesh' },
  'peer.lives': { params: peer, askers: 'mesh' },
} as const satisfies Record<string, PeerQuestion>

export type Question = keyof typeof PEER_QUESTIONS
