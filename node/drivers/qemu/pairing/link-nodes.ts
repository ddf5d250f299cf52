/**
 * Manages the block nodes in a guest's QEMU that link its disks to their synchronous copy. For disk 0:
 *
 *   device ─ [pair0-filter] ─ pair0 ─┬─ [disk0-filter] ─ disk0      a filter exists during a catch-up, or a capture (../disks/captures/frozen-disks.ts)
 *                  └─ fill0          └─ replica0                    two NBD connections to the same export
 *
 * `pair0` is a quorum of two: a write or flush succeeds on both disks, or QEMU pauses the guest and repeats it after
 * `cont`. QEMU's mirror job would not do: it passes on no flush, and lets the guest go on when its target dies.
 *
 * The guest is paired first, and a backup job then sends the blocks that differ. The job copies a block before the
 * guest overwrites it, and that write goes to both disks. So one round is enough however busy the guest is, and no
 * block is sent twice.
 *
 * Invariant: these nodes tell a restarted peer all that it needs. `fill0` is added before `pair0`, and deleted only
 * when the copy has caught up, or after `pair0`.
 */
import { z } from 'zod'
import type { CopyAddress } from '../../pairing.ts'
import { type DiskNode, nodesOf, topOf } from '../disks/captures/dirty-bitmaps.ts'
import { filterOf } from '../disks/captures/frozen-disks.ts'
import type { Qmp } from '../qmp.ts'
import { waitFor } from '../../common/waits.ts'
import { addKey, type KeyPlace } from './copy-address.ts'

/**
 * The name of an empty block node that marks that the CPUs were paused because of the guest's link to its synchronous
 * copy. Unlike a marker file, it needs no disk space.
 */
export const PAUSE = 'pair-pause'
export const IS_CONNECTION = /^(replica|fill)\d+$/
const IS_LINK = /^((replica|fill|pair|parked)\d+|pair-pause)$/
const KEY = 'pair-key'
/**
 * The timeout for connecting to the standby's synchronous copy of a disk. It is short because QEMU stalls the guest
 * while it connects.
 */
const CONNECT_SECONDS = 2
/**
 * The timeout for ending a catch-up job. A job whose connection is cut ends once its reads of the local disk have
 * finished.
 */
const JOB_MS = 30_000
const EIO = 5

/** The NBD export of one disk's synchronous copy. */
export type Export = {
  readonly slot: number
  readonly host: string
  readonly port: number
  readonly name: string
}

export const STUCK = 'its copy completes no write'

/** Turns QEMU's error text for a failed write to the guest's synchronous copy into a reason for the operator. */
export const whyFailed = (error: string): string =>
  /No space left/.test(error) ? 'the disk of its copy is full' : `a write to its copy has failed: ${error}`

const deviceOf = (slot: number): string => `/machine/peripheral/virtio-disk${slot}`

export const slotOfDevice = (qdev: string | undefined): number[] =>
  /\bvirtio-disk(\d+)\b/
    .exec(qdev ?? '')
    ?.slice(1)
    .map(Number) ?? []

/** Returns the slots of the disks that the guest can write to. */
export const slotsOf = async (qmp: Qmp, timeoutMs?: number): Promise<number[]> =>
  z
    .array(z.object({ qdev: z.string().optional() }))
    .parse(await qmp.execute('query-block', {}, timeoutMs))
    .flatMap(({ qdev }) => slotOfDevice(qdev))

/**
 * Returns whether QEMU pauses the guest on an I/O error of these disks. Otherwise the guest would see the errors of its
 * copy. This policy cannot be changed while the guest runs.
 */
export async function stopsAtErrors(qmp: Qmp, slots: readonly number[], timeoutMs: number): Promise<boolean> {
  for (const slot of slots)
    if ((await qmp.execute('qom-get', { path: deviceOf(slot), property: 'rerror' }, timeoutMs)) !== 'stop')
      return false
  return true
}

export const linkNodesAmong = (nodes: readonly DiskNode[]): string[] =>
  nodes.map((node) => node['node-name']).filter((name) => IS_LINK.test(name))

/**
 * Returns the NBD exports that link the disks to their synchronous copies. Returns undefined unless every disk has a
 * copy that has caught up, and no change of the link is half done.
 */
export function exportsAmong(nodes: readonly DiskNode[], slots: readonly number[]): Export[] | undefined {
  const names = linkNodesAmong(nodes)
  const exports = slots.flatMap((slot) => {
    const url = nodes.find((node) => node['node-name'] === `replica${slot}`)?.file ?? ''
    const [, host, port, name = ''] = /^nbd:\/\/(.+):(\d+)\/(.+)$/.exec(url) ?? []
    return host !== undefined && names.includes(`pair${slot}`)
      ? [{ slot, host, port: Number(port), name }]
      : []
  })
  return exports.length === slots.length && names.length === 2 * slots.length ? exports : undefined
}

/**
 * Returns the options of an NBD node that connects to a synchronous copy. `reconnect-delay` is omitted, so that a
 * request fails as soon as its connection fails.
 */
const connectionOf = (
  kind: 'replica' | 'fill',
  { host, name, port, slot }: Export,
): Record<string, unknown> => ({
  driver: 'nbd',
  'node-name': `${kind}${slot}`,
  server: { type: 'inet', host, port: String(port) },
  export: name,
  'tls-creds': KEY,
  'open-timeout': CONNECT_SECONDS,
  discard: 'unmap',
  'detect-zeroes': 'unmap',
})

