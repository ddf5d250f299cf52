/**
 * Implements `vm backup`. The peer that has the repository asks the VM's host for a recovery point, downloads the
 * chunks that it lacks, and writes the backup.
 *
 * For a VM of another host, the peer keeps the newest point, so that the next backup downloads only the changes.
 */
import { imagesOf } from '../../../protocols/disk-state.ts'
import { newUlid, type PeerId, type VmId } from '../../../protocols/ids.ts'
import { describeFailure } from '../../../protocols/errors.ts'
import { must, refuse } from '../../../protocols/outcome.ts'
import type { Point } from '../../../protocols/points.ts'
import type { Backup } from '../../../storage/backup/backups.ts'
import { positionAfter } from '../../../storage/backup/order.ts'
import { attempt, type Routine, spawn, waitFor } from '../../base/routine.ts'
import type { Named } from '../../rpc/call.ts'
import { homeOf } from '../../state/mesh.ts'
import { ask, askHere } from '../../toolkit/ask.ts'
import { memory } from '../../toolkit/feature.ts'
import type { Job, JobResult } from '../../toolkit/jobs/runner.ts'
import { homeNameOf } from '../../toolkit/lookup.ts'
import { requireVm } from '../../toolkit/resolver.ts'
import { specOf } from '../../vm/spec/stored-spec.ts'
import { isSameMachine } from '../../vm/twins.ts'
import { hasSecrets } from '../../vm/user-data/has-secrets.ts'
import { findPoint } from '../points/catalog.ts'
import { readBytes } from '../points/host/attachments.ts'
import type { Order } from '../points/host/capturer.ts'
import {
  capturePhase,
  captureSoon,
  describePoint,
  fetchPoint,
  pullPoint,
  resolvePoint,
  usePoint,
} from '../points/point-jobs.ts'
import { startVmJob, taskOf } from './backup-jobs.ts'
import { notingBackup } from './finding-reports.ts'
import { nameOfBackup, pointOf, type Savable } from './free-volumes.ts'
import { repositoryAt } from './repository.ts'
import { demandProof } from '../points/proofs.ts'
import type { Context, Handlers } from './context.ts'

/**
 * How long the recovery point of a backup stays on the VM's host if another peer writes the backup, and may still be
 * downloading the point.
 */
const POINT_KEEP_MS = 6 * 3_600_000
/**
 * The timeout for another host to capture a VM's disks for a backup. It matters only if the request is lost, because
 * the host itself aborts a capture that stalls.
 */
const CAPTURE_MS = 7 * 86_400_000
/** The interval at which the VM's host is polled for the progress of its capture. */
const LOOK_MS = 5_000
/** The backup fails when the VM's host has answered no progress poll for this long. */
const SILENT_MS = 600_000

/** The least time between two scheduled backups that also look for changes of their site's set-up. */
const SETUP_MS = 3_600_000

const setupSavedMs = memory(() => new Map<string, number>())

export const BACKUP_CREATION = {
  *'backup.create'(context, { params }) {
    const { atMs, name, path } = params
    // This call throws on a peer without backup support, before anything is captured.
    repositoryAt(context, path)
    if (params.point === undefined && atMs === undefined) {
      const vm = yield* requireVm(context, name)
      function* backUp(job: Job): Routine<JobResult> {
        const earlier = yield* predecessors(context, path, vm)
        const point = yield* capture(context, job, vm.id, params.freeze)
        const position = positionAfter(earlier, point)
        return describeBackup(yield* write(context, job, path, { point, position }), path)
      }
      return yield* startVmJob(context, 'backup', vm, (job) =>
        notingBackup(context, vm.id, path, backUp(job)),
      )
    }
    const found = yield* findPoint(context, name, params)
    const vm = { name: found.name, site: homeNameOf(context, found.vm) ?? '' }
    return yield* startVmJob(context, 'backup', vm, function* (job) {
      const point = yield* fetchPoint(context, job, found)
      return describeBackup(yield* write(context, job, path, { point }), path)
    })
  },

  'backup.capture': (context, { params }) =>
    captureSoon(context, undefined, params.name, orderOf(params.freeze)),
} satisfies Handlers

/**
 * Returns the backups that a VM's next backup follows. Its first backup follows those of the same machine under other
 * VM ids, and those of VMs with the same name.
 */
export function* predecessors(context: Context, place: string, vm: Named): Routine<readonly Backup[]> {
  const own = yield* repositoryAt(context, place).list(vm.id)
  if (own.backups.length > 0) return own.backups
  const { backups } = yield* repositoryAt(context, place).list()
  return backups.filter((each) => nameOfBackup(each) === vm.name || isSameMachine(each.point.vm, vm.id))
}

const orderOf = (freeze = true): Order => ({ cause: 'backup', keepMs: POINT_KEEP_MS, moment: { freeze } })

/** Makes a new recovery point of the VM, and keeps all of its data on this peer until the job ends. */
export function* capture(context: Context, job: Job, vm: VmId, freeze = true): Routine<Point> {
  if (context.vms.grantOf(vm) === undefined) return yield* captureAtHost(context, job, vm, freeze)
  const point = yield* captureSoon(context, job, vm, orderOf(freeze))
  usePoint(context, job, point)
  job.atEnd(() => context.points.holdings.spend(point))
  return point
}

