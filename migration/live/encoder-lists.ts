/**
 * Gives an encoder the block lists of a guest's images, by which it finds pages of memory among their blocks.
 *
 * The list of a new image takes seconds for each GiB that has changed, and the memory does not wait for it. Until it is made, the list of an
 * earlier image of the same disk stands in. That is safe, because the encoder compares each page with the block that a list has led it to.
 */
import { toPromise } from '../../storage/images/answer-promise.ts'
import { type BlockLists, LIST_PART_BLOCKS, nextListPart } from '../../storage/images/block-lists.ts'
import type { ManifestStore } from '../../storage/images/chunk-store.ts'
import { blockCount } from '../../storage/images/fingerprint.ts'
import type { Manifest } from '../../storage/images/manifest.ts'
import { findSimilar } from '../block-dedup/similar-images.ts'
import type { GuestEncoder, Remote } from './guest-codec.ts'
import type { StreamOrder } from './migration-stream.ts'

type Encoder = Pick<Remote<GuestEncoder>, 'list'>
type Ports = Pick<StreamOrder, 'whenListed'> & {
  readonly lists: Pick<BlockLists, 'list' | 'read'>
  readonly manifests: Pick<ManifestStore, 'get'>
}

/**
 * Passes the images' block lists to the encoder, and resolves when the encoder may begin. It waits for a missing list
 * only if no earlier list can stand in. The wait pays off because half of a guest's memory is blocks of its disks, and
 * sending them over a slow link takes longer than making the list.
 *
 * @param images The manifests of the images, with undefined for a manifest that cannot be read.
 */
export async function addLists(
  encoder: Encoder,
  images: readonly (Manifest | undefined)[],
  { lists, manifests, whenListed }: Ports,
): Promise<void> {
  let listed: Promise<void> | undefined
  for (const [at, manifest] of images.entries()) {
    if (manifest === undefined) continue
    const add = (of: Manifest): Promise<void> => addList(encoder, at, of, lists)
    if (lists.list().includes(manifest.image)) {
      await add(manifest)
      continue
    }
    const earlier = await new Promise<Manifest | undefined>((resolve) =>
      findSimilar(manifests, manifest, lists.list(), resolve),
    )
    if (earlier !== undefined) await add(earlier)
    if (whenListed === undefined) continue
    const added = (listed ??= new Promise<void>(whenListed)).then(() => add(manifest))
    if (earlier === undefined) await added
    // A failure is ignored here. Either the migration stream has ended meanwhile, or the stream itself reports its
    // encoder's failure.
    else added.catch(() => {})
  }
}

/**
 * Passes one image's block list to the encoder. A missing or damaged list is skipped, which only means that fewer pages
 * are sent as references.
 */
async function addList(encoder: Encoder, at: number, of: Manifest, lists: Ports['lists']): Promise<void> {
  const end = blockCount(of.bytes) / LIST_PART_BLOCKS
  for (let part = nextListPart(of, 0); part < end; part = nextListPart(of, part + 1)) {
    const first = part * LIST_PART_BLOCKS
    const list = await toPromise<Uint8Array>((done) =>
      lists.read(of.image, first, LIST_PART_BLOCKS, done),
    ).catch(() => undefined)
    if (list === undefined) return
    await encoder.list(at, first, list)
  }
}