export async function connect(
  qmp: Qmp,
  exports: readonly Export[],
  key: CopyAddress['key'],
  place: KeyPlace,
): Promise<void> {
  await addKey(qmp, { id: KEY, endpoint: 'client', key }, place)
  for (const kind of ['fill', 'replica'] as const)
    for (const each of exports) await qmp.execute('blockdev-add', connectionOf(kind, each))
}

/**
 * Flushes the disks of the standby's synchronous copy by reopening their NBD nodes, because QEMU has no flush command.
 * The guest stalls meanwhile.
 */
export async function flush(qmp: Qmp, kind: 'replica' | 'fill', exports: readonly Export[]): Promise<void> {
  for (const each of exports) await qmp.execute('blockdev-reopen', { options: [connectionOf(kind, each)] })
}

const instancesSchema = z.array(z.looseObject({ 'node-name': z.string().default('') }))

/**
 * Yanks QEMU's connections to the synchronous copy, so that all requests to the copy fail permanently. This works even
 * while QEMU is blocked on such a request and answers no other command.
 */
export async function cut(qmp: Qmp): Promise<void> {
  for (const { type, 'node-name': name } of instancesSchema.parse(await qmp.executeAtOnce('query-yank')))
    if (IS_CONNECTION.test(name))
      // A failure is ignored, because the connection may have ended since the query.
      await qmp.executeAtOnce('yank', { instances: [{ type, 'node-name': name }] }).catch(() => {})
}

/**
 * Attaches each disk's device to a QEMU quorum node over the local disk and its synchronous copy. The guest's CPUs must
 * be paused.
 */
export async function plugPairs(qmp: Qmp, slots: readonly number[]): Promise<void> {
  const nodes = await nodesOf(qmp)
  for (const slot of slots) {
    await park(qmp, slot, nodes)
    const pair = { driver: 'quorum', 'node-name': `pair${slot}`, 'vote-threshold': 2, 'read-pattern': 'fifo' }
    await withTopOf(nodes, slot, async (top) => {
      await qmp.execute('blockdev-add', { ...pair, discard: 'unmap', children: [top, `replica${slot}`] })
      await plug(qmp, slot, `pair${slot}`).catch(async (error: unknown) => {
        await remove(qmp, `pair${slot}`)
        throw error
      })
    })
    await remove(qmp, `parked${slot}`)
  }
}

/**
 * Attaches each device directly to its local disk again. The guest's CPUs must be paused. It also recovers from an
 * interrupted `plugDisks` or `plugPairs`.
 */
export async function plugDisks(qmp: Qmp, slots: readonly number[]): Promise<void> {
  const nodes = await nodesOf(qmp)
  const names = linkNodesAmong(nodes)
  for (const slot of slots) {
    if (names.includes(`pair${slot}`)) {
      await park(qmp, slot, nodes)
      await remove(qmp, `pair${slot}`)
    } else if (!names.includes(`parked${slot}`)) continue
    await withTopOf(nodes, slot, (top) => plug(qmp, slot, top))
    await remove(qmp, `parked${slot}`)
  }
}

export async function disconnect(qmp: Qmp): Promise<void> {
  for (const name of linkNodesAmong(await nodesOf(qmp))) if (IS_CONNECTION.test(name)) await remove(qmp, name)
  await qmp.execute('object-del', { id: KEY }).catch(() => {})
}

export const remove = (qmp: Qmp, node: string): Promise<unknown> =>
  qmp.execute('blockdev-del', { 'node-name': node })

const plug = (qmp: Qmp, slot: number, node: string): Promise<unknown> =>
  qmp.execute('qom-set', { path: deviceOf(slot), property: 'drive', value: node })

/**
 * Attaches a device to a dummy node, because a disk allows only one writer and the device must release it first. Each
 * request to the dummy node fails, which pauses the guest.
 */
async function park(qmp: Qmp, slot: number, nodes: readonly DiskNode[]): Promise<void> {
  const named = (name: string): DiskNode | undefined => nodes.find((node) => node['node-name'] === name)
  if (named(`parked${slot}`) === undefined)
    await qmp.execute('blockdev-add', {
      driver: 'blkdebug',
      'node-name': `parked${slot}`,
      'inject-error': [{ event: 'none', errno: EIO }],
      image: { driver: 'null-co', size: topOf(nodes, slot).image['virtual-size'] },
    })
  await plug(qmp, slot, `parked${slot}`)
}

/**
 * Calls `use` with a disk's top block node, or with the filter that a capture (a snapshot in progress) puts above that
 * node. Both are tried, because QEMU refuses a writer under the filter, and a capture may begin or end at any time.
 */
function withTopOf(
  nodes: readonly DiskNode[],
  slot: number,
  use: (node: string) => Promise<unknown>,
): Promise<unknown> {
  const disk = topOf(nodes, slot)['node-name']
  return use(disk).catch(() => use(filterOf(`disk${slot}`)).catch(() => use(disk)))
}

const jobsSchema = z.array(
  z.object({
    id: z.string(),
    status: z.string(),
    'current-progress': z.number(),
    error: z.string().optional(),
  }),
)
type Job = z.infer<typeof jobsSchema>[number]

/** Returns QEMU's backup jobs that bring a synchronous copy up to date. They are named after their target block nodes. */
export const jobsOf = async (qmp: Qmp): Promise<Job[]> =>
  jobsSchema.parse(await qmp.execute('query-jobs')).filter(({ id }) => IS_CONNECTION.test(id))

export async function endJobs(qmp: Qmp): Promise<void> {
  await waitFor('the end of a catch-up', JOB_MS, async () => {
    const jobs = await jobsOf(qmp)
    for (const { id, status } of jobs)
      await qmp.execute(status === 'concluded' ? 'job-dismiss' : 'job-cancel', { id }).catch(() => {})
    return jobs.length === 0
  })
}
