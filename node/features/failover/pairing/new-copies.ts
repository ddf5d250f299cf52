/**
 * Creates new synchronous copies on the standby: downloads a recovery point, and has the driver make disks from it. A
 * request waits up to COPY_OPEN_MS for the result.
 */
import type { Failure } from '../../../../protocols/errors.ts'
import type { PeerId, VmId } from '../../../../protocols/ids.ts'
import { COPY_OPEN_MS } from '../../../../protocols/limits.ts'
import { refuse } from '../../../../protocols/outcome.ts'
import type { Point } from '../../../../protocols/points.ts'
import { poll, type Routine, type Runner, waitFor } from '../../../base/routine.ts'
import { pairOf } from '../../../state/pair-status.ts'
import type { StandbyPorts } from './ports.ts'

type Making = {
  readonly copy: string
  state: 'fetching' | 'creating' | 'made' | Failure
  download?: { release(): void }
}

export class NewCopies {
  readonly #ports: StandbyPorts
  readonly #runner: Runner
  readonly #makings = new Map<VmId, Making>()

  constructor(ports: StandbyPorts, runner: Runner) {
    this.#ports = ports
    this.#runner = runner
  }

  get isBusy(): boolean {
    return this.#makings.size > 0
  }

  hasMade(vm: VmId, copy: string): boolean {
    const making = this.#makings.get(vm)
    return making?.copy === copy && making.state === 'made' && this.#ports.copies.of(vm)?.id === copy
  }

  *make(
    vm: VmId,
    copy: string,
    point: Point | undefined,
    from: PeerId,
  ): Routine<'made' | 'missing' | 'making'> {
    const earlier = this.#makings.get(vm)
    if (earlier?.state !== 'creating' && (earlier?.copy !== copy || earlier.state === 'made')) this.#end(vm)
    const making = this.#makings.get(vm) ?? (point?.vm === vm ? this.#begin(copy, point, from) : undefined)
    if (making === undefined) return 'missing'
    yield* poll(COPY_OPEN_MS, () => making.state !== 'fetching' && making.state !== 'creating')
    const { state } = making
    if (typeof state === 'string') return this.hasMade(vm, copy) ? 'made' : 'making'
    if (this.#makings.get(vm) === making) this.#end(vm)
    refuse(state)
  }

  /**
   * Releases the downloads for new synchronous copies that the site's log does not name any more, or that have already
   * caught up.
   */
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
    const making: Making = { copy, state: 'fetching' }
    this.#makings.set(point.vm, making)
    this.#runner.run(this.#create(making, point, from), (outcome) => {
      if (!outcome.ok) making.state = outcome.failure
    })
    return making
  }

  *#create(making: Making, point: Point, from: PeerId): Routine {
    const { copies, site } = this.#ports
    yield* waitFor((done) => (making.download = this.#ports.fetch(point, from, done)))
    // The state is checked again, because during the download this host may have taken the VM over, using its earlier
    // synchronous copy.
    if (this.#makings.get(point.vm) !== making || site.state.vms[point.vm]?.host !== from) return
    making.state = 'creating'
    yield* waitFor((done) => copies.create(making.copy, point, done))
    making.state = 'made'
  }

  #end(vm: VmId): void {
    const making = this.#makings.get(vm)
    this.#makings.delete(vm)
    making?.download?.release()
  }
}
