/**
 * Keeps the guests of this peer that are behind NAT from the host's loopback:
 *
 *   the host has            a new guest       an existing guest
 *   nftables, and root      is in the table   is in the table (loopback-ruleset.ts)
 *   passt                   uses passt        uses passt from its next start (../qemu/passt.ts); containers cannot
 *   neither                 is not placed     starts, and is reported as a problem
 *
 * Invariant: a guest that the table can cover is in it before its process starts, and while its machine record exists.
 * The table outlives the peer's process, as guests do. Without such a guest there is no table.
 */
import { existsSync } from 'node:fs'
import { readdir } from 'node:fs/promises'
import { isIP } from 'node:net'
import { join } from 'node:path'
import type { Abilities } from '../../../protocols/telemetry/messages.ts'
import { textOf } from '../../base/files.ts'
import { type Forward, forwardsOf, hasNat } from '../../vm/forwards.ts'
import { specOf } from '../../vm/spec/stored-spec.ts'
import type { LoopbackOpen } from '../../vm/vm-marks.ts'
import { messages } from './keeper.ts'
import { findMeans, installedMeans, type Means } from './loopback-means.ts'
import { loopbackChains, type OpenToGuests } from './loopback-ruleset.ts'
import { LoopbackTable } from './loopback-table.ts'
import {
  isVmId,
  type MachineFolder,
  machineFolder,
  type MachineRecord,
  readRecord,
} from './machine-folder.ts'
import { turns } from './waits.ts'

/** The interval at which refusals are read, and at which a change of the host's resolver is noticed. */
const CHECK_MS = 5_000
/** A failed trial is repeated after this long, or as soon as a program has been installed. */
const RETRY_MS = 600_000
/** The most refused ports that are reported for one run of a guest, which may scan all of them. */
const REFUSALS_MAX = 16
const WHY_LENGTH_MAX = 150

type Refusal = { vm: string; name: string; protocol: string; port: number }

type Options = Omit<OpenToGuests, 'resolvers'> & {
  readonly dataDir: string
  readonly onRefused: (refusal: Refusal) => void
  readonly note: (text: string) => void
}

type NatGuest = {
  readonly folder: MachineFolder
  readonly record: MachineRecord
  readonly forwards: readonly Forward[]
  readonly ownPorts: Map<'copy' | 'move', number>
  readonly reported: Set<string>
}

/** Returns the group id by which the table can recognise a guest's NAT, if it has one. */
const groupOf = (record: MachineRecord): number | undefined =>
  record.hasPasst === true ? undefined : (record.confinement?.user ?? record.natGroup)

export class LoopbackGuard {
  readonly loopbackPorts: readonly number[]
  readonly #options: Options
  readonly #table: LoopbackTable
  /** The guests behind NAT, by the path of their machine folder. */
  readonly #guests = new Map<string, NatGuest>()
  readonly #handlers: (() => void)[] = []
  readonly #inTurn = turns()
  #means: Means = {}
  #trial = { programs: '', atMs: -Infinity }
  /** Why the table could not be loaded the last time. */
  #fault: string | undefined
  #mayHaveTable = false
  #queued: Promise<void> | undefined
  #timer: NodeJS.Timeout | undefined
  #isClosed = false

  constructor(options: Options) {
    this.#options = options
    this.loopbackPorts = options.loopbackPorts
    this.#table = new LoopbackTable(options.dataDir)
  }

