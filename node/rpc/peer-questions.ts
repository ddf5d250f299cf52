/** What peers ask each other for themselves, one row each. To an operator these do not exist. */
import { z } from 'zod'
import type { PeerId } from '../../protocols/ids.ts'
import {
  DISKS_MAX,
  IMAGE_BYTES_MAX,
  NAME_LENGTH_MAX,
  SPEC_BYTES_MAX,
  USER_DATA_LENGTH_MAX,
} from '../../protocols/limits.ts'
import { ok } from '../../protocols/outcome.ts'
import type { Context } from '../api/context.ts'
import { answerHistory, historyQuestion } from '../api/history.ts'
import { answerLoad } from '../api/load.ts'
import { answerRoundTrips } from '../api/round-trips.ts'
import { findImages } from '../api/images/catalog.ts'
import { deleteKeptOfVm } from '../api/images/kept-commands.ts'
import { answerQuotaCheck, roomParams } from '../api/vms/placement-quota.ts'
import { vouchForImages, vouchParams } from '../images/remote-copies.ts'
import { checkAtSite, checkOnHost } from '../api/moves/destination-checks.ts'
import { answerWith, missedParams } from '../observation/missed-digests.ts'
import { answerChecks } from '../moving/checking.ts'
import { answerCost } from '../api/moves/forecast.ts'
import type { ReserveParams } from '../moving/reservations.ts'
import { showPeerVms, showPeerVotes } from '../api/peers/drain-and-remove.ts'
import { pageParams, showVmPage } from '../api/vms/all-vms.ts'
import { atLeader, type Call } from '../api/forwarding.ts'
import { checkTexts, VM_ID } from './operations/row.ts'
import { isElectable, readPosition } from '../api/raft-handlers.ts'
import { answerRecordedMove } from '../api/moves/recorded-moves.ts'
import type { Askers } from './request-permissions.ts'
import { answerSearch } from '../api/vms/search.ts'

type PeerQuestion = {
  readonly params: z.ZodType
  readonly askers: Askers
  /** Named in the journal with the peer that asks. */
  readonly changes?: true
  readonly run: (context: Context, call: Call<never>) => void
}

const peer = z.strictObject({ name: z.string().min(1).max(64) })

export const PEER_QUESTIONS: Readonly<Record<string, PeerQuestion>> = {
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
    run: (context, call: Call<ReserveParams>) =>
      atLeader(context, call, () => context.moves.reservations.reserve(call.params, call.done)),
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
    run: checkAtSite,
  },
  /** Whether a VM can run on this host as it is now. */
  'move.check-host': {
    params: z.strictObject({
      vm: z.string().max(64),
      spec: z.string().max(SPEC_BYTES_MAX),
      engine: z.strictObject({ driver: z.string().max(16), version: z.string().max(32) }).optional(),
    }),
    askers: 'home',
    run: checkOnHost,
  },
  /** Whether a VM that has moved to this host does its work. */
  'guest.check': {
    params: z.strictObject({ name: z.string().regex(VM_ID), checks: checkTexts }),
    askers: 'source',
    run: answerChecks,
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
    run: answerCost,
  },
  /** The site's leader is about to place a VM on this host. */
  'user-data.keep': {
    params: z.strictObject({ name: z.string().regex(VM_ID), userData: z.string().max(USER_DATA_LENGTH_MAX) }),
    askers: 'site',
    run: ({ ports }, { params, done }: Call<{ name: string; userData: string }, void>) =>
      ports.userData.put(params.name, params.userData, done),
  },
  /** The destination of a move gives them to the disks that it makes. Empty when the VM has none. */
  'vm.variables': {
    params: z.strictObject({ name: z.string().regex(VM_ID) }),
    askers: 'destination',
    run: ({ ports }, { params, done }: Call<{ name: string }>) =>
      ports.disks.variables(params.name, (outcome) =>
        done(outcome.ok ? ok({ variables: Buffer.from(outcome.value ?? []).toString('base64') }) : outcome),
      ),
  },
  /** A move that no peer runs, by the id of its job or by its VM. */
  'job.recorded': {
    params: z.strictObject({ name: z.string().min(1).max(256) }),
    askers: 'mesh',
    run: answerRecordedMove,
  },
  /** The VM of this site that a name means, for a peer that has not heard of it yet. */
  'vm.find': {
    params: z.strictObject({ name: z.string().min(1).max(256) }),
    askers: 'mesh',
    run: answerSearch,
  },
  /** VMs that gossip leaves out. */
  'vm.page': { params: pageParams, askers: 'mesh', run: showVmPage },
  /** Digests of other sites that the asking peer has missed. */
  'digests.read': {
    params: missedParams,
    askers: 'mesh',
    run: ({ observation }, { params, done }: Call<z.output<typeof missedParams>>) =>
      done(ok(answerWith(observation.forwardable(params.sites)))),
  },
  /** The load of a host and its VMs over time. */
  'history.read': { params: historyQuestion, askers: 'mesh', run: answerHistory },
  'load.read': { params: z.strictObject({}), askers: 'mesh', run: answerLoad },
  /** Between this peer and those that it is connected to. */
  'round-trips.read': { params: z.strictObject({}), askers: 'mesh', run: answerRoundTrips },
  'image.find': {
    params: z.strictObject({ name: z.string().min(1).max(256) }),
    askers: 'mesh',
    run: findImages,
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
    run: deleteKeptOfVm,
  },
  'image.room': { params: roomParams, askers: 'site', run: answerQuotaCheck },
  'image.vouch': { params: vouchParams, askers: 'mesh', run: vouchForImages },
  'raft.read': {
    params: z.strictObject({ group: z.string().min(1).max(96) }),
    askers: 'mesh',
    run: readPosition,
  },
  /** Whether a group can have a leader while `without` has no vote in it, as far as this peer knows. */
  'raft.electable': {
    params: z.strictObject({ group: z.string().min(1).max(96), without: z.string().min(1).max(64) }),
    askers: 'mesh',
    run: (context, { params, done }: Call<{ group: string; without: PeerId }>) =>
      done(ok({ electable: isElectable(context, params.group, params.without) })),
  },
  'peer.votes': { params: peer, askers: 'mesh', run: showPeerVotes },
  'peer.lives': { params: peer, askers: 'mesh', run: showPeerVms },
}
