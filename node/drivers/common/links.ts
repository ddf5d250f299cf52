/** Gives the drivers the links of this host: its LAN, and the ports of its bridges with their firewall rules. */
import { spawnSync } from 'node:child_process'
import { hash, randomUUID } from 'node:crypto'
import { closingOthers } from '../../../protocols/descriptors.ts'
import type { VmId } from '../../../protocols/ids.ts'
import type { Abilities } from '../../../protocols/telemetry/messages.ts'
import { hasRules, isOnLink } from '../../vm/nic-rules.ts'
import type { VmSpec } from '../../vm/spec/spec.ts'
import { qemuFailure } from './failures.ts'
import { hostBridges } from '../network/bridges.ts'
import { findLan, type LanSettings } from '../network/linux/lan.ts'
import type { NicFilters } from './nic-filters.ts'
import { findProgram } from '../network/linux/programs.ts'
import type { GuestPort } from '../guest-port.ts'
import type { LanRoutes } from './lan-routes.ts'

type Nic = VmSpec['nics'][number]
type Options = {
  readonly peer: string
  readonly lan: LanSettings
  /** The projects whose operators may use the LAN. */
  readonly projects: readonly string[]
  readonly guests: () => GuestPort
  readonly note: (text: string) => void
}

const PROBE = 'add table bridge probe; add chain bridge probe own; add rule bridge probe own ct state new'

export class Links {
  readonly #options: Options
  #filters: Promise<NicFilters> | undefined
  #routes: Promise<LanRoutes> | undefined
  #tracksBridges: boolean | undefined

  constructor(options: Options) {
    this.#options = options
  }

  abilities(): Pick<Abilities, 'lan' | 'noFilter'> {
    const { isBridge, lacks } = findLan(this.#options.lan)
    const noFilter = hostBridges().length === 0 ? 'it has no bridge' : this.#whyNoFilter()
    const lan = { isBridge, projects: [...this.#options.projects], ...(lacks && { lacks }) }
    return { lan, ...(noFilter && { noFilter }) }
  }

  #whyNoFilter(): string | undefined {
    const nft = findProgram('nft')
    if (process.getuid?.() !== 0) return 'its peer does not run as root'
    if (nft === undefined) return 'it lacks nft: apt-get install nftables'
    this.#tracksBridges ??=
      spawnSync(...closingOthers(nft, ['--check', PROBE], { timeout: 5_000 })).status === 0
    return this.#tracksBridges
      ? undefined
      : 'its kernel cannot track connections on a bridge (nf_conntrack_bridge)'
  }

  /** Throws if this host cannot give a guest its NICs on the LAN, or their rules. */
  check({ name, nics }: VmSpec): void {
    const refuse = (why: string): never => {
      throw qemuFailure(name, why, { code: 'host-lacks' })
    }
    for (const nic of nics) {
      const lan = nic.kind === 'lan' ? findLan(this.#options.lan) : undefined
      if (lan?.lacks !== undefined) refuse(`its host cannot put it on the LAN: ${lan.lacks}`)
      if (!hasRules(nic)) continue
      const why = lan?.isBridge === false ? 'it has no bridge on its LAN' : this.#whyNoFilter()
      if (why !== undefined) refuse(`its host cannot filter its NIC: ${why}`)
    }
  }

  /** Returns the bridge that a NIC joins, or the host's NIC beside which it gets a macvlan or macvtap. */
  async linkOf(nic: Nic): Promise<{ bridge: string } | { parent: string }> {
    if (nic.bridge !== undefined) return { bridge: nic.bridge }
    const { isBridge, name } = findLan(this.#options.lan)
    if (isBridge) return { bridge: name }
    await (await import('./lan-shim.ts')).makeShim(name).catch((error: Error) => {
      this.#options.note(`this host cannot reach its own guests on the LAN: ${error.message}`)
    })
    return { parent: name }
  }

  /**
   * Returns a name for the bridge port of a VM's NIC. Rules match its beginning, so they hold from the first frame. Its
   * end is random, because Linux removes the port of an earlier start only after a delay.
   */
  portName(vm: VmId, index: number): string {
    return `${this.#prefixOf(vm)}${index}${randomUUID().slice(0, 3)}`
  }

  #prefixOf(vm: VmId): string {
    return `gwc${hash('sha256', `${this.#options.peer} ${vm}`).slice(0, 8)}`
  }

  /**
   * Puts the rules of a guest's NICs in force, in place of its earlier rules.
   * @param isRunning Whether the guest has its ports already.
   */
  async filter(vm: VmId, spec: VmSpec, isRunning: boolean): Promise<void> {
    if (!isRunning) this.#route(vm, spec)
    if (!spec.nics.some(isOnLink) || process.getuid?.() !== 0 || findProgram('nft') === undefined) return
    this.#filters ??= import('./nic-filters.ts').then(({ NicFilters }) => new NicFilters(this.#options.note))
    await (await this.#filters).set(this.#prefixOf(vm), spec, isRunning)
  }

  /** Keeps the rules and routes of a guest in force that an earlier process of this peer has started. */
  adopt(vm: VmId, spec: VmSpec): void {
    this.#route(vm, spec)
    if (spec.nics.some(hasRules))
      this.filter(vm, spec, true).catch((error: Error) => this.#options.note(error.message))
  }

  #route(vm: VmId, spec: VmSpec): void {
    if (!spec.nics.some(({ kind }) => kind === 'lan') || findLan(this.#options.lan).isBridge) return
    this.#routes ??= import('./lan-routes.ts').then(({ LanRoutes }) => new LanRoutes(this.#options.guests()))
    void this.#routes.then((routes) => routes.follow(vm, spec))
  }

  async close(): Promise<void> {
    for (const part of [await this.#filters, await this.#routes]) part?.close()
  }
}
