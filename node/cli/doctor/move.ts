/**
 * `godwit doctor --move PEER`: proves that running guests move between this host and another, with the requests that an operator would send.
 *
 *   import a tiny guest ─▶ create it on this host ─▶ it counts ─▶ live to PEER ─▶ it counts on ─▶ live back ─▶ it counts on
 *   whatever happens: cancel the job ─▶ delete the VM ─▶ delete the copies that its moves have kept ─▶ remove the image
 */
import { randomBytes } from 'node:crypto'
import { Readable } from 'node:stream'
import { humanBytes, span } from '../../../protocols/wording/amounts.ts'
import { failureOf, GodwitError } from '../../../protocols/errors.ts'
import { withFile } from '../../../storage/pipe-path.ts'
import type { JobView, PeerView, VmView } from '../../rpc/views.ts'
import { Wait } from '../waits/wait.ts'
import { type Finding, type Found, ok, problem, skipped, warning } from './finding.ts'
import { type Beat, lastBeat, tinyGuestDisk } from './tiny-guest.ts'
import { envelopeOf, failureOfJob, unless, usage } from '../failures.ts'
import type { Session } from '../session.ts'
import { sending, withSocket } from '../standard-streams.ts'
import type { Answer, Method } from '../../rpc/operations.ts'
import { fullName } from '../columns/column.ts'
import type { Nic } from '../commands/vms/nic-flag.ts'
import { nicsOf } from '../commands/vms/vm-flags.ts'

/** The timeout of a request. It allows for a slow link, or for a proposal that waits for an election. */
const ANSWER_MS = 20_000
/**
 * The timeout of each step, unless --timeout says otherwise. A move takes some seconds, and half a minute over a slow
 * link.
 */
const STEP_MS = 120_000
/** How long to wait for a new line from the guest. A running guest prints nine lines a second. */
const BEAT_MS = 30_000
/** The timeout of each cleanup step. A move that is cancelled waits up to 10 s for its destination. */
const REMOVAL_MS = 30_000
/**
 * The most copies of the test VM's disks that its moves leave behind on one host, because the VM leaves a host at most
 * twice.
 */
const COPIES_MAX = 2
const MEMORY = '32MiB'

/**
 * Moves a test VM to the peer `typed` and back, removes it, and returns the findings.
 * @throws GodwitError if `typed` names no other peer. Nothing has been created in that case.
 */
export async function tryMove(
  session: Session,
  typed: string,
): Promise<{ findings: Finding[]; isInterrupted: boolean }> {
  const there = await session.get('peer.show', { name: typed })
  if (there.self) usage(`--move ${typed}: that is this peer; name another`, 'godwit peer list')
  const { peerId } = await session.get('status')
  const here = await session.get('peer.show', { name: peerId })
  const trial = new Trial(session, here, there)
  const ignore = session.io.onInterrupt(() => trial.interrupt())
  // `stopped` also reports Ctrl-C, which `onInterrupt` has already counted.
  void session.io.stopped().then((signal) => signal !== 'SIGINT' && trial.interrupt())
  try {
    await trial.run()
    await trial.remove()
  } finally {
    ignore()
  }
  const findings = trial.found.map((found) => ({ check: 'move', ...found }))
  return { findings, isInterrupted: trial.interrupts > 0 }
}

class Trial {
  readonly found: Found[] = []
  interrupts = 0
  readonly #session: Session
  readonly #here: PeerView
  readonly #there: PeerView
  /** The name of the test VM and of its image. */
  readonly #name = `doctor-${randomBytes(3).toString('hex')}`
  /** The test VM's id, or its name until the id is known. */
  #vm = this.#name
  #job: string | undefined
  /** Names of the hosts that the VM has left, by their ids. */
  readonly #left = new Map<string, string>()
  #isRemoving = false
  readonly #stepMs: number
  readonly #nics: Nic[] | undefined

  constructor(session: Session, here: PeerView, there: PeerView) {
    this.#session = session
    this.#here = here
    this.#there = there
    this.#stepMs = session.timeoutOr(STEP_MS)
    this.#nics = nicsOf(session)
  }

  interrupt(): void {
    if (++this.interrupts === 1) this.#session.note(`Removing ${this.#name}. Ctrl-C again leaves it.`)
  }

