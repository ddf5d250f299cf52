/** Simulates a host's Debian package, its operating system and its systemd, and runs the product's updater on them. */
import { createPrivateKey, createPublicKey } from 'node:crypto'
import { Runner } from '../node/base/routine.ts'
import { refusesTrial } from '../node/cluster/data-folder/trial-check.ts'
import { Updater } from '../node/cluster/peers/updater.ts'
import { NO_UPGRADES, type OsStep, type UpgradeRecord, type Upgrades } from '../node/drivers/upgrades.ts'
import type { Clock } from '../protocols/clock.ts'
import { describeFailure } from '../protocols/errors.ts'
import { type Done, failed, ok, type Outcome } from '../protocols/outcome.ts'
import type { Cluster } from './cluster.ts'
import type { SimHost } from './host.ts'
import type { Life } from './peer-process.ts'
import type { World } from './world.ts'

/** The effect of a broken release or configuration on the peer. */
export type Defect = 'exits' | 'hangs' | 'offline'

export const KEY = createPrivateKey({
  key: Buffer.from(`302e020100300506032b657004220420${'07'.repeat(32)}`, 'hex'),
  format: 'der',
  type: 'pkcs8',
})
/** The content of the key file for `--sign-with`. All simulated hosts trust this key. */
export const SIGNING_KEY = KEY.export({ format: 'pem', type: 'pkcs8' }).toString()
export const SIGNER = Buffer.concat([
  Buffer.from('\0\0\0\x0bssh-ed25519\0\0\0\x20', 'latin1'),
  createPublicKey(KEY).export({ format: 'der', type: 'spki' }).subarray(-32),
]).toString('base64')

const MS = { step: 300, stop: 30_000, reboot: 30_000, restart: 5_000, answer: 15_000, drain: 75_000 }
const GONE = failed({ code: 'DAEMON_UNREACHABLE', socket: 'of the updater' })

export class SimUpgrades {
  readonly signers = [SIGNER]
  readonly installed = { current: '', proven: '', staged: '', config: '' }
  /**
   * The host's kernels: the running kernel, the default (`usual`), the previous default, and a kernel for the next boot
   * only. A kernel named `panics` fails to boot.
   */
  readonly kernel = { running: '', usual: '', previous: '', once: '' }
  record: UpgradeRecord = NO_UPGRADES
  /** The feature level of the host's initial package, if it differs from the current level. */
  firstLevel: number | undefined
  /** Whether new upgrade trials are blocked. A scenario sets this when it goes on to other checks. */
  isFrozen = false
  dpkgFault: string | undefined
  readonly #world: World
  readonly #host: SimHost
  readonly #cluster: Cluster
  readonly #defects: ReadonlyMap<string, Defect>
  /** The handle of the updater process while it runs. */
  #updater: { isAlive: boolean } | undefined
  /** The updater process that holds the host's turn to restart. */
  #holder: { isAlive: boolean } | undefined
  #reconnect: (() => void) | undefined
  #boots = 0
  #isDown = false

  /**
   * @param defects The defects of broken releases and configurations, keyed by the release's id or the configuration's
   * text.
   */
  constructor(world: World, cluster: Cluster, host: SimHost, defects: ReadonlyMap<string, Defect>) {
    this.#world = world
    this.#cluster = cluster
    this.#host = host
    this.#defects = defects
  }

  get defect(): Defect | undefined {
    return this.#defects.get(this.installed.current) ?? this.#defects.get(this.installed.config)
  }

  /** Whether the host has power and is trying out an upgrade, in which case its peer may be down. */
  get hasPowerInTrial(): boolean {
    return !this.#isDown && this.record.trial !== undefined
  }

