/** Makes new copies on the standby: downloads a point, and has the driver make disks of it. A request waits for that for COPY_OPEN_MS. */
import type { Failure } from '../../../../protocols/errors.ts'
import type { PeerId, VmId } from '../../../../protocols/ids.ts'
import { COPY_OPEN_MS } from '../../../../protocols/limits.ts'
import { type Done, failed, ok } from '../../../../protocols/outcome.ts'
import type { Point } from '../../../../protocols/points.ts'
import type { Tasks } from '../../../base/tasks.ts'
import { pairOf } from '../../../state/pair-status.ts'
import type { StandbyPorts } from './ports.ts'

type Making = {
  readonly copy: string
  state: 'fetching' | 'creating' | 'made' | Failure
  release(): void
}

export class NewCopies {
  readonly #ports: StandbyPorts
  readonly #tasks: Tasks
  readonly #makings = new Map<VmId, Making>()

  constructor(ports: StandbyPorts, tasks: Tasks) {
    this.#ports = ports
    this.#tasks = tasks
  }

  get isBusy(): boolean {
    return this.#makings.size > 0
  }

  hasMade(vm: VmId, copy: string): boolean {
    const making = this.#makings.get(vm)
    return making?.copy === copy && making.state === 'made' && this.#ports.copies.of(vm)?.id === copy
  }

  make(
    vm: VmId,
    copy: string,
    point: Point | undefined,
    from: PeerId,
    done: Done<'made' | 'missing' | 'making'>,
  ): void {
    const earlier = this.#makings.get(vm)
    if (earlier?.state !== 'creating' && (earlier?.copy !== copy || earlier.state === 'made')) this.#end(vm)
    const making = this.#makings.get(vm) ?? (point?.vm === vm ? this.#begin(copy, point, from) : undefined)
    if (making === undefined) return done(ok('missing'))
    const isOver = (): boolean => making.state !== 'fetching' && making.state !== 'creating'
    this.#tasks.until(COPY_OPEN_MS, isOver, () => {
      const { state } = making
      if (typeof state === 'string') return done(ok(this.hasMade(vm, copy) ? 'made' : 'making'))
      if (this.#makings.get(vm) === making) this.#end(vm)
      done(failed(state))
    })
  }

  /** Those that the site's log no longer names, or that are in use. */
  endAbandoned(): void {
    const { self, site } = this.#ports
    for (const [vm, { copy, state }] of this.#makings) {
      const record = site.state.vms[vm]
      const pair = record && pairOf(record)
      const isNamed = pair?.standby === self && pair.copy === copy && pair.state === 'behind'
      if (!isNamed && state !== 'creating') this.#end(vm)
    }
  }

  #begin(copy: string, point: Point, from: PeerId): Making {
    const { vm } = point
    const making: Making = { copy, state: 'fetching', release: () => {} }
    this.#makings.set(vm, making)
    const fetched: Done<void> = (outcome) => {
      const record = this.#ports.site.state.vms[vm]
      if (!outcome.ok) return void (making.state = outcome.failure)
      // The earlier copy may have been taken meanwhile.
      if (this.#makings.get(vm) !== making || record?.host !== from) return
      making.state = 'creating'
      this.#ports.copies.create(copy, point, (made) => void (making.state = made.ok ? 'made' : made.failure))
    }
    const download = this.#ports.fetch(point, from, this.#tasks.guard(fetched))
    making.release = () => download.release()
    return making
  }

  #end(vm: VmId): void {
    const making = this.#makings.get(vm)
    this.#makings.delete(vm)
    making?.release()
  }
}
