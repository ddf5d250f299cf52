/** The files through which the peer and a keeper agree on a guest's fence (keeper.sh). */
import { constants } from 'node:fs'
import { open, readFile } from 'node:fs/promises'
import { isAlive, isStopped } from '../../../base/processes.ts'
import type { MachineFolder, Processes } from '../../common/machine-folder.ts'

export type FenceState = {
  /** False for a keeper that an earlier version has started. */
  readonly canFence: boolean
  /** The keeper's watcher runs. */
  readonly isFenced: boolean
  readonly isFrozen: boolean
}

/** Why a guest gets neither a fence nor a copy. */
export const EARLIER = 'an earlier version of godwit has started it; restart or move it'

export const UNFENCED: FenceState = { canFence: true, isFenced: false, isFrozen: false }

/** Never fails. */
export async function readFence(folder: MachineFolder, { guest, keeper }: Processes): Promise<FenceState> {
  const [[able], [pid = 0, startTime = 0]] = await Promise.all([
    numbersIn(folder.file('keeper')),
    numbersIn(folder.file('watcher')),
  ])
  const isFenced = pid > 0 && (await isAlive({ pid, startTime }))
  return { canFence: able === keeper.pid, isFenced, isFrozen: isFenced && (await isStopped(guest)) }
}

/** In place and always of one length, so that a renewal needs no room on a full disk, and makes no file system flush. */
export async function writeFence(folder: MachineFolder, untilMs: number | undefined): Promise<void> {
  const half = String(untilMs === undefined ? 'none' : Math.max(0, Math.floor(untilMs))).padStart(20)
  await using file = await open(folder.file('fence'), constants.O_WRONLY | constants.O_CREAT, 0o600)
  await file.write(`${half}${half}\n`, 0)
}

const numbersIn = async (path: string): Promise<number[]> =>
  (await readFile(path, 'latin1').catch(() => '')).split(' ').map(Number)