function* captureAtHost(context: Context, job: Job, vm: VmId, freeze: boolean): Routine<Point> {
  const { config, points } = context
  const { host, name } = yield* requireVm(context, vm)
  if (host === config.identity.peer) refuse({ code: 'BUSY', vm: name, by: 'its arrival on this host' })
  job.phase('capturing')
  const made = yield* followCapture(context, job, host, vm, freeze)
  if (made.vm !== vm) refuse({ code: 'FRAME_INVALID', at: 'point', expected: 'one of that VM' })
  const found = { ...made, bytes: 0, role: 'own', holders: [{ peer: host, role: 'own' }] }
  const point = yield* resolvePoint(context, job, found)
  yield* pullPoint(context, job, point, [host], 'backup')
  yield* demandProof(context, host, point)
  if (!points.holdings.has(vm, point.id))
    yield* waitFor((done) => points.holdings.add({ point, role: 'own', keepMs: 0 }, done))
  return point
}

function* followCapture(context: Context, job: Job, host: PeerId, vm: VmId, freeze: boolean): Routine<Point> {
  const { clock } = context.ports
  const params = { name: vm, freeze }
  const capturing = yield* spawn(ask(context, host, 'backup.capture', params, { timeoutMs: CAPTURE_MS }))
  for (let heardMs = clock.nowMs(); ;) {
    const made = yield* capturing.outcomeWithin(LOOK_MS)
    if (made !== undefined) return must(made)
    job.endIfCancelled('the recovery point')
    const shown = yield* attempt(ask(context, host, 'vm.show', { name: vm }))
    if (!shown.ok && clock.nowMs() - heardMs >= SILENT_MS) refuse(shown.failure)
    if (!shown.ok) continue
    heardMs = clock.nowMs()
    job.progress({ phase: capturePhase(shown.value.vm.state), step: shown.value.work ?? null })
  }
}

/** Downloads a free volume, and keeps it on this peer until the job ends. Returns the point that stands for it. */
export function* fetchVolume(context: Context, job: Job, id: VmId, volume: Savable): Routine<Point> {
  const { config, ports, retention } = context
  const atMs = Math.round(ports.clock.wallMs())
  const point = pointOf(id, volume, newUlid(atMs, ports.dice), atMs)
  const { host } = volume
  if (host === undefined) return point
  yield* pullPoint(context, job, point, host === config.identity.peer ? [] : [host], 'backup')
  job.atEnd(() => retention.discard(imagesOf(point.disks)))
  yield* demandProof(context, host, point)
  return point
}

export function* write(
  context: Context,
  job: Job,
  place: string,
  terms: Pick<Backup, 'point' | 'position' | 'schedule' | 'volume'>,
): Routine<Backup> {
  const storedMs = Math.round(context.ports.clock.wallMs())
  const site = homeNameOf(context, terms.point.vm)
  job.phase('writing')
  yield* checkSecrets(context, place, terms.point)
  yield* repositoryAt(context, place).renewKey()
  const made = yield* repositoryAt(context, place).save(
    { ...terms, ...(site && { site }), storedMs },
    taskOf(job),
  )
  yield* saveSetup(context, place, made)
  return made
}

/** Refuses to write a VM with secrets without encryption, unless an operator has confirmed that for the repository. */
function* checkSecrets(context: Context, place: string, point: Point): Routine {
  if (point.userData === undefined) return
  const repository = repositoryAt(context, place)
  const { allowsSecrets, plain } = yield* repository.access()
  if (!plain || allowsSecrets || (yield* repository.marker()).fingerprint !== undefined) return
  const userData = Buffer.from((yield* readBytes(context.ports, point.userData)) ?? []).toString()
  if (!hasSecrets(specOf(point), userData)) return
  const why = `it is not encrypted, and ${point.name} has secrets`
  const next = `use an encrypted repository, or confirm: godwit vm backup ${point.name} --to ${place} --plain --yes`
  refuse({ code: 'BACKUP_PLACE', place, why, next })
}

/**
 * Brings the set-up of the VM's site in the repository up to date. Hosts report their changes for the repositories of
 * rules, so a schedule does this only now and then, for a disk that was swapped. A failure does not undo the backup.
 */
function* saveSetup(context: Context, path: string, { point, schedule }: Backup): Routine {
  const { site } = homeOf(context.agreement.mesh.state, point.vm)
  const nowMs = context.ports.clock.nowMs()
  const key = `${site} ${path}`
  if (schedule !== undefined && nowMs - (setupSavedMs(context).get(key) ?? -Infinity) < SETUP_MS) return
  setupSavedMs(context).set(key, nowMs)
  const saved = yield* attempt(askHere(context, 'setup.save', { path, site }))
  if (saved.ok) return
  setupSavedMs(context).delete(key)
  const text = `the set-up of the site of ${point.name} was not written to ${path}: ${describeFailure(saved.failure)}`
  context.ports.events.record('host-note', { peer: context.config.identity.peerName, text })
}

export const describeBackup = ({ addedBytes, point }: Backup, place: string): JobResult => ({
  ...describePoint(point),
  guest: point.guest,
  place,
  addedBytes: String(addedBytes),
  of: point.vm,
})
