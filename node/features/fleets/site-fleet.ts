/** At a site's leader: performs the steps of one fleet (node/features/fleets/rules/site-steps.ts). A new leader rebuilds what this one keeps in memory. */
import { isDeepStrictEqual } from 'node:util'
import { type DiskState, imagesOf } from '../../../protocols/disk-state.ts'
import { describeFailure } from '../../../protocols/errors.ts'
import { TRANSITIONS } from '../../../protocols/features.ts'
import type { FleetReport } from '../../../protocols/fleets.ts'
import { newUlid, type PeerId } from '../../../protocols/ids.ts'
import { SOURCES_MAX } from '../../../protocols/limits.ts'
import { refuse, refuseIf } from '../../../protocols/outcome.ts'
import { wallTimeIn } from '../../base/config/wall-time.ts'
import { attempt, type Routine, type Runner, suspend } from '../../base/routine.ts'
import { backoffMs, Tasks } from '../../base/tasks.ts'
import {
  candidateOf,
  fleetNamed,
  type ListedRevision,
  type MeshFleet,
  newestNumber,
} from '../../state/mesh-fleets.ts'
import { fleetAt, type Head, type SiteFleet } from '../../state/site-fleets.ts'
import type { SiteVm } from '../../state/site.ts'
import { ask } from '../../toolkit/ask.ts'
import { catchUp } from '../../toolkit/logs.ts'
import { reachedHosts } from '../placement/load.ts'
import { hostRefuses, siteRefuses } from '../vms/changes.ts'
import { createNew } from '../vms/creation.ts'
import { disksOf, nameOf, type Target, targetOf } from './rules/members.ts'
import { type Facts, type Step, stepsOf } from './rules/site-steps.ts'
import { commitEntry } from './site-entries.ts'
import { type Offer, readOffer } from './site-offers.ts'
import { Trials } from './site-trials.ts'
import { placedIn } from '../../state/fleet-vms.ts'
import type { Context } from './context.ts'

/** Entries come in batches. */
const SETTLE_MS = 50
/** While hours, load or a shutdown matter, which change without an entry. */
const TIME_MS = 5_000
/** Between two checks of a VM, by its phase. */
const CHECK_MS: Readonly<Record<string, number>> = {
  checking: 1_000,
  returning: 1_000,
  baking: 3_000,
  stuck: 30_000,
}
/** After failures in a row: room, quota or a link may take days to come. */
const RETRY_MS = [1_000, 30_000] as const
/** A site may begin a candidate for this long after the mesh's leader has confirmed it. */
const CONFIRMED_MS = 10_000
/** Before a shutdown the mesh hears that the site has begun: the VM may be its router. */
const ANNOUNCE_MS = 3_000
/** A recovery point that is older is made again. */
const POINT_MS = 600_000
/** Each report goes to every peer, so a state that passes sooner is left out. */
const REPORT_MS = 300

/** Work that is in progress or pauses, under its name. `why`: of its last failure. */
type Chore = { isBusy: boolean; failures: number; why?: string | undefined }

export class FleetAtSite {
  readonly #context: Context
  readonly #name: string
  readonly #tasks: Tasks
  /** It is never stopped: a step must release what it holds, also after this peer has lost the leadership. */
  readonly #runner: Runner
  readonly #trials: Trials
  readonly #chores = new Map<string, Chore>()
  /** Hosts, each with images that it has. */
  readonly #fetched = new Set<string>()
  /** `of`: the state of the mesh and the target from which it follows. */
  #offer: Offer & { readonly of?: string } = {}
  #confirmedMs = -Infinity
  #point: { readonly of: string; readonly disks: DiskState; readonly atMs: number } | undefined
  #report: { readonly report: FleetReport; readonly sinceMs: number } | undefined
  #zone = { name: '', time: wallTimeIn('') }

  constructor(context: Context, name: string) {
    this.#context = context
    this.#name = name
    this.#tasks = new Tasks(context.ports.clock)
    this.#runner = context.bugs.runner('the update of a fleet')
    this.#trials = new Trials(context)
  }

  stop(): void {
    this.#tasks.stop()
  }

  update(): void {
    this.#tasks.soon('look', SETTLE_MS, () => this.#look())
  }

