/** How a contract suite waits for a condition, in real or virtual time, with a timeout. */
import assert from 'node:assert/strict'
import { setTimeout as sleep } from 'node:timers/promises'
import type { World } from '../../simulator/world.ts'

export type Until = (condition: () => boolean, ms: number) => Promise<void>

export const realUntil: Until = async (condition, ms) => {
  const deadline = performance.now() + ms
  while (!condition()) {
    assert(performance.now() < deadline, `not within ${ms} ms`)
    await sleep(1)
  }
}

export const worldUntil =
  (world: World): Until =>
  async (condition, ms) => {
    const deadline = world.nowMs + ms
    while (!condition() && world.nowMs < deadline) world.run(world.nowMs + 1)
    assert(condition(), `not within ${ms} virtual ms`)
  }

export { outcomeOf } from '../../node/drivers/contract/host.ts'
