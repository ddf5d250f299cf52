/** The mesh of one run, the commands that are typed in it, and the model of all that it holds. */
import { randomBytes } from 'node:crypto'
import { appendFileSync, writeFileSync } from 'node:fs'
import { join } from 'node:path'
import { setTimeout as sleep } from 'node:timers/promises'
import type { Method } from '../../../node/rpc/operations.ts'
import type { StatusView, VmView } from '../../../node/rpc/views.ts'
import { takes } from '../../../simulator/chain/operator.ts'
import { type Random, random } from '../../../simulator/random.ts'
import { Mesh, type Ran } from '../../e2e/support.ts'
import { type Lab, openLab } from '../../lab/lab.ts'
import { attemptAfterDryRun } from './dry-runs.ts'
import type { Guest } from './guest.ts'
import { buildBootProgram } from './guest/programs.ts'
import { type Expected, whyWrong } from './history.ts'
import { Host, LAN } from './host.ts'
import type { HostPlan, Tier } from './layout.ts'
import { patiently } from './patience.ts'
import type { Disks, Stamps } from './sectors.ts'
import { Tally } from './tally.ts'

/** Refusals that pass by themselves after a restart, an election or another job. Any other failure of a command fails the run. */
const PASSING = new Set([
  'BUSY',
  'PEER_BUSY',
  'PEER_UNREACHABLE',
  'NO_LEADER',
  'NO_QUORUM',
  'NOT_LEADER',
  'PROPOSAL_DROPPED',
  'STALE',
  'NO_HOST',
  'HOST_ALIVE',
  'HOST_SILENT',
  'FAILOVER_DUE',
  'FAILOVER_NO_MAJORITY',
  'VM_UNKNOWN',
  'VM_WAITS',
  'SITE_ALIVE',
  'SITE_JUST_SILENT',
  'FEATURE_OFF',
])
/** Of the commands that have a dry run, this share is typed with it first. */
const DRY_RUN_SHARE = 0.3
const COMMAND_MINUTES = 8
const COMMAND_START_MS = 250
const RETRY_MS = 1_000
const VIEW_MS = 10_000

export class World {
  readonly mesh = new Mesh()
  readonly tier: Tier
  readonly tally = new Tally()
  readonly hosts: Host[] = []
  readonly guests: Guest[] = []
  /** The images of the harbour, by name. */
  readonly images = new Map<string, Stamps>()
  /** The backups in the repository, oldest first. */
  readonly backups: { id: string; vm: string; expected: Expected }[] = []
  /** What every first disk of a VM begins with. */
  readonly bootProgram = buildBootProgram(this.mesh.folder)
  /** Each step gets its own, so that what one step draws does not depend on how long another took. */
  dice: Random = random(0, 'set-up')
  /** It decides which commands get a dry run, so that dry runs do not change what the steps draw. */
  dryRunDice: Random = random(0, 'dry runs')
  /** Whether the step in progress is to begin during a merge, and whether it has. */
  merging: 'no' | 'wanted' | 'begun' = 'no'
  /** Lines of the peers' logs that match are no errors, because the lab has caused them. */
  readonly causedErrors = new Set<RegExp>()
  /** The host whose merge the next command is to meet. */
  mergingHost: Host | undefined
  #lab: Lab | undefined
  #closing: Promise<void> | undefined
  #names = 0

  constructor(tier: Tier) {
    this.tier = tier
  }

