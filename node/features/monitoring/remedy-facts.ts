/**
 * What the advice of `godwit status` needs and gossip lacks: the specs of VMs that have a problem, which hosts can run those that have
 * failed, what is left of those that have lost their host or their disks, what would refuse their return, and which peer has a lost log.
 *
 * Nothing is asked while all is well. What is not answered in time stays unknown.
 */
import type { Failure } from '../../../protocols/errors.ts'
import { all, until } from '../../base/tasks.ts'
import { isDownForJob, isUsable, needsDetail, peerNamed } from './problems/remedies.ts'
import {
  type Detail,
  hasFailed,
  type Known,
  type LostGroup,
  type Recovery,
  runningTwinOf,
} from './problems/row.ts'
import type { VmView } from '../../rpc/views.ts'
import { PASSED_ON } from '../../vm/disk-state.ts'
import { derived } from '../../state/mesh-index.ts'
import type { BackupRule } from '../../vm/spec-protection.ts'
import type { Context } from '../../toolkit/context.ts'
import { findRemainsCb } from '../failover/lost-site/remains.ts'
import { askIfLostCb } from '../failover/lost-site/removed-hosts.ts'
import { findPointsCb } from '../points/catalog.ts'
import { showVms } from '../vms/list.ts'
import { findSite } from '../../toolkit/old/ask-site.ts'
import { mayLackData } from './problems/lost-data.ts'
import type { UnmadeDisk } from '../../rpc/operations/vms.ts'

/** Two round trips over a slow link. A later answer serves the next request. */
const WAIT_MS = 1_500
/** A dry run takes several round trips. */
const DRY_RUN_MS = 3_000
/** Each dry run of `site recover` asks all peers about each VM. */
const OTHER_SITES_MAX = 3
/** An open status page asks every few seconds, and a site may pay for each byte. */
const KEPT_MS = 15_000
/** More than `status` names one by one. The others follow once these are mended. */
const VMS_ASKED_MAX = 32

type Facts = {
  detail?: Detail
  isUnrecoverable?: boolean
  refusal?: Failure
  recovery?: Recovery
  lostGroups?: LostGroup[] | undefined
}
type Inquiry = { readonly atMs: number; readonly facts: Facts; isComplete?: true }
type Question = {
  readonly topic: 'vm' | 'failover' | 'site' | 'group'
  /** The id of a VM, or the name of a site. */
  readonly subject: string
  readonly ask: (facts: Facts, done: () => void) => void
}

/** By topic and subject. */
const inquiriesAt = derived((_config: Context['config']) => new Map<string, Inquiry>())

export function withRemedyFacts(context: Context, known: Known, run: (known: Known) => void): void {
  const { clock } = context.ports
  const inquiries = inquiriesAt(context.config)
  for (const [key, { atMs }] of inquiries) if (clock.nowMs() - atMs > KEPT_MS) inquiries.delete(key)
  const details = new Map<string, Detail>()
  const refusals = new Map<string, Failure>()
  const recoveries = new Map<string, Recovery>()
  const groups = Map.groupBy(known.lostGroups ?? [], ({ name }) => name)
  const unrecoverable = new Set<string>()
  const learn = ({ ask, subject, topic }: Question, done: (value: undefined) => void): void => {
    const key = `${topic} ${subject}`
    const inquiry = inquiries.get(key) ?? inquire(context, ask)
    inquiries.set(key, inquiry)
    const take = (): void => {
      const { facts } = inquiry
      if (facts.detail !== undefined) details.set(subject, facts.detail)
      if (facts.refusal !== undefined) refusals.set(subject, facts.refusal)
      if (facts.recovery !== undefined) recoveries.set(subject, facts.recovery)
      if (facts.lostGroups !== undefined) groups.set(subject, facts.lostGroups)
      if (facts.isUnrecoverable === true) unrecoverable.add(subject)
      done(undefined)
    }
    const waitMs = topic === 'failover' || topic === 'site' ? DRY_RUN_MS : WAIT_MS
    until(clock, Math.max(0, inquiry.atMs + waitMs - clock.nowMs()), () => inquiry.isComplete, take)
  }
  all(questionsOf(context, known), learn, () =>
    run({ ...known, details, lostGroups: [...groups.values()].flat(), recoveries, refusals, unrecoverable }),
  )
}

function questionsOf(context: Context, known: Known): Question[] {
  const { abandonedSites = [], unledSites = [] } = known
  const vms = known.vms
    .filter((vm) => needsDetail(vm) || vm.why === PASSED_ON || mayLackData(vm, known))
    .slice(0, VMS_ASKED_MAX)
  const stranded = vms.filter(
    ({ hostState, site }) =>
      hostState === 'removed' && !abandonedSites.includes(site) && !unledSites.includes(site),
  )
  const questions: Question[] = []
  const add = (topic: Question['topic'], subject: string, ask: Question['ask']): void =>
    void questions.push({ topic, subject, ask })
  for (const vm of vms) add('vm', vm.id, (facts, done) => askAboutVm(context, vm, known, facts, done))
  for (const { id } of stranded) add('failover', id, (facts, done) => tryFailover(context, id, facts, done))
  for (const site of abandonedSites)
    add('site', site, (facts, done) => askAboutSite(context, site, known, facts, done))
  for (const site of unledSites)
    add('group', site, (facts, done) =>
      askIfLostCb(context, site, (lost) => {
        facts.lostGroups = lost
        done()
      }),
    )
  return questions
}

function inquire(context: Context, ask: Question['ask']): Inquiry {
  const inquiry: Inquiry = { atMs: context.ports.clock.nowMs(), facts: {} }
  ask(inquiry.facts, () => {
    inquiry.isComplete = true
  })
  return inquiry
}

function tryFailover({ rpc }: Context, name: string, facts: Facts, done: () => void): void {
  rpc.callLocal('vm.failover.plan', { name }, (plan) => {
    if (!plan.ok) facts.refusal = plan.failure
    done()
  })
}

function askAboutSite(context: Context, name: string, known: Known, facts: Facts, done: () => void): void {
  findRemainsCb(context, findSite(context, name).id, ({ missing, vms }) => {
    const listed = showVms(context)
    const canRecover = vms.some((vm) => !vm.isGone && vm.hasReplica && !runningTwinOf(vm, listed))
    facts.isUnrecoverable = missing.length === 0 && !canRecover
    if (!canRecover) return done()
    const own = known.status.site
    const tryAt = (to: string, next: (value: undefined) => void): void =>
      context.rpc.callLocal('site.recover.plan', { name, to, drill: false }, (plan) => {
        const planned = plan.ok ? plan.value.vms : []
        const unplaced = planned.find(({ point, state }) => state === 'impossible' && point !== null)
        if (planned.some(({ state }) => state === 'ready')) facts.recovery = { to }
        else if (unplaced !== undefined) facts.recovery ??= { to, refusal: unplaced.why }
        next(undefined)
      })
    tryAt(own, () => {
      if (facts.recovery?.refusal === undefined) return done()
      const others = new Set(
        known.peers.filter((peer) => peer.site !== own && isUsable(peer)).map(({ site }) => site),
      )
      all([...others].slice(0, OTHER_SITES_MAX), tryAt, done)
    })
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
    const isHostGone = vm.hostState === 'removed' || vm.why === PASSED_ON
    if (!isHostGone && vm.lacksDisks === undefined) {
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
    const hasCopy = Boolean(detail.vm.copy?.at)
    if (hasCopy && !isHostGone) return done()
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
    if (hasCopy || !isHostGone) return askWriters()
    findPointsCb(context, name, false, (found) => {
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