  #look(): void {
    const { mesh, site } = this.#context.agreement
    if (site.role !== 'leader') return
    const [fleet, listed] = [fleetAt(site.state, this.#name), fleetNamed(mesh.state, this.#name)]
    const [target, all] = [targetOf(fleet.head), placedIn(site.state, fleet)]
    const isKnown = listed === undefined || this.#followMesh(listed, fleet)
    const { next, refused, target: offer } = isKnown ? this.#offer : {}
    for (const host of all.length > 0 ? all.map(({ vm }) => vm.host) : [undefined])
      if (next !== undefined && !this.#fetched.has(holding(host, next.images)))
        this.#run(`next ${host}`, this.#fetch(host, next.images, next.listed, true))
    if (fleet.version === 0 && refused === undefined) return
    this.#trials.noteStops(all)
    if (target?.count.cpu !== undefined) this.#trials.measure(all, fleet.head.count)
    const unread = isKnown ? undefined : this.#chores.get('offer')?.why
    // A site that cannot read the offer goes on with its target.
    const isOutdated = isKnown
      ? offer !== undefined && !this.#chores.get('target')?.why
      : unread === undefined
    const { report, update, upkeep } = stepsOf(site.state, fleet, {
      ...this.#facts(fleet, target, listed),
      isOutdated,
    })
    const steps = [...upkeep, ['the update', update] as const].flatMap(([what, step]) =>
      step ? { key: `${step.kind} ${what}`, step } : [],
    )
    for (const { key, step } of steps) {
      const pauseMs = step.kind === 'check' ? CHECK_MS[step.placed.member.phase] : 0
      this.#run(key, this.#perform(step, fleet), pauseMs)
    }
    if (
      report.state === 'waiting' ||
      this.#trials.lingering.size > 0 ||
      target?.count.min !== target?.count.max
    )
      this.#tasks.soon('time', TIME_MS, () => this.update())
    const why = steps.map(({ key }) => this.#chores.get(key)?.why).find(Boolean)
    if (refused !== undefined)
      this.#tell(fleet, {
        ...report,
        target: refused.revision,
        state: 'blocked',
        why: describeFailure(refused.failure),
      })
    else if (unread !== undefined && report.state === 'current')
      this.#tell(fleet, {
        ...report,
        target: newestNumber(listed),
        state: 'blocked',
        why: `it cannot fetch the revision: ${unread}`,
      })
    else if (report.state === 'held')
      this.#tell(fleet, { ...report, target: offer?.revision ?? report.target })
    else if (why !== undefined)
      this.#tell(fleet, {
        ...report,
        why,
        ...(update?.kind !== 'confirm' && report.state !== 'failed' && { state: 'blocked' }),
      })
    else if (!isOutdated && update?.kind !== 'confirm') this.#tell(fleet, report)
  }

  /** @returns Whether `#offer` is that of the present state. */
  #followMesh(listed: MeshFleet, fleet: SiteFleet): boolean {
    const { head } = fleet
    const of = JSON.stringify([listed, head.target?.file, head.target?.isProven])
    if (of !== this.#offer.of) {
      this.#run('offer', this.#readOffer(listed, head, of))
      return false
    }
    const { target } = this.#offer
    if (target !== undefined && !head.isHeld) this.#run('target', this.#commitTarget(fleet, target))
    return true
  }

  *#readOffer(listed: MeshFleet, head: Head, of: string): Routine {
    this.#offer = { ...(yield* readOffer(this.#context, listed, head)), of }
  }

  *#commitTarget(fleet: SiteFleet, target: NonNullable<Head['target']>): Routine {
    const { head } = fleet
    // A site that catches up with the log passes through revisions that are long over.
    if (target.file !== head.target?.file && !this.#isConfirmed()) return yield* this.#confirm()
    this.#fetched.clear()
    for (const chore of this.#chores.values()) Object.assign(chore, { failures: 0, why: undefined })
    const floor = target.isProven ? target.revision : head.floor
    yield* commitEntry(this.#context, fleet, { head: { ...head, target, floor } })
  }

  #facts(
    { head }: SiteFleet,
    target: Target | undefined,
    listed: MeshFleet | undefined,
  ): Omit<Facts, 'isOutdated'> {
    const { config, ports } = this.#context
    const name = target?.timeZone ?? ''
    if (name !== this.#zone.name) this.#zone = { name, time: wallTimeIn(name) }
    const point = this.#point
    return {
      site: config.identity.site,
      siteName: config.identity.siteName,
      time: () => (name === '' ? config.limits.wallTime : this.#zone.time)(ports.clock.wallMs()),
      newId: () => newUlid(ports.clock.wallMs(), ports.dice),
      isConfirmed: this.#isConfirmed(),
      isPaused:
        listed === undefined || listed.isPaused || candidateOf(listed)?.file.image !== head.target?.file,
      keepsTrials: this.#context.agreement.site.level >= TRANSITIONS,
      loads: this.#trials.loads,
      hasImages: (host) => this.#fetched.has(holding(host, target?.images ?? [])),
      pointOf: (vm) =>
        point?.of === stateOf(vm, target) && ports.clock.nowMs() - point.atMs < POINT_MS
          ? point.disks
          : undefined,
      lingerMs: ({ id }) => {
        const sinceMs = this.#trials.lingering.get(id)
        return sinceMs === undefined ? undefined : ports.clock.nowMs() - sinceMs
      },
      trialOf: (member) => this.#trials.of(member),
    }
  }

  *#perform(step: Step, fleet: SiteFleet): Routine {
    const context = this.#context
    const target = targetOf(fleet.head)
    if (step.kind === 'commit') {
      yield* commitEntry(context, fleet, step.entry)
      if (step.entry.change?.spec !== undefined) this.#point = undefined
      return
    }
    if (step.kind === 'check') return yield* this.#trials.check(step.placed)
    if (step.kind === 'confirm' || target === undefined) return yield* this.#confirm()
    if (step.kind === 'point') return yield* this.#makePoint(step.vm, step.spec, target)
    if (step.kind === 'fetch') {
      const listed = fleetNamed(context.agreement.mesh.state, fleet.name)?.revisions.find(
        ({ number }) => number === target.revision,
      )
      return yield* this.#fetch(step.host, target.images, listed, false)
    }
    const { index, isSpare, vm } = step.member
    const params = {
      spec: { ...target.spec, name: nameOf(fleet.name, index), disks: disksOf(target.spec, index) },
      start: !isSpare,
      dryRun: false,
    }
    const images = target.images.map((each) => ({ ...each, name: each.image }))
    yield* createNew(context, params, images, vm)
  }

  *#fetch(
    host: PeerId | undefined,
    needed: DiskState,
    listed: ListedRevision | undefined,
    isNext: boolean,
  ): Routine {
    const { config, revisions } = this.#context
    const images = needed.map(({ bytes, image }) => ({ image, bytes }))
    const holders = listed ? revisions.holders(listed).slice(0, SOURCES_MAX) : []
    const peer = host ?? reachedHosts(this.#context)[0] ?? config.identity.peer
    const params = { name: this.#name, images, holders, isNext }
    const { isDone } = yield* ask(this.#context, peer, 'fleet.fetch', params)
    if (isDone) this.#fetched.add(holding(host, images))
  }

  *#makePoint(vm: SiteVm, spec: string, target: Target): Routine {
    const { clock } = this.#context.ports
    refuseIf(siteRefuses(this.#context, vm, spec) ?? hostRefuses(this.#context, vm, spec))
    const of = stateOf(vm, target)
    const atMs = clock.nowMs()
    const { disks } = yield* ask(this.#context, vm.host, 'fleet.point', { name: vm.id })
    if (disks === undefined) return
    yield* suspend((resume) => this.#tasks.after(Math.max(0, atMs + ANNOUNCE_MS - clock.nowMs()), resume))
    this.#point = { of, disks, atMs }
  }

  #isConfirmed(): boolean {
    return this.#context.ports.clock.nowMs() - this.#confirmedMs < CONFIRMED_MS
  }

  *#confirm(): Routine {
    const read = yield* attempt(catchUp(this.#context, 'mesh'))
    if (!read.ok)
      refuse({
        code: 'USAGE',
        why: 'the site does not reach the mesh, which may have withdrawn the revision',
      })
    this.#confirmedMs = this.#context.ports.clock.nowMs()
  }

  #tell(fleet: SiteFleet, { why, ...rest }: FleetReport): void {
    const report = { ...rest, ...(why && { why: why.slice(0, 300) }) }
    const nowMs = this.#context.ports.clock.nowMs()
    // The same obstacle may have other numbers at each attempt.
    const gist = (each: FleetReport | undefined): unknown => ({
      ...each,
      why: each?.why?.replaceAll(/[\d.]+/g, ''),
    })
    if (!isDeepStrictEqual(gist(report), gist(this.#report?.report)))
      this.#report = { report, sinceMs: nowMs }
    if (isDeepStrictEqual(gist(report), gist(fleet.head.report))) return
    if (nowMs - (this.#report?.sinceMs ?? 0) < REPORT_MS)
      this.#tasks.soon('report', REPORT_MS, () => this.update())
    else this.#run('report', commitEntry(this.#context, fleet, { head: { ...fleet.head, report } }))
  }

  /** Does nothing while work of that name is in progress or pauses. */
  #run(key: string, work: Routine, pauseMs = 0): void {
    const chore = this.#chores.get(key) ?? { isBusy: false, failures: 0 }
    if (chore.isBusy) return
    this.#chores.set(key, Object.assign(chore, { isBusy: true }))
    this.#runner.run(work, (outcome) => {
      // Another entry was first.
      const failure = outcome.ok || outcome.failure.code === 'STALE' ? undefined : outcome.failure
      chore.failures = failure ? chore.failures + 1 : 0
      // One failure is often only a restart or an election.
      chore.why = failure && chore.failures > 2 ? describeFailure(failure) : undefined
      this.update()
      this.#tasks.after(failure ? backoffMs(...RETRY_MS, chore.failures - 1) : pauseMs, () => {
        chore.isBusy = false
        this.update()
      })
    })
  }
}

const holding = (host: PeerId | undefined, images: DiskState): string => `${host} ${imagesOf(images).join()}`

const stateOf = ({ epoch, id, spec }: SiteVm, target: Target | undefined): string =>
  JSON.stringify([id, epoch, spec, target?.revision])
