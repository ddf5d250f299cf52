/**
 * Reads and writes the files through which the peer and a keeper (keeper.sh) coordinate a guest's fence, which freezes
 * the guest when its lease ends.
 */
import { constants } from 'node:fs'
import { open, readFile } from 'node:fs/promises'
import { isAlive, isStopped } from '../../../base/processes.ts'
import type { MachineFolder, Processes } from '../../common/machine-folder.ts'
import { because } from '../../../../protocols/causes.ts'

export type FenceState = {
  /**
   * Whether the keeper can freeze the guest when its lease ends. A keeper that an earlier release has started cannot.
   */
  readonly canFence: boolean
  /**
   * Whether the watcher process that enforces the guest's lease is running. It belongs to the keeper, the guest's
   * parent process.
   */
  readonly isFenced: boolean
  readonly isFrozen: boolean
}

/**
 * The reason why a guest that an earlier release has started gets neither a synchronous copy nor a fence, which would
 * freeze it when its lease ends.
 */
export const EARLIER = because(
  'needs-restart',
  'an earlier version of godwit has started it; restart or move it',
)

export const UNFENCED: FenceState = { canFence: true, isFenced: false, isFrozen: false }

/** Returns the state of a guest's fence, which freezes the guest when its lease ends. It never fails. */
export async function readFence(folder: MachineFolder, { guest, keeper }: Processes): Promise<FenceState> {
  const [[able], [pid = 0, startTime = 0]] = await Promise.all([
    numbersIn(folder.file('keeper')),
    numbersIn(folder.file('watcher')),
  ])
  const isFenced = pid > 0 && (await isAlive({ pid, startTime }))
  return { canFence: able === keeper.pid, isFenced, isFrozen: isFenced && (await isStopped(guest)) }
}

/**
 * Writes the end of a guest's lease to the fence file. The write is in place and of fixed length, so that a renewal
 * needs no space on a full disk and triggers no file system flush.
 */
export async function writeFence(folder: MachineFolder, untilMs: number | undefined): Promise<void> {
  const half = String(untilMs === undefined ? 'none' : Math.max(0, Math.floor(untilMs))).padStart(20)
  await using file = await open(folder.file('fence'), constants.O_WRONLY | constants.O_CREAT, 0o600)
  await file.write(`${half}${half}\n`, 0)
}

const numbersIn = async (path: string): Promise<number[]> =>
  (await readFile(path, 'latin1').catch(() => '')).split(' ').map(Number)
