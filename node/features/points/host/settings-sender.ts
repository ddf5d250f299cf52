/**
 * Sends the settings of this host's VMs to the holders of their replicas as soon as they change (held-settings.ts). A
 * holder that a VM's rule has dropped gets them once more, because the VM can still be recovered from its replicas.
 *
 * Invariant: a holder counts as knowing settings only from its answer that they are synced until others are sent.
 */
import type { Clock } from '../../../../protocols/clock.ts'
import type { PeerId, VmId } from '../../../../protocols/ids.ts'
import type { Point, VmSettings } from '../../../../protocols/points.ts'
import type { Grant } from '../../../../storage/records.ts'
import { attempt, type Routine, Runner } from '../../../base/routine.ts'
import { backoffMs } from '../../../base/tasks.ts'
import type { Vms } from '../../../reconcile/vms.ts'
import type { Rpc } from '../../../rpc/rpc.ts'
import { ask } from '../../../toolkit/ask.ts'
import { settingsOf } from '../../../vm/settings.ts'
import { namedSpecOf, specOf } from '../../../vm/spec/stored-spec.ts'
import type { Holdings } from './holdings.ts'

type Ports = {
  readonly self: PeerId
  readonly clock: Clock
  readonly rpc: Pick<Rpc, 'call'>
  readonly vms: Pick<Vms, 'grants'>
  /** Returns the peers that have stored a replica of a VM under its present rule, each with the id of that point. */
  readonly receiptsOf: (vm: VmId) => readonly { readonly holder: PeerId; readonly point: string }[]
  /** Returns what a recovery point with this spec would record of the site's rule. */
  readonly homeOf: (spec: string) => Pick<Point, 'byDefault'>
  /** Has a VM's next scheduled recovery point made at once. */
  readonly hastenPoint: (vm: VmId) => void
}

type Content = Omit<VmSettings, 'nextPoint' | 'serial'>

/** What this process knows of one holder of one VM. */
type Told = {
  /** The JSON of the content to which the holder has answered last. It is undefined while that is in doubt. */
  answered: string | undefined
  /** Whether the holder runs a release that takes settings only as a part of a replica. */
  isOlder: boolean
  serial: number
  isSending: boolean
  failures: number
  notBeforeMs: number
}

const RETRY_MS_MIN = 1_000
const RETRY_MS_MAX = 10_000
/** The number of attempts after which a holder that the rule has dropped is given up. */
const DROPPED_ATTEMPTS_MAX = 60

export class SettingsSender {
  readonly #ports: Ports
  readonly #holdings: Holdings
  readonly #runner: Runner
  #told = new Map<VmId, Map<PeerId, Told>>()

  constructor(ports: Ports, holdings: Holdings) {
    this.#ports = ports
    this.#holdings = holdings
    this.#runner = new Runner(ports.clock)
  }

  stop(): void {
    this.#runner.stop()
  }

  /** Sends the settings that holders lack. It is called at each change of this host's VMs, and every second. */
  update(): void {
    const before = this.#told
    this.#told = new Map()
    for (const grant of this.#ports.vms.grants()) {
      const holders = this.#ports.receiptsOf(grant.vm).map(({ holder }) => holder)
      const told = before.get(grant.vm) ?? new Map<PeerId, Told>()
      if (grant.deleting || holders.length + told.size === 0) continue
      for (const holder of holders) if (!told.has(holder)) told.set(holder, untold())
      this.#told.set(grant.vm, told)
      const content = this.#contentOf(grant)
      for (const [holder, each] of told) {
        const isCurrent = each.answered === JSON.stringify(content)
        if (!holders.includes(holder) && (isCurrent || each.failures >= DROPPED_ATTEMPTS_MAX))
          told.delete(holder)
        else if (!isCurrent && !each.isSending && this.#ports.clock.nowMs() >= each.notBeforeMs)
          this.#runner.run(this.#send(grant, holder, each, content))
      }
    }
  }

  /** Returns whether a holder would start a VM that has `failover: site` with that setting. */
  knowsFailover(grant: Grant, holder: PeerId): boolean {
    const told = this.#told.get(grant.vm)?.get(holder)
    if (told?.isOlder !== true) return told?.answered === JSON.stringify(this.#contentOf(grant))
    const id = this.#ports.receiptsOf(grant.vm).find((each) => each.holder === holder)?.point ?? ''
    const replica = this.#holdings.find({ id, vm: grant.vm })?.point
    return replica !== undefined && specOf(replica).failover === 'site'
  }

  *#send(grant: Grant, holder: PeerId, told: Told, content: Content): Routine {
    const { clock, hastenPoint, self: host } = this.#ports
    const { epoch, vm } = grant
    const nextPoint = this.#holdings.nextPlace(vm, epoch).number
    const settings = { ...content, nextPoint, serial: ++told.serial }
    told.answered = undefined
    told.isSending = true
    const answer = yield* attempt(ask(this.#ports, holder, 'replica.settings', { vm, host, settings }))
    told.isSending = false
    told.isOlder = !answer.ok && answer.failure.code === 'UNSUPPORTED'
    if (told.isOlder || (answer.ok && answer.value.behind === undefined)) {
      told.answered = JSON.stringify(content)
      told.failures = 0
      if (told.isOlder && specOf(grant).failover === 'site' && !this.knowsFailover(grant, holder))
        hastenPoint(vm)
    } else {
      // After a restart this peer continues from the serial number that the holder has.
      if (answer.ok) told.serial = Math.max(told.serial, answer.value.behind ?? 0)
      told.notBeforeMs = clock.nowMs() + backoffMs(RETRY_MS_MIN, RETRY_MS_MAX, told.failures++)
    }
    this.#runner.soon('update', 0, () => this.update())
  }

  #contentOf(grant: Grant): Content {
    const { epoch, spec, vm, wanted } = grant
    const { byDefault } = this.#ports.homeOf(spec)
    return { vm, epoch, settings: settingsOf(namedSpecOf(grant)), wanted, ...(byDefault && { byDefault }) }
  }
}

const untold = (): Told => ({
  answered: undefined,
  isOlder: false,
  serial: 0,
  isSending: false,
  failures: 0,
  notBeforeMs: 0,
})
