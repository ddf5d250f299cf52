/** Follows a mesh through a fault, and measures when each of several conditions becomes true and stays true. */
import type { MeasureKey } from './measures.ts'
import type { Notes } from './notes.ts'
import type { Scene } from './scene.ts'
import { meshLeader, seesAllGone, sitesWithoutLeader, trouble, vmsDown } from './watch.ts'

const STEP_MS = 100
/** A condition that holds for this long is considered stable. */
const CALM_MS = 2_000

type Condition = (scene: Scene) => boolean

export const hasLeader: Condition = (scene) => meshLeader(scene) !== undefined
export const sitesHaveLeaders: Condition = (scene) => sitesWithoutLeader(scene).length === 0
export const vmsRun: Condition = (scene) => vmsDown(scene).length === 0
export const showsAllGone: Condition = seesAllGone
export const isWell: Condition = (scene) => trouble(scene) === ''

/** The conditions that are checked less often, because they are costly to evaluate and take seconds to change. */
const RARE: ReadonlySet<Condition> = new Set([isWell, showsAllGone])
const RARELY = 5

/**
 * Runs the simulation until all conditions are stable, for at least `minMs` and at most `maxMs`. Records for each
 * condition the time from which it held without interruption.
 */
export function follow(
  scene: Scene,
  notes: Notes,
  conditions: Partial<Record<MeasureKey, Condition>>,
  { minMs = 0, maxMs }: { readonly minMs?: number; readonly maxMs: number },
): void {
  const startMs = scene.world.nowMs
  const since = new Map<string, number>()
  let leader = meshLeader(scene)
  for (let step = 0; ; step++) {
    const ms = scene.world.nowMs - startMs
    for (const [key, holds] of Object.entries(conditions)) {
      if (RARE.has(holds) && step % RARELY > 0) continue
      if (!holds(scene)) since.delete(key)
      else if (!since.has(key)) since.set(key, ms)
    }
    const leads = meshLeader(scene)
    if (leads !== leader)
      notes.moment(leads === undefined ? 'The mesh has no leader.' : `${leads.terms.name} leads the mesh.`)
    leader = leads
    const isCalm = Object.keys(conditions).every((key) => ms - (since.get(key) ?? ms) >= CALM_MS)
    if (ms >= maxMs || (ms >= minMs && isCalm)) break
    scene.run(STEP_MS)
  }
  for (const key of Object.keys(conditions) as MeasureKey[]) notes.time(key, since.get(key))
}

/**
 * Runs the simulation until `isOver` returns true. Returns how long that took (`undefined` after `maxMs`), and the
 * longest period in which `holds` was false.
 */
export function longestWithout(
  scene: Scene,
  holds: Condition,
  isOver: () => boolean,
  maxMs: number,
): { readonly tookMs: number | undefined; readonly longestMs: number } {
  const startMs = scene.world.nowMs
  let sinceMs = startMs
  let longestMs = 0
  while (!isOver()) {
    if (scene.world.nowMs - startMs >= maxMs) return { tookMs: undefined, longestMs }
    scene.run(STEP_MS)
    if (holds(scene)) sinceMs = scene.world.nowMs
    longestMs = Math.max(longestMs, scene.world.nowMs - sinceMs)
  }
  return { tookMs: scene.world.nowMs - startMs, longestMs }
}
