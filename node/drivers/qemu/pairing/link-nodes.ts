/**
 * The nodes in a guest's QEMU that link its disks to their copy. For disk 0:
 *
 *   device ─ [pair0-filter] ─ pair0 ─┬─ [disk0-filter] ─ disk0      a filter exists during a catch-up, or a capture (../disks/captures/frozen-disks.ts)
 *                  └─ fill0          └─ replica0                    two NBD connections to the same export
 *
 * `pair0` is a quorum of two: a write or flush succeeds on both disks, or QEMU pauses the guest and repeats it after `cont`. QEMU's mirror
 * job would not do: it passes on no flush, and lets the guest go on when its target dies.
 *
 * The guest is paired first, and a backup job then sends the blocks that differ. The job copies a block before the guest overwrites it,
 * and that write goes to both disks. So one round is enough however busy the guest is, and no block is sent twice.
 *
 * Invariant: these nodes tell the next process of the peer all that it needs. `fill0` is added before `pair0`, and deleted only when the
 * copy has caught up, or after `pair0`.
 */
import { z } from 'zod'
import type { CopyAddress } from '../../pairing.ts'
import { type DiskNode, nodesOf, topOf } from '../disks/captures/dirty-bitmaps.ts'
import { filterOf } from '../disks/captures/frozen-disks.ts'
import type { Qmp } from '../qmp.ts'
import { waitFor } from '../../common/waits.ts'
import { addKey, type KeyPlace } from './copy-address.ts'

/** An empty node that exists while the CPUs are stopped for the link. Unlike a file it needs no room on a disk. */
export const PAUSE = 'pair-pause'
export const IS_CONNECTION = /^(replica|fill)\d+$/
const IS_LINK = /^((replica|fill|pair|parked)\d+|pair-pause)$/
const KEY = 'pair-key'
/** QEMU holds up the guest while it connects. */
const CONNECT_SECONDS = 2
/** A job whose connection is cut ends once its reads of the local disk have. */
const JOB_MS = 30_000
const EIO = 5

/** Of one disk's copy. */
export type Export = {
  readonly slot: number
  readonly host: string
  readonly port: number
  readonly name: string
}

export const STUCK = 'its copy completes no write'

/** @param error In QEMU's words. */
export const whyFailed = (error: string): string =>
  /No space left/.test(error) ? 'the disk of its copy is full' : `a write to its copy has failed: ${error}`

const deviceOf = (slot: number): string => `/machine/peripheral/virtio-disk${slot}`

export const slotOfDevice = (qdev: string | undefined): number[] =>
  /\bvirtio-disk(\d+)\b/
    .exec(qdev ?? '')
    ?.slice(1)
    .map(Number) ?? []

/** Of the disks that the guest can write to. */
export const slotsOf = async (qmp: Qmp, timeoutMs?: number): Promise<number[]> =>
  z
    .array(z.object({ qdev: z.string().optional() }))
    .parse(await qmp.execute('query-block', {}, timeoutMs))
    .flatMap(({ qdev }) => slotOfDevice(qdev))

/** Otherwise the guest would see the errors of its copy. It cannot be changed while the guest runs. */
export async function stopsAtErrors(qmp: Qmp, slots: readonly number[], timeoutMs: number): Promise<boolean> {
  for (const slot of slots)
    if ((await qmp.execute('qom-get', { path: deviceOf(slot), property: 'rerror' }, timeoutMs)) !== 'stop')
      return false
  return true
}

export const linkNodesAmong = (nodes: readonly DiskNode[]): string[] =>
  nodes.map((node) => node['node-name']).filter((name) => IS_LINK.test(name))

/** Undefined unless each disk is paired and has caught up, and nothing is half done. */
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

/** Without `reconnect-delay`, so that a request fails as soon as its connection has. */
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

/** QEMU has no command to flush a node, but does so when it reopens one. The guest stands still meanwhile. */
export async function flush(qmp: Qmp, kind: 'replica' | 'fill', exports: readonly Export[]): Promise<void> {
  for (const each of exports) await qmp.execute('blockdev-reopen', { options: [connectionOf(kind, each)] })
}

const instancesSchema = z.array(z.looseObject({ 'node-name': z.string().default('') }))

/** Makes all requests to the copy fail, for good. Works while QEMU waits for one of them, and answers nothing else. */
export async function cut(qmp: Qmp): Promise<void> {
  for (const { type, 'node-name': name } of instancesSchema.parse(await qmp.executeAtOnce('query-yank')))
    if (IS_CONNECTION.test(name))
      // The connection may have ended since.
      await qmp.executeAtOnce('yank', { instances: [{ type, 'node-name': name }] }).catch(() => {})
}

/** Of a guest whose CPUs are stopped. */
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

/** Of a guest whose CPUs are stopped. Goes on from wherever this or `plugPairs` has ended. */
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

/** A disk has one writer, so its device lets go of it first. Each request to the parked device fails, which pauses the guest. */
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

/** QEMU refuses a writer under the filter of a capture, which may begin or end at any time. */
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

/** Those of a catch-up, which have the names of their targets. */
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
