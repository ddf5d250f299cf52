/**
 * Makes and applies *pages*: entries of a journal with the nodes of hypercore's tree that prove them, for a copy on
 * another peer. A page continues where the copy ends, and needs nothing that the copy does not have.
 *
 * hypercore signs only the newest length of a core. So a page first brings the tree of the copy to that length, and its
 * entries follow from the oldest to the newest, over several pages if there are many.
 */
import type Hypercore from 'hypercore'
import type { TreeNode } from 'hypercore'
import { codec } from '../../protocols/codec.ts'
import {
  JOURNAL_COPY_ENTRIES_MAX,
  JOURNAL_PAGE_BYTES,
  JOURNAL_PAGE_BYTES_MAX,
} from '../../protocols/limits.ts'
import { bytes, integer, list, type Of, optional, record } from '../../protocols/shape.ts'
import { ENTRY_BYTES_MAX } from './entries.ts'

const INDEX_MAX = 2 ** 40
const DEPTH_MAX = 40
/**
 * The most journal entries in one page, the unit in which a journal is copied to another peer. With small entries,
 * Merkle nodes make up half of a page.
 */
const PAGE_ENTRIES_MAX = 128

const count = integer(0, INDEX_MAX)
const node = record({ index: count, size: count, hash: bytes(32, 32) })

const page = record({
  boot: count,
  /** The public key of this boot's journal, signed by the peer. */
  publicKey: bytes(32, 32),
  signature: bytes(64, 64),
  /**
   * The proof that extends the Merkle tree of a journal's copy to the length of the original hypercore. It is absent if
   * the copy has that tree already.
   */
  tree: optional(
    record({
      start: count,
      length: count,
      nodes: list(node, 2 * DEPTH_MAX),
      /** The signature of the journal's Merkle tree, in hypercore's own encoding. */
      signature: bytes(128, 64),
    }),
  ),
  first: count,
  entries: list(
    record({ value: bytes(ENTRY_BYTES_MAX), nodes: list(node, 2 * DEPTH_MAX) }),
    PAGE_ENTRIES_MAX,
  ),
})

export type Page = Of<typeof page>
export const pageCodec = codec('journal-page', page, JOURNAL_PAGE_BYTES_MAX)

/** The progress of a copy of one boot's journal: the length of its Merkle tree, and the first entry that it lacks. */
export type Progress = { readonly length: number; readonly next: number }

/** Returns the next page of entries for another peer's copy of a journal, or `undefined` if the copy has all entries. */
export async function makePage(
  core: Hypercore,
  { length: start, next }: Progress,
  owner: Pick<Page, 'boot' | 'publicKey' | 'signature'>,
): Promise<Page | undefined> {
  const { length } = core
  // The other peer's copy of the journal may even be ahead, if a power cut has removed the end of this peer's
  // hypercore.
  if (next >= length) return undefined
  let first = Math.max(next, length - JOURNAL_COPY_ENTRIES_MAX)
  // Old journal entries that hypercore has dropped are skipped.
  while (first < length && !(await core.has(first))) first++
  const tree = start < length ? await treePart(core, start) : undefined
  const entries: Page['entries'][number][] = []
  let size = 0
  for (let index = first; index < length && entries.length < PAGE_ENTRIES_MAX; index++) {
    if (size >= JOURNAL_PAGE_BYTES) break
    const nodes = index === first ? depthAt(index, length) : Math.min(depthAt(index, length), zerosOf(index))
    const { block } = await core.proof({ block: { index, nodes } })
    if (block === null) break
    entries.push({ value: plain(block.value), nodes: block.nodes.map(toNode) })
    size += block.value.length + block.nodes.length * NODE_BYTES
  }
  return { ...owner, ...(tree && { tree }), first, entries }
}

/** The size of one Merkle node in MessagePack. */
const NODE_BYTES = 60

async function treePart(core: Hypercore, start: number): Promise<NonNullable<Page['tree']>> {
  const { upgrade } = await core.proof({ upgrade: { start, length: core.length - start } })
  if (upgrade === null) throw new Error('no proof of the length')
  const { length, nodes, signature } = upgrade
  return { start, length, nodes: nodes.map(toNode), signature: plain(signature) }
}

/** The error for a peer that has signed a history of its journal that differs from the local copy of that journal. */
export class OtherHistory extends Error {}

/**
 * Adds a page of entries to the copy of a peer's journal.
 * @throws OtherHistory, or hypercore's own error if the page is not what the peer signed.
 */
export async function addPage(core: Hypercore, { entries, first, tree }: Page): Promise<void> {
  const nothing = { fork: 0, block: null, hash: null, seek: null, upgrade: null, manifest: null }
  if (tree !== undefined && tree.start + tree.length > core.length) {
    const { nodes, signature, start, length } = tree
    const upgrade = {
      start,
      length,
      nodes: nodes.map(fromNode),
      additionalNodes: [],
      signature: Buffer.from(signature),
    }
    const isContinued = core.length > 0
    await core.applyProof({ ...nothing, upgrade }).catch((error: unknown) => {
      throw isContinued ? new OtherHistory('another history', { cause: error }) : error
    })
  }
  for (const [at, { nodes, value }] of entries.entries()) {
    const block = { index: first + at, value: Buffer.from(value), nodes: nodes.map(fromNode) }
    await core.applyProof({ ...nothing, block })
  }
}

/**
 * Returns the depth of an entry below its root in the Merkle tree. For example, a tree of 13 entries has three roots,
 * over 8, 4 and 1 entries.
 */
function depthAt(index: number, length: number): number {
  let start = 0
  let depth = Math.floor(Math.log2(length))
  for (; depth > 0; depth--) {
    const span = 2 ** depth
    if (start + span > length) continue
    if (index < start + span) return depth
    start += span
  }
  return 0
}

/**
 * Returns the number of trailing zero bits of `index`, which is the height of the largest subtree that begins at that
 * entry. The entry's proof needs only that many levels, because the subtree's root came with an earlier entry of the
 * page.
 */
function zerosOf(index: number): number {
  let zeros = 0
  for (let rest = index; rest > 0 && rest % 2 === 0; rest /= 2) zeros++
  return zeros
}

const plain = (buffer: Uint8Array): Uint8Array => new Uint8Array(buffer)
const toNode = ({ hash, index, size }: TreeNode): Page['entries'][number]['nodes'][number] => ({
  index,
  size,
  hash: plain(hash),
})
const fromNode = ({ hash, index, size }: Page['entries'][number]['nodes'][number]): TreeNode => ({
  index,
  size,
  hash: Buffer.from(hash),
})