  /** Covers the guests that earlier processes of this peer have started, whichever release that was. */
  async open(): Promise<void> {
    for (const root of ['machines', 'containers'].map((name) => join(this.#options.dataDir, name)))
      for (const vm of (await readdir(root).catch(() => [])).filter(isVmId)) {
        const folder = machineFolder(root, vm)
        const record = await readRecord(folder).catch(() => undefined)
        if (record !== undefined) this.#remember(folder, record)
      }
    await this.#sync()
  }

  /** Returns how a guest that starts now can be kept from the loopback. */
  async means(): Promise<Means> {
    await this.#inTurn(() => this.#tryAgain())
    return this.#means
  }

  /** Returns what the host publishes for placement. */
  abilities(): Pick<Abilities, 'noNatRule'> {
    void this.means()
    const { passt, whyNoPasst, whyNoRule = this.#fault } = this.#means
    if (whyNoRule === undefined) return {}
    const why = whyNoRule.slice(0, WHY_LENGTH_MAX)
    const forVms = passt === undefined && { whyNoPasst: (whyNoPasst ?? '').slice(0, WHY_LENGTH_MAX) }
    return { noNatRule: { why, ...forVms } }
  }

  /** Puts a guest into the table. Call it once the record is written, and before the guest gets a NIC behind NAT. */
  async cover(folder: MachineFolder, record: MachineRecord): Promise<void> {
    this.#remember(folder, record)
    if (this.#guests.size > 0) await this.#sync()
  }

  /** Lets a guest's QEMU connect to another peer of this machine. The port replaces the last one of that purpose. */
  async admit(vm: string, purpose: 'copy' | 'move', { host, port }: { host: string; port: number }) {
    const guest = this.#guests.values().find(({ record }) => record.vm === vm)
    if (guest === undefined || !isLoopback(host)) return
    guest.ownPorts.set(purpose, port)
    await this.#sync()
  }

  /** Returns whether the table would keep this guest from the loopback. */
  canCover(record: MachineRecord): boolean {
    return groupOf(record) !== undefined && (this.#means.whyNoRule ?? this.#fault) === undefined
  }

  /** Returns why a guest can reach the host's loopback, or undefined if it cannot. */
  whyOpen(record: MachineRecord): LoopbackOpen | undefined {
    if (record.hasPasst === true || this.canCover(record) || natOf(record) === undefined) return undefined
    const { passt, whyNoRule = this.#fault } = this.#means
    const isContainer = record.groups !== undefined
    return whyNoRule === undefined || (passt !== undefined && !isContainer) ? 'until-restart' : 'host-lacks'
  }

  /** Calls `handler` when the answers of `whyOpen` may have changed. */
  onChange(handler: () => void): void {
    this.#handlers.push(handler)
  }

  /** Stops watching the table, which stays for the guests that run on. */
  async close(): Promise<void> {
    await this.#sync()
    this.#isClosed = true
    await this.#inTurn(async () => {
      clearTimeout(this.#timer)
      this.#table.unwatch()
    })
  }

  #remember(folder: MachineFolder, record: MachineRecord): void {
    const forwards = natOf(record)
    const known = this.#guests.get(folder.path)
    const { ownPorts = new Map(), reported = new Set<string>() } =
      known?.record.startedAt === record.startedAt ? known : {}
    if (forwards === undefined) this.#guests.delete(folder.path)
    else this.#guests.set(folder.path, { folder, record, forwards, ownPorts, reported })
  }

  /** Makes the table match the guests. Calls that wait for the same turn share it. */
  #sync(): Promise<void> {
    this.#queued ??= this.#inTurn(async () => {
      this.#queued = undefined
      if (this.#isClosed) return
      for (const [path, { folder }] of this.#guests)
        if (!existsSync(folder.file('machine.json'))) this.#guests.delete(path)
      await this.#tryAgain()
      const fault = await this.#load().catch((error: Error) => error.message)
      if (fault !== this.#fault) {
        this.#fault = fault
        if (fault !== undefined) this.#options.note(`guests behind NAT can reach its loopback: ${fault}`)
        for (const handler of this.#handlers) handler()
      }
      await this.#readFilters()
      clearTimeout(this.#timer)
      if (this.#guests.size > 0) this.#timer = setTimeout(() => void this.#sync(), CHECK_MS).unref()
    })
    return this.#queued
  }

  async #tryAgain(): Promise<void> {
    const atMs = performance.now()
    if (this.#trial.atMs > -Infinity && this.#means.whyNoRule === undefined) return
    const programs = installedMeans()
    if (programs === this.#trial.programs && atMs < this.#trial.atMs + RETRY_MS) return
    this.#trial = { programs, atMs }
    this.#means = await findMeans(this.#table)
    if (this.#guests.size === 0) return
    // The table is loaded before any guest is reported as covered.
    this.#fault = await this.#load().catch((error: Error) => error.message)
    for (const handler of this.#handlers) handler()
  }

  async #load(): Promise<undefined> {
    if (this.#means.whyNoRule !== undefined) return
    const guests = [...this.#guests.values()].flatMap((guest) => {
      const group = groupOf(guest.record)
      return group === undefined ? [] : [{ ...guest, group, ownPorts: [...guest.ownPorts.values()], guest }]
    })
    if (guests.length === 0) {
      if (this.#mayHaveTable) await this.#table.remove().catch(() => {})
      this.#mayHaveTable = false
      return
    }
    this.#mayHaveTable = true
    this.#table.watch(() => void this.#sync())
    const chains = loopbackChains(guests, { ...this.#options, resolvers: loopbackResolvers() })
    for (const [group, protocol, port] of await this.#table.ensure(chains))
      for (const each of guests) if (each.group === group) this.#report(each.guest, protocol, port)
  }

  /** Reports the refusals that nat-filter.pl has written into the logs of guests that use passt. */
  async #readFilters(): Promise<void> {
    for (const guest of this.#guests.values()) {
      if (guest.record.hasPasst !== true) continue
      const log = (await messages(guest.folder).catch(() => [])).join('\n')
      for (const [, protocol = '', port] of log.matchAll(/^loopback refused: (tcp|udp) (\d+)$/gm))
        this.#report(guest, protocol, Number(port))
    }
  }

  #report({ record: { name, vm }, reported }: NatGuest, protocol: string, port: number): void {
    if (reported.size >= REFUSALS_MAX || reported.has(`${port}/${protocol}`)) return
    reported.add(`${port}/${protocol}`)
    this.#options.onRefused({ vm, name, protocol, port })
  }
}

/** Returns the port forwards of a guest that has a NIC behind NAT, or undefined for any other guest. */
function natOf({ isIdle, spec }: MachineRecord): Forward[] | undefined {
  if (isIdle === true) return undefined
  // The first release records no spec, so its guests may have such a NIC.
  if (spec === undefined) return []
  const parsed = specOf({ spec })
  return hasNat(parsed) ? forwardsOf(parsed.nics) : undefined
}

const isLoopback = (host: string): boolean => /^((::ffff:)?127\.[\d.]+|::1|localhost)$/.test(host)

const loopbackResolvers = (): string[] =>
  [...textOf('/etc/resolv.conf', 'utf8').matchAll(/^nameserver\s+(\S+)/gm)]
    .map(([, address = '']) => address)
    .filter((address) => isIP(address) !== 0 && isLoopback(address))
