/**
 * Maintains `restart.json` in the data folder, which names the process that keeps this peer drained while restarting it
 * (node/cluster/peers/restart-turn.ts). If that process is gone, for example because the whole host restarted, the peer
 * ends the drain itself, so that the other peers of its site do not wait indefinitely. A failed restart sets `failed`
 * instead, and the other peers then wait for an operator.
 */
import { closeSync, fsyncSync, openSync, readFileSync, renameSync, rmSync, writeFileSync } from 'node:fs'
import { join } from 'node:path'
import type { Log } from '../../base/log.ts'
import { isAlive, type ProcessId, statFields } from '../../base/processes.ts'
import type { Peer } from './peer.ts'

type Holder = ProcessId & { readonly failed: boolean }

const LOOK_MS = 5_000

const restartFile = (dataDir: string): string => join(dataDir, 'restart.json')

/** Returns the process that restart.json names, or undefined if the file is missing or invalid. */
export function readHolder(dataDir: string): Holder | undefined {
  try {
    const { pid, startTime, failed } = JSON.parse(
      readFileSync(restartFile(dataDir), 'utf8'),
    ) as Partial<Holder>
    return { pid: Number(pid), startTime: Number(startTime), failed: failed === true }
  } catch {
    return undefined
  }
}

/**
 * Records this process in restart.json. The file is synced, because it must survive a power cut as the drain in the
 * Raft log does.
 * @throws Error when the folder cannot be written.
 */
export function writeHolder(dataDir: string, failed: boolean): void {
  const startTime = Number(statFields(readFileSync('/proc/self/stat', 'latin1'))[19])
  const file = restartFile(dataDir)
  const fresh = `${file}.${process.pid}`
  writeFileSync(fresh, JSON.stringify({ pid: process.pid, startTime, failed }), { mode: 0o600, flush: true })
  renameSync(fresh, file)
  const folder = openSync(dataDir, 'r')
  try {
    fsyncSync(folder)
  } finally {
    closeSync(folder)
  }
}

export const removeHolder = (dataDir: string): void => rmSync(restartFile(dataDir), { force: true })

/** Watches restart.json until `stop`, and undoes this peer's drain if the process that was restarting it has died. */
export function endLostRestarts(peer: Peer, dataDir: string, log: Log): { stop(): void } {
  let isAsking = false
  const look = async (): Promise<void> => {
    const holder = readHolder(dataDir)
    if (holder === undefined || holder.failed || isAsking || !peer.ready() || (await isAlive(holder))) return
    isAsking = true
    peer.ask('peer.drain', { name: 'self', undo: true, dryRun: false }, (outcome) => {
      isAsking = false
      // If ending this peer's drain has failed, for example for lack of a leader, the next check of restart.json
      // retries.
      if (!outcome.ok) return
      log.info(
        { pid: holder.pid },
        'godwit peer restart did not end in order: this peer may have votes and VMs again',
      )
      removeHolder(dataDir)
    })
  }
  const timer = setInterval(() => void look(), LOOK_MS)
  timer.unref()
  return { stop: () => clearInterval(timer) }
}
