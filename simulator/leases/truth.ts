/**
 * The checker of the model, on true time. After every event at most one guest runs, and a guest writes only to a disk
 * that has every acknowledged write. The exceptions:
 *
 *   the second after a suspend   a guest whose lease has ended may run, and completes no write that another guest lacks
 *   after a `--force`            neither rule applies until the hosts agree again; checks resume from there
 */
import type { SiteCommand } from '../../node/state/site-machine.ts'
import type { SiteState, SiteVm } from '../../node/state/site.ts'
import { compareEpochs } from '../../protocols/epoch.ts'
import { Violation } from '../scenario.ts'
import type { Disk } from './driver.ts'
import type { Log } from './logs.ts'
import { type Machine, WAKE_MS } from './machine.ts'
import type { Site } from './site.ts'
import { VM } from './vm.ts'

export class Truth {
  /**
   * The number of times that a guest was frozen. A freeze is counted when the guest's lease deadline (its fence) is
   * next moved or lifted.
   */
  freezes = 0
  readonly #site: Site
  #writes = 0
  /**
   * The number of the last acknowledged write. It is undefined after a `--force`, when the next write sets a new
   * baseline.
   */
  #acknowledged: number | undefined = 0
  #isForced = false

  constructor(site: Site) {
    this.#site = site
  }

  get isUnwritten(): boolean {
    return this.#writes === 0
  }

  /**
   * Checks that at most one guest runs, and lets each running guest write.
   * @throws Violation
   */
  check(): void {
    const { hosts, world } = this.#site
    if (this.#isForced && this.#isAgreed()) {
      world.record('the hosts agree again')
      this.#isForced = false
      this.#acknowledged = undefined
    }
    let other: Machine | undefined
    for (const host of hosts) {
      if (!host.driver.runs) continue
      if (this.#isForced || (host.driver.isOverdue && world.nowMs - host.wokeMs < WAKE_MS)) continue
      if (other !== undefined) throw new Violation('one owner', `it runs on ${other.name} and ${host.name}`)
      other = host
    }
    for (const { driver } of hosts) if (driver.runs) driver.write()
  }

  /**
   * Acknowledges a write to a disk.
   * @returns The number of the write.
   * @throws Violation if the disk lacks the last acknowledged write.
   */
  acknowledge({ name }: Machine, { last }: Disk): number {
    if (!this.#isForced && last !== (this.#acknowledged ?? last))
      throw new Violation('no lost write', `${this.#acknowledged} was acknowledged, and ${name} has ${last}`)
    return (this.#acknowledged = ++this.#writes)
  }

  /** Returns the disk of a VM that an operator has restored to a recovery point. */
  restore(origin: string): Disk {
    return { last: (this.#acknowledged = ++this.#writes), origin }
  }

  force(): void {
    this.#isForced = true
    this.#site.moment('forced')
  }

  committed({ generation }: Log, entry: SiteCommand, before: SiteState, after: SiteState): void {
    const command = entry.kind === 'vm-transition' ? entry.step : entry
    const was = before.vms[VM.id] as SiteVm
    const { epoch, host, pair } = after.vms[VM.id] as SiteVm
    if (was.pair === pair && was.epoch === epoch) return
    const place = `${this.#site.machine(host)?.name} ${epoch.join('.')}`
    this.#site.world.record(`log ${generation}: ${command.kind}, ${place}, ${pair?.state} ${pair?.n}`)
    if (command.kind !== 'pair-take') return
    if (command.force === true) this.force()
    else this.#site.moment('taken over')
  }

  /**
   * Returns whether all peers have applied the same log, and the only host with a grant has the disks and the lease
   * deadline (fence) that this log asks for.
   */
  #isAgreed(): boolean {
    const { hosts, logs, machines } = this.#site
    const log = machines[0]?.log
    if (!machines.every((each) => each.log === log && each.peer?.isCaughtUp === true)) return false
    const { epoch, host, pair } = logs.record
    return hosts.every(({ driver, grant, id, peer }) => {
      if (peer?.reconciler.isWriting === true) return false
      if (id !== host) return grant === undefined
      const isArmed = pair?.state === 'armed' && compareEpochs(pair.epoch, epoch) === 0
      return peer?.reconciler.hasDisks === true && (!isArmed || driver.guest?.fenceMs !== undefined)
    })
  }
}
