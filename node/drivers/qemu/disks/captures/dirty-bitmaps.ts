/** Queries and changes QEMU's dirty bitmaps, which record the written blocks of a disk. */
import { z } from 'zod'
import { GodwitError } from '../../../../../protocols/errors.ts'
import type { Extents } from '../../../../../storage/images/image-reader.ts'
import type { NbdExport } from '../../../../../storage/nbd/client.ts'
import type { Qmp } from '../../qmp.ts'

const IS_DIRTY = 1

const nodesSchema = z.array(
  z.object({
    'node-name': z.string(),
    file: z.string(),
    ro: z.boolean().default(false),
    image: z.object({ 'virtual-size': z.number(), 'backing-filename': z.string().optional() }),
    /** The node's dirty bitmaps. The bitmaps of a block job have no name. */
    'dirty-bitmaps': z
      .array(
        z.object({
          name: z.string().default(''),
          count: z.number().default(0),
          inconsistent: z.boolean().default(false),
        }),
      )
      .default([]),
  }),
)
export type DiskNode = z.infer<typeof nodesSchema>[number]

/** Returns QEMU's block nodes (the disks and the files under them) with their bitmaps. */
export const nodesOf = async (qmp: Qmp, timeoutMs?: number): Promise<DiskNode[]> =>
  nodesSchema.parse(await qmp.execute('query-named-block-nodes', { flat: true }, timeoutMs))

const TOP = /^disk(\d+)(?:-top(\d+))?$/

/** Matches the file name that QEMU reports for a node that was added without the backing file that its header names. */
const UNATTACHED = /"backing": null/

/**
 * Returns the node that receives the guest's writes for each disk slot (../merging/graph.ts). The node's number
 * decides, because QEMU may silently fail to make the previous top node read-only.
 */
export function topsAmong(nodes: readonly DiskNode[]): Map<number, DiskNode> {
  const named = nodes.flatMap((node) => {
    const [, slot, number = 0] = TOP.exec(node['node-name']) ?? []
    return slot === undefined ? [] : { node, slot: Number(slot), number: Number(number) }
  })
  const inUse = named.filter(({ node, number }) => number === 0 || !UNATTACHED.test(node.file))
  const best = inUse.toSorted((a, b) => a.number - b.number)
  return new Map(best.map(({ node, slot }) => [slot, node]))
}

export function topOf(nodes: readonly DiskNode[], slot: number): DiskNode {
  const top = topsAmong(nodes).get(slot)
  if (top === undefined) throw new GodwitError({ code: 'NOT_FOUND', what: 'disk', name: `disk${slot}` })
  return top
}

/** One action of a QMP transaction. */
export type Action = { readonly type: string; readonly data: Readonly<Record<string, unknown>> }

export const bitmapAction = (verb: string, node: string, name: string, more: object = {}): Action => ({
  type: `block-dirty-bitmap-${verb}`,
  data: { node, name, ...more },
})

/** Returns the action that merges `bitmaps` into the bitmap `target`. */
export const mergeAction = (node: string, target: string, bitmaps: readonly string[]): Action => ({
  type: 'block-dirty-bitmap-merge',
  data: { node, target, bitmaps },
})

/** Returns the name of the NBD metadata context that exposes a bitmap. */
export const contextOf = (bitmap: string): string => `qemu:dirty-bitmap:${bitmap}`

export const extentsOf =
  (content: NbdExport, context: string, isWanted: (flags: number) => boolean): Extents =>
  (each) =>
    content.runs(context, ({ start, length, flags }) => {
      if (isWanted(flags)) each({ start, length })
    })

/** Returns the extents that an exported bitmap marks as dirty. */
export const changedIn = (content: NbdExport, bitmap: string): Extents =>
  extentsOf(content, contextOf(bitmap), (flags) => flags === IS_DIRTY)
