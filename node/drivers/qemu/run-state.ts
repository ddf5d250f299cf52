/**
 * Derives a guest's run state from QEMU's status and the machine record. Also decides when a guest may resume after
 * QEMU has paused it for a full disk.
 */
import { z } from 'zod'
import type { Machine, PauseReason } from '../guests.ts'
import { nodesOf, topOf } from './disks/captures/dirty-bitmaps.ts'
import { hasRoomForGuest } from './disks/merging/reserve.ts'
import type { MachineRecord } from '../common/machine-folder.ts'
import type { Qmp } from './qmp.ts'

/** The timeout for polling a guest's state. If QEMU does not answer in time, the guest keeps its last known state. */
const STATUS_MS = 2_000

export type RunState = Pick<Machine, 'state' | 'paused' | 'arrived'>

export const RUNNING: RunState = { state: 'running' }

const statusSchema = z.object({ status: z.string() })
const blocksSchema = z.array(
  z.object({
    'io-status': z.string().optional(),
    inserted: z.object({ 'node-name': z.string() }).optional(),
  }),
)

/** The pause reason for each QEMU run state. A pause in an unlisted state lasts until a command ends it. */
const REASONS: Readonly<Record<string, PauseReason>> = {
  suspended: 'asleep',
  watchdog: 'watchdog',
  'io-error': 'disk-error',
  'guest-panicked': 'crashed',
  'internal-error': 'crashed',
}

/** QEMU's run states in which a guest that has arrived by a live move waits to be resumed. */
const WAITING = new Set(['inmigrate', 'paused', 'prelaunch'])

type Recorded = Pick<MachineRecord, 'arrival' | 'paused' | 'isTakenBack'>

/**
 * Combines QEMU's run state with the machine record.
 * @param status QEMU's name of the state. The record may be one step behind, if the peer died before it could write.
 */
export function stateFrom(status: string, { arrival, paused, isTakenBack }: Recorded): RunState {
  if (status === 'running') return RUNNING
  if (arrival !== undefined && (arrival.isWaking !== true || WAITING.has(status)))
    return { state: 'held', arrived: arrival.m }
  // A guest whose migration has completed stays paused in the state `held`, because another host has its memory too.
  if (status === 'postmigrate' && isTakenBack !== true) return { state: 'held', ...(paused && { paused }) }
  // The downtime of a live move counts as running, because the guest will resume on one of the two hosts.
  if (status === 'finish-migrate' && paused === undefined) return RUNNING
  return { state: 'paused', paused: REASONS[status] ?? paused ?? 'operator' }
}

/** Queries a guest's run state. Returns undefined if QEMU does not answer. */
export async function runStateOf(qmp: Qmp, record: () => Recorded): Promise<RunState | undefined> {
  try {
    const state = stateFrom(await statusOf(qmp, STATUS_MS), record())
    const isFull = state.paused === 'disk-error' && (await fullDisks(qmp)).length > 0
    return isFull ? { state: 'paused', paused: 'disk-full' } : state
  } catch {
    return undefined
  }
}

/** Returns QEMU's name of the run state. By default it waits as long as for any command, since slow storage delays QEMU. */
export const statusOf = async (qmp: Qmp, timeoutMs?: number): Promise<string> =>
  statusSchema.parse(await qmp.execute('query-status', {}, timeoutMs)).status

/** Whether the file systems of the guest's full disks have room again. */
export async function hasRoom(qmp: Qmp): Promise<boolean> {
  for (const path of await fullDisks(qmp)) if (!(await hasRoomForGuest(path))) return false
  return true
}

/**
 * Returns the disk slot in the name of any block node, since the guest may write through a filter or a quorum
 * (pairing/link-nodes.ts).
 */
const slotOf = (node: string): number => Number(/\d+/.exec(node)?.[0])

/**
 * Returns the overlay paths of the disks that have run out of space. `query-block` gives a JSON description instead of
 * a path for a disk with a base, so the path comes from the file node (layouts/parts.ts).
 */
async function fullDisks(qmp: Qmp): Promise<string[]> {
  const blocks = blocksSchema.parse(await qmp.execute('query-block', {}, STATUS_MS))
  const full = blocks.flatMap(({ inserted, 'io-status': status }) =>
    status === 'nospace' && inserted !== undefined ? [slotOf(inserted['node-name'])] : [],
  )
  if (full.length === 0) return []
  const nodes = await nodesOf(qmp, STATUS_MS)
  const files = full.map((slot) => `${topOf(nodes, slot)['node-name']}-file`)
  return nodes.flatMap((node) => (files.includes(node['node-name']) ? [node.file] : []))
}
