/**
 * Reserves a name and capacity for VMs that move to this site. Its leader keeps each reservation until the move ends:
 *
 *   reserved ──the mesh's log does not have the move for RESERVATION_MS──▶ lapsed: the name is kept, the capacity is not
 *      ▲ └──────── the mesh's log has the end of the move, or never had it ────────┴──▶ released
 *      └── the destination renews it before it makes the disks ──┘
 *
 * Invariant: a VM is taken only where its name and capacity are reserved for it.
 */
import type { PeerId } from '../../../../protocols/ids.ts'
import { refuse } from '../../../../protocols/outcome.ts'
import type { Routine } from '../../../base/routine.ts'
import { isRecoveredSince, refusesVms } from '../../../state/mesh.ts'
import { hostsOf, logsOf, requestOf } from '../../../placement/hosts.ts'
import { place } from '../../../placement/place.ts'
import { proposeSite } from '../../../toolkit/logs.ts'
import type { Dependencies } from './outcome.ts'
import type { Params } from '../../../rpc/operations.ts'
import { withDiskSize } from '../../../state/access/quotas.ts'
import { whyResting } from '../../../state/sleep.ts'
import type { Loop } from '../../../toolkit/loops.ts'

/**
 * The time after which a reservation lapses if the mesh's log does not show its move. Either the source has not
 * committed its intent, or this site is cut off from the mesh's log.
 */
const RESERVATION_MS = 10 * 60_000
const REASONS_MAX = 64

export const RESERVATION_EXPIRY: Loop<{ moves: { reservations: Reservations } }> = {
  name: 'reservation-expiry',
  on: 'site-leader',
  due: ({ moves }) => moves.reservations.watched(),
  delayMs: 1_000,
  run: ({ moves }, m) => moves.reservations.expire(m),
}

export class Reservations {
  readonly #deps: Dependencies
  /** The time at which this leader first saw each reservation, keyed by move id. */
  readonly #seenMs = new Map<string, number>()

  constructor(deps: Dependencies) {
    this.#deps = deps
  }

  /** Chooses a host for an incoming VM, and reserves its name and capacity. Runs at the site's leader. */
  *reserve(params: Params<'move.reserve'>): Routine<{ host: PeerId }> {
    const { agreement } = this.#deps
    const { m, vm, name, spec, epoch } = params
    const known = agreement.site.state.reservations[vm]
    const hosts = hostsOf(logsOf(agreement), vm)
      .filter(({ id }) => params.host === null || id === params.host)
      .map((each) => {
        const why = refusesVms(agreement.mesh.state, each.id) || whyResting(agreement.site.state, each.id)
        return why === '' ? each : { ...each, available: false, why }
      })
    const placed =
      known?.m === m && known.lapsed !== true
        ? ({ ok: true, host: known.host } as const)
        : place({ ...requestOf(params), id: vm, isMove: true }, hosts)
    if (!placed.ok) refuse({ code: 'NO_HOST', vm: name, reasons: placed.reasons.slice(0, REASONS_MAX) })
    const { host } = placed
    const size = withDiskSize(agreement.site.state, params)
    yield* proposeSite(this.#deps, { kind: 'reserve', m, vm, name, spec, host, epoch, ...size })
    return { host }
  }

  /** Returns the ids of the moves that have a reservation, or had one at the last check. */
  watched(): string[] {
    const { agreement, whyCatchingUp } = this.#deps
    if (whyCatchingUp() !== undefined) return []
    return [...Object.values(agreement.site.state.reservations).map(({ m }) => m), ...this.#seenMs.keys()]
  }

  *expire(m: string): Routine {
    const { agreement, catchUp, clock } = this.#deps
    const held = Object.values(agreement.site.state.reservations).find((each) => each.m === m)
    if (held === undefined) return void this.#seenMs.delete(m)
    const { lapsed, vm } = held
    const move = agreement.mesh.state.moves[vm]
    const seenMs = this.#seenMs.get(m) ?? clock.nowMs()
    this.#seenMs.set(m, seenMs)
    const unreserve = { kind: 'unreserve', m, vm } as const
    // A recovery of the VM from its lost site ends the move, although the mesh's log never has its cancellation.
    const isOvertaken = move !== undefined && isRecoveredSince(move, held.epoch)
    if (isOvertaken || (move?.m === m && move.state === 'cancelled'))
      return void (yield* proposeSite(this.#deps, unreserve))
    if (move?.m === m || clock.nowMs() - seenMs <= RESERVATION_MS) return
    if (!lapsed) {
      yield* proposeSite(this.#deps, { ...unreserve, keepsName: true })
      return
    }
    // The reserved VM name is released only when it is certain that the mesh's log lacks the move.
    yield* catchUp('mesh')
    if (agreement.mesh.state.moves[vm]?.m !== m) yield* proposeSite(this.#deps, unreserve)
  }

  /** Renews a move's reservation if it has lapsed. Runs at the destination host. */
  *renew(params: Omit<Params<'move.reserve'>, 'host' | 'bytes' | 'diskMiB'>): Routine {
    const { agreement, self } = this.#deps
    const held = agreement.site.state.reservations[params.vm]
    if (held?.m === params.m && held.lapsed !== true) return
    const size = withDiskSize(agreement.site.state, held ?? params)
    yield* proposeSite(this.#deps, { kind: 'reserve', ...params, host: self, ...size })
  }
}