  async open(plans: readonly HostPlan[]): Promise<void> {
    const peers = plans.map(({ name }) => name)
    const lab = (this.#lab = await openLab({ sites: [{ name: LAN, peers }], rateMbit: 1_000, rttMs: 0 }))
    if (lab.link === 'loopback') throw new Error(`no network namespaces: ${lab.why}`)
    writeFileSync(this.path('store.key'), randomBytes(32), { mode: 0o600 })
    for (const plan of plans) this.hosts.push(await Host.make(this.mesh, lab, plan, this.tier))
    await Promise.all(this.hosts.flatMap(({ drives }) => Object.values(drives)).map((drive) => drive.make()))
    await this.mesh.form(...this.hosts.map(({ peer }) => peer))
    await this.type(`site witness harbour ${this.hill.name}`)
  }

  get isClosing(): boolean {
    return this.#closing !== undefined
  }

  close(): Promise<void> {
    return (this.#closing ??= this.mesh.close(async () => {
      await this.#lab?.close()
      for (const { drives } of this.hosts) for (const drive of Object.values(drives)) await drive.close()
    }))
  }

  get harbour(): Host[] {
    return this.hosts.filter(({ plan }) => plan.site === 'harbour')
  }

  get hill(): Host {
    return this.hosts.find(({ plan }) => plan.site === 'hill') as Host
  }

  host(name: string): Host {
    const host = this.hosts.find((each) => each.name === name)
    if (host === undefined) throw new Error(`no host is named "${name}"`)
    return host
  }

  /** The other host of the harbour. */
  partnerOf(host: Host): Host {
    return this.harbour.find((each) => each !== host) as Host
  }

  /** A name that nothing has had in this run. */
  newName(prefix: string): string {
    return `${prefix}${++this.#names}`
  }

  path(name: string): string {
    return join(this.mesh.folder, name)
  }

  /** Adds a line to the diary of the run, which is kept with the logs. Its times are those of the peers' logs. */
  note(line: string): void {
    if (this.#closing !== undefined) return
    appendFileSync(this.path('diary.log'), `${new Date().toISOString()} ${line}\n`)
  }

  /** Types a command once. Its outcome is the caller's to judge, unless it is a bug. */
  async attempt(line: string, at = this.#anyHost()): Promise<Ran> {
    // The requests that `--verbose` prints are no part of what a dry run tells its user.
    const verbose = line.endsWith('--dry-run') ? [] : ['--verbose']
    const words = [...line.split(' '), ...verbose, '-o', 'json', '--timeout', `${COMMAND_MINUTES}m`]
    this.note(`${at.name}$ godwit ${line}`)
    this.#holdMerge()
    const ran = await this.mesh.godwit(at.peer, words, { limitMs: (COMMAND_MINUTES + 1) * 60_000 })
    this.note(`${at.name}: exit ${ran.code} ${ran.code === 0 ? '' : whyFailed(ran)}`)
    if (ran.error?.code === 'INTERNAL') throw new Error(`godwit ${line} has met a bug: ${whyFailed(ran)}`)
    for (const [, method = ''] of ran.code === 0 ? ran.err.matchAll(/([\w.-]+): \S+ answered in/g) : [])
      this.tally.methods.add(method)
    return ran
  }

  /** Types a command that has to succeed. @returns What it has printed, as JSON. */
  async type(line: string, at = this.#anyHost()): Promise<string> {
    let ran: Ran | undefined
    const failure = (): Error => new Error(`godwit ${line} fails at ${at.name}: ${ran && whyFailed(ran)}`)
    // The merge that a command is to meet would end during its dry run.
    const hasDryRun =
      this.mergingHost === undefined &&
      takes(line.split(' '), '--dry-run') &&
      this.dryRunDice.chance(DRY_RUN_SHARE)
    const isOver = async (): Promise<boolean> => {
      ran = await (hasDryRun ? attemptAfterDryRun(this, line, at) : this.attempt(line, at))
      if (!this.isPassing(ran, at)) return true
      this.tally.refusals.add(`${line.split(' ', 2).join(' ')} (${ran.error?.code})`)
      await sleep(RETRY_MS)
      return false
    }
    await patiently(line, isOver).catch((cause: unknown) => {
      throw ran === undefined ? cause : failure()
    })
    if (ran?.code !== 0) throw failure()
    return ran.out
  }

  /** Whether a command was refused for a reason that passes by itself. */
  isPassing(ran: Ran, at: Host): boolean {
    return (
      ran.code !== 0 &&
      (PASSING.has(ran.error?.code ?? '') || isNotHeardYet(ran) || isTooSlowToGreet(ran, at))
    )
  }

  /** Asks a peer without the cost of a command, and again until it answers. */
  async ask<T>(at: Host, method: Method, params: object = {}): Promise<T> {
    let last = await this.mesh.try<T>(at.peer, method, params)
    await patiently(
      `${at.name} to answer ${method}`,
      async () => last.ok || (last = await this.mesh.try<T>(at.peer, method, params)).ok,
    ).catch(() => {})
    if (!last.ok) throw new Error(`${at.name} does not answer ${method}: ${JSON.stringify(last.failure)}`)
    return last.value
  }

  /** The VMs as this host lists them, or another one while it is down. */
  async views(preferred?: Host): Promise<VmView[]> {
    const at = preferred?.isUp === true ? preferred : this.hosts.find(({ isUp }) => isUp)
    const listed = at && (await this.mesh.try<VmView[]>(at.peer, 'vm.list', {}, VIEW_MS))
    return listed?.ok === true ? listed.value : []
  }

  /** Starts the peers that are down, and waits until all see each other. */
  async reunite(): Promise<void> {
    await Promise.all(this.hosts.map((host) => host.start()))
    for (const { name, peer } of this.hosts)
      await patiently(`${name} to see all peers`, async () => {
        const status = await this.mesh.try<StatusView>(peer, 'status')
        return status.ok && status.value.peersAlive === this.hosts.length
      })
  }

  /** @throws Error unless `found` is right. */
  compare(what: string, expected: Expected, found: Disks): void {
    this.tally.comparisons++
    const why = whyWrong(expected, found)
    if (why !== undefined) throw new Error(`wrong data in ${what}: ${why}`)
  }

  /** @throws Error if a peer has ended by itself, or has logged an error that the lab has not caused. */
  checkPeers(): void {
    for (const host of this.hosts) {
      const [error] = host
        .newErrors()
        .filter((line) => !this.causedErrors.values().some((each) => each.test(line)))
      if (error !== undefined) throw new Error(`${host.name} has logged ${error}`)
      const end = host.peer.process?.exitCode ?? host.peer.process?.signalCode ?? undefined
      if (end !== undefined) throw new Error(`the peer of ${host.name} has ended with ${end}`)
    }
  }

  /** A small merge may end while the process of a command starts, so the peer that merges is stopped for that time. */
  #holdMerge(): void {
    const peer = this.mergingHost?.peer.process
    this.mergingHost = undefined
    peer?.kill('SIGSTOP')
    setTimeout(() => peer?.kill('SIGCONT'), COMMAND_START_MS)
  }

  #anyHost(): Host {
    return this.dice.pick(this.harbour.filter(({ isUp }) => isUp))
  }
}

/** Whether a peer does not know if a VM exists, as in the moments before its replaced data folder has the site's log again. */
const isNotHeardYet = ({ error }: Ran): boolean =>
  error?.code === 'NOT_FOUND' && error.message.includes('not heard from')

/** Whether a command has sent nothing, because a peer that still runs has not answered its greeting in time. */
const isTooSlowToGreet = ({ error }: Ran, { peer }: Host): boolean =>
  error?.code === 'DAEMON_UNREACHABLE' &&
  !error.message.includes('during the command') &&
  peer.process?.exitCode === null &&
  peer.process.signalCode === null

export const whyFailed = ({ code, err, error }: Ran): string =>
  error === undefined ? `exit ${code}: ${err.trim().split('\n').at(-1)}` : `${error.code}: ${error.message}`
