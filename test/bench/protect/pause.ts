/**
 * What an operator waits for, with one real peer and a guest that counts every 10 ms and writes to its disk: the guest's pause for a
 * point without memory and freeze, and the time from the request for a restore or a copy to the first count of the new guest.
 */
import { statSync } from 'node:fs'
import { join } from 'node:path'
import { setTimeout as sleep } from 'node:timers/promises'
import { poll } from '../../../node/drivers/common/waits.ts'
import type { Method } from '../../../node/rpc/operations.ts'
import { createGuest, finished, printed } from '../../e2e/guests.ts'
import { Mesh, names, type Peer } from '../../e2e/support.ts'
import { buildGuestImage } from '../../guest/guest.ts'

const MIB = 1024 ** 2
const TICK_MS = 10
/** The guest writes meanwhile, so that each point has changes. */
const BETWEEN_MS = 500
const START_MS = 60_000

/** Medians, but for `longestPauseMs`. A pause is the longest time between two counts, less the 10 ms that they take anyway. */
export type PauseFigures = {
  readonly pauseMs: number
  readonly longestPauseMs: number
  /** The same without a point: what this machine adds. */
  readonly idlePauseMs: number
  readonly restoreMs: number
  readonly copyMs: number
}

export async function measurePause({ points = 9, starts = 3 } = {}): Promise<PauseFigures> {
  const mesh = new Mesh()
  try {
    const crane = await mesh.peer('crane', 'harbour', { driver: 'tcg' })
    await mesh.form(crane)
    const run = async (method: Method, params: object): Promise<void> => {
      const { error } = await finished(
        mesh,
        crane,
        (await mesh.ask<{ job: string }>(crane, method, params)).job,
      )
      if (error !== '') throw new Error(error)
    }
    const path = join(mesh.folder, 'guest.raw')
    await buildGuestImage(path, { bytes: 256 * MIB, randomBytes: 32 * MIB, seed: 1, busy: 'disk' })
    await run('image.import', { name: 'guest', path })
    const { id } = await createGuest(mesh, crane, 'web', 'guest', '64MiB')
    const log = join(crane.folder, 'machines', id, 'serial.log')
    const idle: number[] = []
    const pauses: number[] = []
    const restores: number[] = []
    const copies: number[] = []
    for (let n = 0; n < points; n++) {
      idle.push(await pauseDuring(log, () => sleep(BETWEEN_MS)))
      pauses.push(await pauseDuring(log, () => run('vm.snapshot', { name: 'web', freeze: false })))
    }
    for (let n = 0; n < starts; n++) {
      restores.push(await untilBoot(crane, () => run('vm.restore', { name: 'web', point: 'snap1' })))
      copies.push(await untilBoot(crane, () => run('vm.copy', { name: 'web', as: `copy-${n}` })))
      await mesh.ask(crane, 'vm.stop', { name: `copy-${n}`, kill: true })
    }
    return {
      pauseMs: median(pauses),
      longestPauseMs: Math.round(Math.max(...pauses)),
      idlePauseMs: median(idle),
      restoreMs: median(restores),
      copyMs: median(copies),
    }
  } finally {
    await mesh.close()
  }
}

async function pauseDuring(log: string, work: () => Promise<unknown>): Promise<number> {
  let bytes = statSync(log).size
  let grewMs = performance.now()
  let longestMs = 0
  const timer = setInterval(() => {
    const { size } = statSync(log)
    const nowMs = performance.now()
    longestMs = Math.max(longestMs, nowMs - grewMs)
    if (size !== bytes) [bytes, grewMs] = [size, nowMs]
  }, 1)
  await work().finally(() => clearInterval(timer))
  return Math.max(0, longestMs - TICK_MS)
}

/** Until one more guest of the host has booted and counted. */
async function untilBoot(peer: Peer, work: () => Promise<void>): Promise<number> {
  const booted = (): number =>
    names(join(peer.folder, 'machines'))
      .filter((name) => !name.includes('.'))
      .flatMap((vm) => printed(peer, vm).slice(0, -1))
      .filter(({ kind }) => kind === 'boot').length
  const before = booted()
  const beganMs = performance.now()
  const timed = async (): Promise<number> => {
    if (!(await poll(START_MS, () => booted() > before))) throw new Error('no guest has started')
    return performance.now() - beganMs
  }
  return (await Promise.all([timed(), work()]))[0]
}

const median = (values: readonly number[]): number =>
  Math.round(values.toSorted((a, b) => a - b)[values.length >> 1] ?? 0)
