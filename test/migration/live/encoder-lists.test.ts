/** The memory of a guest does not wait for the block list of its newest image. */
import { setImmediate as turn } from 'node:timers/promises'
import test from 'ava'
import { addLists } from '../../../migration/live/encoder-lists.ts'
import { type Done, failed, ok } from '../../../protocols/outcome.ts'
import type { Manifest } from '../../../storage/images/manifest.ts'
import { type Image, imageOfBlocks, listOf, range } from '../swarm/support.ts'

const older = imageOfBlocks(range(0, 200))
const newer = imageOfBlocks([...range(0, 180), ...range(500, 520)])
const other = imageOfBlocks(range(1_000, 1_200))
const NAMES = new Map(
  Object.entries({ older, newer, other }).map(([name, { manifest }]) => [manifest.image, name]),
)

/** Adds the lists for `newer`, on a host that has listed these images. `log` has the lists as they are added. */
function begin(listed: Image[]) {
  const log: string[] = []
  const find = <T>(image: string, done: Done<T>, value: (found: Image) => T): void => {
    const found = listed.find(({ manifest }) => manifest.image === image)
    done(found ? ok(value(found)) : failed({ code: 'NOT_FOUND', what: 'image', name: image }))
  }
  const nameOf = (list: Uint8Array): string =>
    NAMES.get(listed.find((each) => Buffer.compare(listOf(each), list) === 0)?.manifest.image ?? '') ?? '?'
  const waiting: (() => void)[] = []
  void addLists({ list: async (_, __, list) => void log.push(nameOf(list)) }, [newer.manifest], {
    lists: {
      list: () => listed.map(({ manifest }) => manifest.image),
      read: (image, _, __, done) => find(image, done, listOf),
    },
    manifests: { get: (image, done: Done<Manifest>) => find(image, done, ({ manifest }) => manifest) },
    whenListed: (done) => void waiting.push(done),
  }).then(() => log.push('may begin'))
  const makeList = (): void => {
    listed.push(newer)
    for (const done of waiting) done()
  }
  return { log, makeList }
}

for (const [what, listed, before, after] of [
  ['its own list', [older, newer], ['newer', 'may begin'], []],
  ['the list of an earlier image', [other, older], ['older', 'may begin'], ['newer']],
  ['no list that could stand in', [other], [], ['newer', 'may begin']],
] as const)
  test(`an image with ${what}`, async (t) => {
    const { log, makeList } = begin([...listed])
    await turn()
    t.deepEqual(log.splice(0), [...before])
    makeList()
    await turn()
    t.deepEqual(log, [...after])
  })
