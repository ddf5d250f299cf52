/** QEMU's dirty bitmaps, in which it notes the blocks of a disk that are written. */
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
    /** Those of a job have no name. */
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

/** QEMU's disks and the files under them, with their bitmaps. */
export const nodesOf = async (qmp: Qmp, timeoutMs?: number): Promise<DiskNode[]> =>
  nodesSchema.parse(await qmp.execute('query-named-block-nodes', { flat: true }, timeoutMs))

const TOP = /^disk(\d+)(?:-top(\d+))?$/

/** As QEMU names the file of a node that was added without the backing file in its header. */
const UNATTACHED = /"backing": null/

/** By slot, the node that takes the guest's writes (../merging/graph.ts). QEMU may fail to make the one before it read-only, and says nothing. */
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

/** Part of a transaction. */
export type Action = { readonly type: string; readonly data: Readonly<Record<string, unknown>> }

export const bitmapAction = (verb: string, node: string, name: string, more: object = {}): Action => ({
  type: `block-dirty-bitmap-${verb}`,
  data: { node, name, ...more },
})

/** Adds to the bitmap `target` what the others have. */
export const mergeAction = (node: string, target: string, bitmaps: readonly string[]): Action => ({
  type: 'block-dirty-bitmap-merge',
  data: { node, target, bitmaps },
})

/** The NBD context that has a bitmap. */
export const contextOf = (bitmap: string): string => `qemu:dirty-bitmap:${bitmap}`

export const extentsOf =
  (content: NbdExport, context: string, isWanted: (flags: number) => boolean): Extents =>
  (each) =>
    content.runs(context, ({ start, length, flags }) => {
      if (isWanted(flags)) each({ start, length })
    })

/** The blocks that are noted in an exported bitmap. */
export const changedIn = (content: NbdExport, bitmap: string): Extents =>
  extentsOf(content, contextOf(bitmap), (flags) => flags === IS_DIRTY)