  async run(): Promise<void> {
    const here = this.#here
    const there = this.#there
    let step = `start a guest on ${fullName(here)}`
    try {
      this.#session.note(`starting the tiny guest ${this.#name}`)
      await this.#import()
      await this.#create()
      let beat = await this.#counts(here)
      for (const to of [there, here]) {
        step = `move a running guest to ${fullName(to)}`
        this.#session.note(`moving it to ${fullName(to)}`)
        const { standstillMs, wireBytes } = await this.#move(to, 'live', to === here ? there : here)
        beat = await this.#counts(to, beat)
        const paused = standstillMs === null ? '' : `downtime ${span(standstillMs)}, `
        const found = `a guest moved live to ${fullName(to)}, and kept running: ${paused}${humanBytes(wireBytes)} sent`
        this.found.push(ok(found))
      }
      this.found.push(await this.#accelerator())
    } catch (error) {
      if (this.interrupts > 0) return void this.found.push(skipped('it was interrupted'))
      const { message, next } = envelopeOf(error, here.name)
      // Advice that names the test VM is dropped, because the VM is deleted before the operator could follow it.
      const advice = next.includes(this.#name) || next.includes(this.#vm) ? '' : next
      const found = `could not ${step}: ${message}`
      this.found.push(problem(found, advice || `godwit doctor on ${fullName(there)}; godwit events`))
    }
  }

  async #import(): Promise<void> {
    const disk = tinyGuestDisk()
    await withSocket(this.#session, sending(Readable.from([disk])), async (path) => {
      await this.#perform('image.import', {
        name: this.#name,
        format: 'raw',
        path: withFile(path, { bytes: disk.length }),
      })
      return 0
    })
  }

  /**
   * Creates the test VM and starts it on this host. The site chooses the first host, so the VM may have to be moved
   * here first.
   */
  async #create(): Promise<void> {
    const disks = [{ image: this.#name }]
    const spec = { name: this.#name, memory: MEMORY, disks, nics: this.#nics, autostart: false }
    this.#vm = (await this.#ask('vm.create', { spec, start: false })).id
    const placed = await this.#until('its placement', this.#stepMs, () => this.#show())
    if (placed.hostId !== this.#here.id)
      await this.#move(this.#here, 'cold', { id: placed.hostId, name: placed.host })
    await this.#until('its start', this.#stepMs, () => this.#askWhenFree('vm.start', { name: this.#vm }))
  }

  #move(to: PeerView, mode: 'live' | 'cold', from: Pick<PeerView, 'id' | 'name'>): Promise<JobView> {
    this.#left.set(from.id, from.name)
    return this.#perform('vm.move', { name: this.#vm, to: to.id, mode })
  }

  /**
   * Waits until the counter that the test guest prints rises on `host`.
   * @param before The line that the guest printed before its move.
   */
  async #counts(host: PeerView, before?: Beat): Promise<Beat> {
    const beatAfter = (earlier: Beat | undefined): Promise<Beat> =>
      this.#until(`a line of the guest on ${fullName(host)}`, BEAT_MS, async () => {
        if ((await this.#show())?.hostId !== host.id) return undefined
        const beat = lastBeat((await this.#ask('vm.logs', { name: this.#vm, lines: 10 })).lines)
        if (beat !== undefined && before !== undefined && beat.boot !== before.boot)
          throw new GodwitError({
            code: 'HYPERVISOR',
            vm: this.#name,
            why: 'it has booted again, and lost its memory',
          })
        return beat !== undefined && beat.count > (earlier?.count ?? 0) ? beat : undefined
      })
    // Two new lines of the guest's output are awaited, because the first may be from the serial log that moved with the
    // VM.
    return beatAfter(await beatAfter(before))
  }

  /**
   * Reports whether the test move ran with KVM. Asking this host is enough, because a live move needs the same
   * accelerator on both hosts.
   */
  async #accelerator(): Promise<Found> {
    const { driver } = await this.#ask('peer.show', { name: this.#here.id })
    if (driver === 'kvm') return ok('it ran with KVM on both hosts')
    const found = 'it ran without KVM on both hosts, so moves with KVM are not proved'
    return warning(found, 'get KVM to work on both hosts, then check again')
  }

  /** Removes everything that the test created. Each step is tried, even if earlier steps have failed. */
  async remove(): Promise<void> {
    this.#isRemoving = true
    const job = this.#job
    const name = this.#name
    const steps: [what: string, next: string, remove: () => Promise<unknown>][] = [
      [`job ${job}`, `godwit job cancel ${job}`, () => this.#cancel()],
      [`VM ${name}`, `godwit vm delete ${name} --purge`, () => this.#deleteVm()],
      ...[...this.#left].map(([peer, host]): (typeof steps)[number] => [
        `a copy of the disk of ${name} on ${host}`,
        `godwit image kept --delete ${this.#vm} --force, on ${host}`,
        () => this.#deleteCopies(peer),
      ]),
      [`image ${name}`, `godwit image rm ${name}`, () => this.#ask('image.remove', { name })],
    ]
    for (const [what, next, remove] of steps) {
      try {
        await remove()
      } catch (error) {
        if (failureOf(error).code === 'NOT_FOUND') continue
        const { message } = envelopeOf(error, this.#here.name)
        this.found.push(warning(`${what} is left: ${message}`, next))
      }
    }
  }

  async #cancel(): Promise<void> {
    const name = this.#job
    if (name === undefined) return
    // If it is too late to cancel the job, it runs to its end.
    await this.#ask('job.cancel', { name }).catch(() => {})
    await this.#ended(name, REMOVAL_MS)
  }

  /**
   * Deletes the copies of the test VM's disks that its moves have left on `peer`.
   * @throws GodwitError NOT_FOUND once no copy is left.
   */
  async #deleteCopies(peer: string): Promise<void> {
    if (!this.#left.has(peer)) return
    const params = { name: this.#vm, peer, force: true }
    for (let count = 0; count < COPIES_MAX; count++)
      await this.#until('the deletion of a copy', REMOVAL_MS, () =>
        this.#askWhenFree('image.kept.delete', params),
      )
  }

  async #deleteVm(): Promise<void> {
    const name = this.#vm
    // A VM that is still at another site has never left its host there, so that host has no leftover disks of it to
    // delete.
    if ((await this.#show())?.site !== this.#here.site) this.#left.delete(this.#there.id)
    // The VM is killed, because the tiny guest ignores the ACPI power button.
    await this.#ask('vm.stop', { name, kill: true }).catch(() => {})
    const remove = (terms: object) =>
      this.#until('its deletion', REMOVAL_MS, () => this.#askWhenFree('vm.delete', { name, ...terms }))
    // A peer of release 0.3.0 refuses `purge`, and keeps nothing without it.
    if ((await unless(['UNSUPPORTED'], remove({ purge: true }))) === undefined) await remove({})
    await this.#until('its deletion', REMOVAL_MS, async () =>
      (await this.#show()) === undefined ? true : undefined,
    )
  }

  /** Starts a job, and waits until it is done. */
  async #perform(method: 'image.import' | 'vm.move', params: object): Promise<JobView> {
    const { job: id } = await this.#until(method, this.#stepMs, () => this.#askWhenFree(method, params))
    this.#job = id
    const job = await this.#ended(id, this.#stepMs)
    this.#job = undefined
    if (job.state !== 'done') throw failureOfJob(job)
    return job
  }

  #ended(id: string, limitMs: number): Promise<JobView> {
    return this.#until(`job ${id}`, limitMs, async () => {
      // NOT_FOUND is retried, because another site reports a new job only after a moment.
      const job = await unless(['NOT_FOUND', 'JOB_UNWATCHED', 'TIMEOUT'], this.#ask('job.show', { name: id }))
      return job?.state === 'running' ? undefined : job
    })
  }

  async #show(): Promise<VmView | undefined> {
    return (await unless(['NOT_FOUND'], this.#ask('vm.show', { name: this.#vm })))?.vm
  }

  /**
   * Sends a request, and returns undefined on BUSY so that the caller retries. The previous move may still be finishing
   * at its source.
   */
  #askWhenFree<M extends Method>(method: M, params: object): Promise<Answer<M> | undefined> {
    return unless(['BUSY'], this.#ask(method, params))
  }

  async #ask<M extends Method>(method: M, params: object): Promise<Answer<M>> {
    if (this.interrupts > (this.#isRemoving ? 1 : 0))
      throw new GodwitError({ code: 'CANCELLED', what: 'the check' })
    return await this.#session.get(method, params, ANSWER_MS)
  }

  async #until<T>(what: string, limitMs: number, look: () => Promise<T | undefined>): Promise<T> {
    const wait = new Wait(this.#session, limitMs)
    do {
      const found = await look()
      if (found !== undefined) return found
    } while (await wait.again())
    throw wait.timeout(what)
  }
}
