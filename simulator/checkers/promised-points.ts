/**
 * Checks that no chunk of a promised recovery point is lost. A peer promises a point by listing it. The promise ends
 * when:
 *
 * - an operator deletes the point or its kept copy;
 * - the point's lifetime is over, and it is neither the holder's newest point nor its newest replica;
 * - the point is automatic and of no more use;
 * - another peer has taken the point over.
 */
import { type Holding, imagesIn } from '../../node/features/points/host/holdings.ts'
import { comparePoints } from '../../protocols/points.ts'
import { chunkAt, chunkCount } from '../../storage/images/manifest.ts'
import type { Cluster } from '../cluster.ts'
import type { SimHost } from '../host.ts'
import { Violation } from '../scenario.ts'

type Promised = Map<string, { readonly holding: Holding; readonly sinceMs: number }>

export class PromisedPoints {
  /** The ids of the recovery points whose deletion an operator has asked for. */
  readonly deleted = new Set<string>()
  readonly #cluster: Cluster
  readonly #shortestMs: number
  readonly #byHost = new Map<SimHost, Promised>()
  /** The inputs of each host's last check. The check is skipped while they are unchanged. */
  readonly #seen = new Map<SimHost, readonly unknown[]>()

  /** @param shortestMs The shortest lifetime that any retention rule of the scenario gives a recovery point. */
  constructor(cluster: Cluster, shortestMs: number) {
    this.#cluster = cluster
    this.#shortestMs = shortestMs
  }

  /**
   * Marks as deleted the recovery points that a forced prune may remove: those that no operator has asked for. A prune
   * spares snapshots, replicas and scheduled points that are due to stay.
   */
  notePrune(): void {
    for (const host of this.#cluster.hosts) {
      if (host.node === undefined) continue
      const { points, vms } = host.node.context
      const { holdings } = points
      for (const { keepMs = Infinity, point, role, storedMs } of holdings
        .vms()
        .flatMap((vm) => holdings.of(vm))) {
        const isOver =
          vms.grantOf(point.vm) === undefined && holdings.uptimeMs() - storedMs > keepMs - SLACK_MS
        if (role === 'own' && point.snapshot === undefined && (point.cause !== 'schedule' || isOver))
          this.deleted.add(point.id)
      }
    }
  }

  /** @throws Violation if a host has dropped a promised recovery point, or lacks data of such a point. */
  check(): void {
    for (const host of this.#cluster.hosts) {
      const holdings = host.node?.context.points.holdings
      const lists = holdings?.vms().map((vm) => holdings.of(vm)) ?? []
      const now = [host.chunks, host.chunks.losses, host.manifests, host.manifests.losses, holdings, ...lists]
      const before = this.#seen.get(host)
      if (before?.length === now.length && now.every((each, at) => each === before[at])) continue
      this.#seen.set(host, now)
      if (holdings !== undefined) this.#update(host, lists.flat())
      for (const { holding } of this.#byHost.get(host)?.values() ?? []) checkWhole(host, holding)
    }
  }

  #update(host: SimHost, listed: readonly Holding[]): void {
    const { nowMs } = this.#cluster.world
    const before = this.#byHost.get(host) ?? new Map()
    const after: Promised = new Map(
      listed.map((holding) => [
        holding.point.id,
        { holding, sinceMs: before.get(holding.point.id)?.sinceMs ?? nowMs },
      ]),
    )
    this.#byHost.set(host, after)
    for (const [id, { holding, sinceMs }] of before as Promised) {
      if (after.has(id) || this.deleted.has(id) || holding.role === 'kept') continue
      const { cause, name, vm } = holding.point
      const isTakenOver =
        holding.role === 'own' &&
        [...this.#byHost.values()].some((other) => other.get(id)?.holding.role === 'own')
      const isOver = holding.keepMs !== undefined && nowMs - sinceMs >= this.#shortestMs - SLACK_MS
      const hasNewer = listed.some(
        ({ point, role }) =>
          point.vm === vm &&
          isAfter(point, holding.point) &&
          (holding.role !== 'replica' || role === 'replica'),
      )
      if (!isTakenOver && !(isOver && hasNewer) && !isOfNoMoreUse(holding, listed))
        throw new Violation(
          'promised',
          `${host.terms.name} has dropped a point of ${name} (${cause}) after ${Math.round(nowMs - sinceMs)} ms`,
        )
    }
  }
}

/** The tolerance for the delay between the timestamp in a record and the sync of that record. */
const SLACK_MS = 1_000

/**
 * Returns whether an automatic recovery point may be dropped early. That is so if it has served its purpose and the VM
 * has a later point, or if a later point records the same kind of event.
 */
function isOfNoMoreUse({ keepMs, point, role }: Holding, listed: readonly Holding[]): boolean {
  if (role !== 'own' || point.snapshot !== undefined) return false
  const later = listed.filter((each) => each.point.vm === point.vm && isAfter(each.point, point))
  if (keepMs === 0) return later.length > 0
  return (
    ['restore', 'move', 'kept'].includes(point.cause) &&
    later.some((each) => each.point.cause === point.cause)
  )
}

const isAfter = (a: Holding['point'], b: Holding['point']): boolean => comparePoints(a, b) > 0

function checkWhole({ chunks, disks, manifests, terms }: SimHost, { copy, point }: Holding): void {
  if (copy !== undefined && !disks.keptCopies().some(({ name }) => name === copy)) return
  const held = chunks.held()
  for (const image of imagesIn(point)) {
    const manifest = manifests.peek(image)
    const ids =
      manifest && Array.from({ length: chunkCount(manifest) }, (_, index) => chunkAt(manifest, index))
    if (ids?.every((id) => id === undefined || held.has(id)) === true) continue
    const what = manifest === undefined ? 'a manifest' : 'a chunk'
    throw new Violation(
      'promised',
      `${terms.name} lacks ${what} of a point of ${point.name} (${point.cause})`,
    )
  }
}