  /**
   * Simulates a start of the peer, after a boot if the host was down. Returns false if the peer exits at once,
   * because of a defect or because it refuses its trial.
   */
  startsPeer(): boolean {
    if (this.#isDown) {
      const { once, usual } = this.kernel
      Object.assign(this.kernel, { running: once === '' || once === 'panics' ? usual : once, once: '' })
      this.#isDown = false
      this.#startUpdater()
    }
    this.#reconnect?.()
    this.#reconnect = this.defect === 'offline' ? this.#cluster.cutOff(this.#host) : undefined
    for (const other of this.#cluster.hosts)
      if (other.upgrades && other.upgrades.#reconnect) this.#cluster.cutOff(other, [this.#host])
    this.#endLostTurn()
    return this.defect !== 'exits' && !this.#refusesTrial()
  }

  #refusesTrial(): boolean {
    const { identity, store, terms } = this.#host
    const failure = identity && refusesTrial(this.#port(this.#world.clock()), store, identity)
    if (failure) this.#world.record(`host ${terms.name} exits: ${describeFailure(failure)}`)
    return failure !== undefined
  }

  powerCut(): void {
    this.#stopUpdater()
    this.#boots++
    this.#isDown = true
  }

  killUpdater(): void {
    const boots = this.#boots
    this.#stopUpdater()
    this.#world.after(MS.restart, () => boots === this.#boots && this.#startUpdater())
  }

  portOf(life: Life): Upgrades {
    if (this.defect === 'hangs') life.clock.after(1_000, () => life.pause())
    return this.#port(life.clock)
  }

  /**
   * Returns the simulated `Upgrades` port. Each step takes effect first, and its caller learns the outcome a moment
   * later.
   */
  #port(clock: Clock): Upgrades {
    const { installed } = this
    const step = <T>(done: Done<T>, work: () => Outcome<T>): void =>
      void clock.after(MS.step, () => {
        const outcome = work()
        clock.after(MS.step, () => done(outcome))
      })
    const writing = (done: Done<void>, work: () => unknown): void =>
      step(done, () =>
        this.#host.disks.shelf.isFull ? failed({ code: 'IO', path: '/', why: 'ENOSPC' }) : ok(void work()),
      )
    return {
      signers: this.signers,
      arch: 'amd64',
      heldLevel: installed.proven === '' ? this.firstLevel : undefined,
      archive: `/scratch/${this.#host.terms.name}`,
      read: () => this.record,
      write: (record, done) =>
        writing(done, () => (this.record = JSON.parse(JSON.stringify(record)) as UpgradeRecord)),
      installed: () => ({ ...installed }),
      importInstalled: (done) =>
        done(failed({ code: 'UNSUPPORTED', what: 'an image of a simulated package' })),
      stage: (release, _, done) => writing(done, () => (installed.staged = release)),
      use: ({ config, release }, done) =>
        step(done, () => ok(void Object.assign(installed, { current: release, config }))),
      keep: (done) => {
        const why = this.dpkgFault
        if (why === undefined) writing(done, () => (installed.proven = installed.current))
        else step(done, () => failed({ code: 'USAGE', why }))
      },
      changeOs: (verb, os, done) => step(done, () => this.#changeOs(verb, os)),
      control: (action, done) => this.#control(action, () => void clock.after(0, () => done(ok(undefined)))),
    }
  }

  #changeOs(step: OsStep, os: string): Outcome<{ needsReboot: boolean }> {
    const { kernel } = this
    if (step === 'commit' && kernel.running !== os)
      return failed({ code: 'USAGE', why: `kernel ${os} has not booted` })
    if (step === 'try') Object.assign(kernel, { previous: kernel.usual, once: os })
    if (step === 'commit') kernel.usual = os
    if (step === 'back') Object.assign(kernel, { usual: kernel.previous, once: '' })
    return ok({ needsReboot: kernel.running !== (kernel.once || kernel.usual) })
  }

  #control(action: Parameters<Upgrades['control']>[0], done: () => void): void {
    if (action === 'start-updater') this.#startUpdater()
    if (action === 'stop-updater') this.#stopUpdater()
    if (action === 'start-updater' || action === 'stop-updater') return done()
    const host = this.#host
    const boots = this.#boots
    let hasStopped = false
    const stopped = (): void => {
      if (hasStopped || boots !== this.#boots) return
      hasStopped = true
      host.kill()
      if (action === 'reboot') host.cutPower()
      const now = this.#boots
      this.#world.after(action === 'reboot' ? MS.reboot : MS.step, () => {
        if (now === this.#boots) host.start()
        done()
      })
    }
    this.#world.after(MS.stop, stopped)
    host.stop(stopped)
  }

  #startUpdater(): void {
    const { trial } = this.record
    if (this.#updater !== undefined || trial === undefined) return
    if (this.isFrozen && trial.phase === 'waiting')
      return void (this.record = { ...this.record, trial: undefined })
    const world = this.#world
    const { name } = this.#host.terms
    const own = { isAlive: true }
    const plain = world.clock()
    const clock: Clock = { ...plain, after: (ms, run) => plain.after(ms, () => own.isAlive && run()) }
    this.#updater = own
    const updater = new Updater({
      host: this.#port(clock),
      boot: `${this.#boots}`,
      clock,
      dice: world.random(`updater ${name} ${world.nowMs}`),
      ask: (method, params, done) => {
        const timer = clock.after(method === 'peer.drain' ? MS.drain : MS.answer, () => end(GONE))
        let end: typeof done = (outcome) => {
          end = () => {}
          timer.cancel()
          clock.after(0, () => done(outcome))
        }
        if (this.#host.node === undefined || !this.#host.isServing) end(GONE)
        else this.#host.peer?.life.run(() => this.#host.node?.ask(method, params, (outcome) => end(outcome)))
      },
      hold: () => void (this.#holder = own),
      isLeft: () => this.#holder !== undefined,
      released: () => void (this.#holder = undefined),
      say: (text) => world.record(`updater ${name}: ${text}`),
    })
    new Runner(clock).run(updater.run(), (outcome) => (outcome.ok ? this.#stopUpdater() : this.killUpdater()))
  }

  #stopUpdater(): void {
    if (this.#updater !== undefined) this.#updater.isAlive = false
    this.#updater = undefined
    this.#endLostTurn()
  }

  /**
   * Undoes the host's drain if the updater that held its turn to restart has died, as
   * node/endpoints/control/restart-file.ts does.
   */
  #endLostTurn(): void {
    const holder = this.#holder
    if (holder?.isAlive !== false) return
    this.#world.after(MS.restart, () => {
      const { node, peer } = this.#host
      if (this.#holder !== holder || node === undefined) return
      peer?.life.run(() =>
        node.ask('peer.drain', { name: 'self', undo: true }, (outcome) => {
          if (outcome.ok && this.#holder === holder) this.#holder = undefined
          this.#endLostTurn()
        }),
      )
    })
  }
}
