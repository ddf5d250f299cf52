import test from 'ava'
import { outcomeOf, worldUntil } from '../../contracts/until.ts'
import { ListUpkeep, type ListUpkeepPorts } from '../../../migration/block-dedup/list-upkeep.ts'
import { LISTING_AGAIN_MS, LISTING_MS } from '../../../protocols/limits.ts'
import { idsOf, type Image, imageOfBlocks, listOf, range, Stage } from '../swarm/support.ts'

const one = imageOfBlocks(range(0, 64))
const two = imageOfBlocks([...range(100, 116), ...range(0, 16).map(() => undefined), ...range(116, 140)])

/** A peer with these images, and without their block lists. */
function stage(images: readonly Image[], more: Partial<ListUpkeepPorts> = {}) {
  const on = new Stage(1)
  const availability = images.map((image) => ({ image }))
  const peer = on.peer(
    'a',
    'one',
    availability,
    (store) => store,
    () => [],
    { blocks: true, unlisted: images },
  )
  const { lists, work } = peer.blocks as NonNullable<typeof peer.blocks>
  const { chunks, manifests } = peer
  const listing = new ListUpkeep({ clock: peer.sim.life.clock, chunks, manifests, lists, work, ...more })
  return { world: on.world, peer, lists, listing }
}

const names = (...images: readonly Image[]): string[] => images.map(({ manifest }) => manifest.image).sort()

test('makes missing block lists, and removes those of deleted images', (t) => {
  const { world, peer, lists, listing } = stage([one, two])
  listing.start()
  world.run(LISTING_MS - 1)
  t.deepEqual(lists.list(), [])
  world.run(2 * LISTING_MS)
  t.deepEqual(lists.list(), names(one, two))
  peer.manifests.remove(two.manifest.image, () => {})
  world.run(4 * LISTING_MS)
  t.deepEqual(lists.list(), names(one))
})

test('makes no list for a recovery point, and removes one when the point is outdated', (t) => {
  const exempt = { unwanted: new Set(names(one)), outdated: new Set<string>() }
  const { world, lists, listing } = stage([one, two], {
    exempt: () => ({
      isUnwanted: (image) => exempt.unwanted.has(image),
      isOutdated: (image) => exempt.outdated.has(image),
    }),
  })
  listing.start()
  world.run(2 * LISTING_MS)
  t.deepEqual(lists.list(), names(two))
  for (const each of [exempt.unwanted, exempt.outdated]) each.add(two.manifest.image)
  world.run(4 * LISTING_MS)
  t.deepEqual(lists.list(), [])
})

test('lists a new image at once, and notifies a waiting download', (t) => {
  const { world, lists, listing } = stage([one])
  let told: readonly string[] | undefined
  listing.imageStored(one.manifest.image)
  listing.hurry(() => (told = lists.list()))
  t.is(told, undefined)
  world.run(500)
  t.deepEqual(told, names(one))
  let again = false
  listing.hurry(() => (again = true))
  t.false(again)
  world.run(501)
  t.true(again)
})

test('copies the list of what an image shares with a listed one', async (t) => {
  const later = imageOfBlocks([...range(0, 16), ...range(200, 216), ...range(32, 64)])
  const { world, peer, lists, listing } = stage([one, later])
  const read: string[] = []
  const readChunk = peer.chunks.read.bind(peer.chunks)
  peer.chunks.read = (id, done) => {
    read.push(id)
    readChunk(id, done)
  }
  listing.start()
  world.run(2 * LISTING_MS)
  t.deepEqual(lists.list(), names(one, later))
  t.is(read.length, idsOf(one).length + 1)
  const of = async (image: Image): Promise<Uint8Array> => {
    const outcome = await outcomeOf<Uint8Array>(worldUntil(world), (done) =>
      lists.read(image.manifest.image, 0, 64, done),
    )
    return outcome.ok ? outcome.value : new Uint8Array()
  }
  t.deepEqual(Buffer.from(await of(later)), listOf(later))
})

test('tries an incomplete image again when it is complete, and from time to time', (t) => {
  const { world, peer, lists, listing } = stage([one, two])
  const [lost = ''] = idsOf(one)
  const frame = one.frames.get(lost) as Uint8Array
  peer.chunks.damage(lost)
  listing.start()
  world.run(3 * LISTING_MS)
  t.deepEqual(lists.list(), names(two))
  peer.chunks.write(lost, frame, one.manifest.chunkBytes, () => {})
  world.run(6 * LISTING_MS)
  t.deepEqual(lists.list(), names(two))
  world.run(7 * LISTING_MS + LISTING_AGAIN_MS)
  t.deepEqual(lists.list(), names(one, two))
})
