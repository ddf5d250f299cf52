/**
 * What the advice of `godwit status` needs and gossip lacks: the specs of VMs that have a problem, which hosts can run those that have
 * failed, and what is left of those that have lost their host or their disks.
 *
 * Nothing is asked while all is well. What is not answered in time stays unknown.
 */
import { all, until } from '../base/tasks.ts'
import { isDownForJob, needsDetail, peerNamed } from '../problems/remedies.ts'
import { type Detail, hasFailed, type Known, runningTwinOf } from '../problems/row.ts'
import type { VmView } from '../rpc/views.ts'
import { derived } from '../state/mesh-index.ts'
import type { BackupRule } from '../vm/spec-protection.ts'
import type { Context } from './context.ts'
import { findRemains } from './lost-site/remains.ts'
import { findPoints } from './points/catalog.ts'
import { showVms } from './vms/list.ts'
import { findSite } from './sites/ask-site.ts'
import { mayLackData } from '../problems/lost-data.ts'
import type { UnmadeDisk } from '../rpc/operations/vms.ts'

/** Two round trips over a slow link. A later answer serves the next request. */
const WAIT_MS = 1_500
/** An open status page asks every few seconds, and a site may pay for each byte. */
const KEPT_MS = 15_000
/** More than `status` names one by one. The others follow once these are mended. */
const VMS_ASKED_MAX = 32

type Facts = { detail?: Detail; isUnrecoverable?: boolean }
type Inquiry = { readonly atMs: number; readonly facts: Facts; isComplete?: true }

/** By the id of a VM, or the name of a site. */
const inquiriesAt = derived((_config: Context['config']) => new Map<string, Inquiry>())

export function withRemedyFacts(context: Context, known: Known, run: (known: Known) => void): void {
  const { clock } = context.ports
  const inquiries = inquiriesAt(context.config)
  for (const [key, { atMs }] of inquiries) if (clock.nowMs() - atMs > KEPT_MS) inquiries.delete(key)
  const details = new Map<string, Detail>()
  const unrecoverable = new Set<string>()
  // A host that sleeps is not asked, and may hold a replica.
  const areAllAwake = known.peers.every(({ state }) => state !== 'asleep')
  const learn = (subject: VmView | string, done: (value: undefined) => void): void => {
    const key = typeof subject === 'string' ? subject : subject.id
    const inquiry = inquiries.get(key) ?? inquire(context, subject, known)
    inquiries.set(key, inquiry)
    const take = (): void => {
      const { facts } = inquiry
      if (facts.detail !== undefined) details.set(key, facts.detail)
      if (facts.isUnrecoverable === true && areAllAwake) unrecoverable.add(key)
      done(undefined)
    }
    until(clock, Math.max(0, inquiry.atMs + WAIT_MS - clock.nowMs()), () => inquiry.isComplete, take)
  }
  const subjects = [
    ...known.vms.filter((vm) => needsDetail(vm) || mayLackData(vm, known)).slice(0, VMS_ASKED_MAX),
    ...(known.abandonedSites ?? []),
  ]
  all(subjects, learn, () => run({ ...known, details, unrecoverable }))
}

function inquire(context: Context, subject: VmView | string, known: Known): Inquiry {
  const inquiry: Inquiry = { atMs: context.ports.clock.nowMs(), facts: {} }
  const done = (): void => {
    inquiry.isComplete = true
  }
  if (typeof subject === 'string') askAboutSite(context, subject, inquiry.facts, done)
  else askAboutVm(context, subject, known, inquiry.facts, done)
  return inquiry
}

function askAboutSite(context: Context, name: string, facts: Facts, done: () => void): void {
  findRemains(context, findSite(context, name).id, ({ missing, vms }) => {
    const listed = showVms(context)
    const canRecover = vms.some((vm) => !vm.isGone && vm.hasReplica && !runningTwinOf(vm, listed))
    facts.isUnrecoverable = missing.length === 0 && !canRecover
    done()
  })
}

/** Adds each answer to `facts` as it comes, so that a slow peer holds back only its own. */
function askAboutVm(context: Context, vm: VmView, { peers }: Known, facts: Facts, done: () => void): void {
  const { rpc } = context
  const name = vm.id
  rpc.callLocal('vm.show', { name }, (shown) => {
    if (!shown.ok) return done()
    const detail = shown.value
    facts.detail = detail
    if (vm.hostState !== 'removed' && vm.lacksDisks === undefined) {
      const { unmadeDisk } = detail
      if (unmadeDisk !== undefined)
        return askAboutDisk(context, vm, unmadeDisk, peers, (isLost) => {
          if (isLost) facts.detail = { ...detail, lostDisk: unmadeDisk }
          done()
        })
      if (isDownForJob(vm))
        return rpc.call(vm.hostId, 'job.show', { name: vm.job }, (told) => {
          if (told.ok) facts.detail = { ...detail, move: told.value }
          done()
        })
      if (!hasFailed(vm)) return done()
      return rpc.callLocal('vm.explain', { name }, (told) => {
        if (told.ok) facts.detail = { ...detail, verdicts: told.value }
        done()
      })
    }
    if (detail.vm.copy?.at) return done()
    const askWriter = (rule: BackupRule, next: (exists: boolean | undefined) => void): void => {
      const writer = peerNamed(peers, rule.via, vm.site)
      if (writer === undefined) return next(undefined)
      rpc.call(writer.id, 'backup.exists', { name, rule }, (told) =>
        next(told.ok ? told.value.exists : undefined),
      )
    }
    const askWriters = (): void =>
      all(detail.protect?.backups ?? [], askWriter, (hasBackups) => {
        facts.detail = { ...detail, hasBackups }
        done()
      })
    if (vm.hostState !== 'removed') return askWriters()
    findPoints(context, name, false, (found) => {
      facts.isUnrecoverable = found.ok && found.value.points.length === 0 && found.value.missing.length === 0
      askWriters()
    })
  })
}

/** An added disk comes from the VM's own site, and any other may come from any peer. All of those have to answer. */
function askAboutDisk(
  { rpc }: Context,
  vm: VmView,
  disk: UnmadeDisk,
  peers: Known['peers'],
  done: (isLost: boolean) => void,
): void {
  rpc.callLocal('image.locations', { name: disk.image }, (told) => {
    if (!told.ok) return done(false)
    const answers = told.value.filter(({ why }) => why === '')
    if (answers.some(({ holds }) => holds === 'all')) return done(false)
    const sources = peers.filter(({ site }) => disk.kind !== 'added' || site === vm.site)
    done(disk.isHostRemoved || sources.every(({ id }) => answers.some(({ peerId }) => peerId === id)))
  })
}
