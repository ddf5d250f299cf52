/**
 * Keeps the newest settings of each VM of which this peer holds replicas. Settings are the keys of a spec that are not
 * hardware, such as the name and the protection rule, and the VM's wanted state. The VM's host sends them at each change
 * (settings-sender.ts), so they may be a whole rpo newer than the newest replica.
 *
 * Every reader of that replica gets it with these settings, so they hold for every way to start the VM from it.
 *
 * Invariant: no stored point is changed, and older replicas keep the settings of their time.
 */
import { codec } from '../../../../protocols/codec.ts'
import { compareEpochs } from '../../../../protocols/epoch.ts'
import type { VmId } from '../../../../protocols/ids.ts'
import { refuse } from '../../../../protocols/outcome.ts'
import { type Point, type VmSettings, vmSettings } from '../../../../protocols/points.ts'
import { key } from '../../../../storage/keyspace.ts'
import type { Store } from '../../../../storage/store.ts'
import { type Routine, waitFor } from '../../../base/routine.ts'
import { withSettings } from '../../../vm/settings.ts'
import { specOf } from '../../../vm/spec/stored-spec.ts'
import type { Holdings } from './holdings.ts'

const settingsRecord = codec('settings', vmSettings)

export class HeldSettings {
  readonly #store: Store
  readonly #holdings: Holdings
  readonly #records = new Map<VmId, VmSettings>()

  constructor(store: Store, holdings: Holdings) {
    this.#store = store
    this.#holdings = holdings
    for (const [, value] of store.recovered(key('settings'))) {
      const record = settingsRecord.decode(value)
      this.#records.set(record.vm, record)
    }
  }

  /**
   * Syncs the settings of a VM, unless this peer has some with the same serial number or a higher one.
   * @returns That number, if it has.
   */
  *put(told: VmSettings): Routine<{ behind?: number }> {
    const { vm } = told
    const newest = this.#newestReplica(vm) ?? refuse({ code: 'NOT_FOUND', what: 'replica', name: vm })
    const known = this.#records.get(vm)
    const order =
      known === undefined ? 1 : compareEpochs(told.epoch, known.epoch) || told.serial - known.serial
    if (known !== undefined && order <= 0) return { behind: known.serial }
    if (withSettings(newest, told.settings) === undefined)
      refuse({
        code: 'FRAME_INVALID',
        at: 'replica.settings',
        expected: 'settings that this version supports',
      })
    // The record takes effect before it is synced, so that a late request cannot be written after it.
    this.#records.set(vm, told)
    const value = settingsRecord.encode(told)
    yield* waitFor((done) =>
      this.#store.write([{ kind: 'put', key: key('settings', vm), value }], true, done),
    )
    return {}
  }

  /** Returns the settings that a VM's host has sent, unless the VM's newest replica comes from a later host. */
  of(vm: VmId): VmSettings | undefined {
    const record = this.#records.get(vm)
    const newest = record && this.#newestReplica(vm)
    return record && newest && compareEpochs(record.epoch, newest.epoch) >= 0 ? record : undefined
  }

  /** Returns a VM's newest replica with the VM's newest settings, and any other point as it is. */
  applyTo(point: Point): Point {
    const told = this.of(point.vm)
    if (told === undefined || this.#newestReplica(point.vm)?.id !== point.id || isLater(point, told))
      return point
    const spec = withSettings(point, told.settings)
    if (spec === undefined) return point
    const { byDefault: _, ...rest } = point
    const { byDefault } = told
    return { ...rest, name: specOf({ spec }).name, spec, ...(byDefault && { byDefault }) }
  }

  /** Returns whether a VM is wanted stopped, or undefined if its host has not said so, or a later replica contradicts it. */
  isStopped(vm: VmId): boolean | undefined {
    const told = this.of(vm)
    const newest = this.#newestReplica(vm)
    if (told === undefined || newest === undefined) return undefined
    if (told.wanted === 'running') return false
    return newest.guest !== 'off' && isLater(newest, told) ? undefined : true
  }

  /** Deletes the settings of VMs of which this peer holds no replica any more. */
  forgetUnheld(): void {
    for (const vm of this.#records.keys()) {
      if (this.#newestReplica(vm) !== undefined) continue
      this.#records.delete(vm)
      this.#store.write([{ kind: 'del', key: key('settings', vm) }], false, () => {})
    }
  }

  #newestReplica(vm: VmId): Point | undefined {
    return this.#holdings.of(vm).findLast(({ role }) => role === 'replica')?.point
  }
}

/** Whether a point was begun after the settings were sent. Its own are then at least as new, also if a message was lost. */
const isLater = (point: Point, told: VmSettings): boolean =>
  (compareEpochs(point.epoch, told.epoch) || point.number - told.nextPoint) > 0
