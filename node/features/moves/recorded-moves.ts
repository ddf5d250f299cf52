/**
 * Reconstructs the job of a move from the logs, for when the move's source does not answer, or was down when the move
 * ended. The logs keep the newest move of each VM, and none of its figures.
 *
 *     undecided: interrupted ──taken──▶ starting ──the destination reports the guest──▶ done, or failed
 *                     └──────▶ cancelled
 */
import { describeFailure, type Failure, nextStep } from '../../../protocols/errors.ts'
import type { PeerId, VmId } from '../../../protocols/ids.ts'
import { heard } from '../../../protocols/wording/phrases.ts'
import { STORED_NOT_BEGUN, notBegun } from '../../../migration/move/not-begun.ts'
import { attempt, type Routine } from '../../base/routine.ts'
import { timeOfUlid } from '../../base/ulid.ts'
import { fullName } from '../../state/peer-names.ts'
import { askHere } from '../../toolkit/ask.ts'
import { newJob } from '../../toolkit/jobs/jobs.ts'
import { namesJob } from '../../toolkit/jobs/names.ts'
import { findVm, nameOfPeer } from '../../toolkit/lookup.ts'
import type { JobView, VmView } from '../../rpc/views.ts'
import { compare } from '../../base/collections.ts'
import type { Context, Handlers } from './context.ts'

type Recorded = {
  readonly m: string
  readonly vm: VmId
  readonly name: string
  readonly state: 'intended' | 'taken' | 'cancelled'
  readonly why: string
  /** The source host. It is empty if the log does not record it any more. */
  readonly source: PeerId
  readonly host: PeerId
}

export const RECORDED_MOVES = {
  /** Answers a peer of another site, which does not have this site's log. */
  *'job.recorded'(context, { params }) {
    return { job: yield* showRecordedMove(context, params.name) }
  },
} satisfies Handlers

/** @param typed The id of the job, or the name or id of the VM. */
export function* showRecordedMove(context: Context, typed: string): Routine<JobView | undefined> {
  const vm = findVm(context, typed)
  // The sort is stable, so for a move between sites the record from the mesh's log, which decides the move, comes
  // first.
  const [move] = recordedMoves(context)
    .filter((each) => namesJob(typed, each.m) || (vm.ok && each.vm === vm.value.id))
    .toSorted((a, b) => compare(b.m, a.m))
  if (move === undefined) return undefined
  const job = viewOf(context, move)
  if (move.state === 'intended') return job
  if (move.state === 'cancelled' && move.why === STORED_NOT_BEGUN)
    return ended(job, notBegun(move.name, `${job.toSite}/${job.toPeer}`), 'cancelled')
  if (move.state === 'cancelled')
    return ended(job, { code: 'MOVE_CANCELLED', vm: move.name, why: heard(move.why) }, 'cancelled')
  const shown = yield* attempt(askHere(context, 'vm.show', { name: move.vm }))
  return taken(context, move, job, shown.ok ? shown.value.vm : undefined)
}

function recordedMoves({ agreement: { mesh, site } }: Context): Recorded[] {
  const inSite = Object.values(site.state.vms).flatMap(({ ended, host, id: vm, move, name }): Recorded[] => {
    const source = ended?.how === 'taken' ? '' : host
    return [
      ...(move
        ? [{ m: move.m, vm, name, state: 'intended', why: '', source: host, host: move.host } as const]
        : []),
      ...(ended
        ? [{ m: ended.m, vm, name, state: ended.how, why: ended.why, source, host: source ? '' : host }]
        : []),
    ]
  })
  return [...Object.values(mesh.state.moves), ...inSite]
}

/**
 * Builds the job of a move whose destination has taken the VM. As in the source's own job, the move is done only once
 * the guest has arrived.
 */
function taken(context: Context, move: Recorded, job: JobView, vm: VmView | undefined): JobView {
  const mesh = context.agreement.mesh.state
  const to = fullName(mesh, move.host) ?? move.host
  const result = { host: move.host, vm: move.vm, to }
  const isThere = vm?.hostId === move.host && vm.job !== move.m && !vm.stale
  if (isThere && vm.state === 'failed' && vm.wanted === 'running') {
    const back = fullName(mesh, move.source) ?? 'PEER'
    return ended({ ...job, result }, { code: 'MOVED_NOT_RUNNING', vm: vm.name, host: to, why: vm.why, back })
  }
  const hasMovedOn =
    vm !== undefined &&
    vm.job !== move.m &&
    (vm.job !== '' || (vm.hostId !== move.host && vm.hostId !== move.source && move.source !== ''))
  const isPlaced =
    isThere && (vm.wanted === 'stopped' || vm.state === 'running' || vm.cause?.code === 'paused')
  return isPlaced || hasMovedOn
    ? { ...job, state: 'done', phase: 'done', result }
    : { ...job, phase: 'starting' }
}

const ended = (job: JobView, failure: Failure, state: JobView['state'] = 'failed'): JobView => ({
  ...job,
  state,
  phase: state,
  code: failure.code,
  error: describeFailure(failure),
  next: nextStep(failure) ?? `godwit vm show ${job.subject}`,
})

function viewOf(context: Context, { host, m, name, source }: Recorded): JobView {
  const { config, agreement } = context
  const { peers, sites } = agreement.mesh.state
  const siteOf = (peer: PeerId): string => sites[peers[peer]?.site ?? '']?.name ?? config.identity.siteName
  const nameOf = (peer: PeerId): string => (peer === '' ? '' : nameOfPeer(context, peer))
  const peer = nameOf(source)
  return {
    ...newJob({ id: m, kind: 'move', subject: name, peer, phase: 'interrupted', startedAt: timeOfUlid(m) }),
    site: siteOf(source),
    fromPeer: peer,
    toSite: siteOf(host),
    toPeer: nameOf(host),
    recorded: true,
  }
}
