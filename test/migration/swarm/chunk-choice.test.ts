/** Every chunk of an image is requested once, also when the image has more chunks than the list of candidates. */
import test from 'ava'
import { rarest } from '../../../migration/swarm/chunk-choice.ts'
import { addHolder, HERE, startDownload } from '../../../migration/swarm/download-state.ts'
import { newSource } from '../../../migration/swarm/source.ts'
import { longUnless } from '../../tier.ts'
import { range } from './support.ts'

const CHUNKS = 100_001
const LISTED = 64 * 1024

for (const every of [1, 3])
  longUnless(every === 3)(
    `requests every chunk of a source that holds one in ${every} of a large image`,
    (t) => {
      let seed = 1
      const dice = (): number => (seed = (seed * 48_271) % 2_147_483_647) / 2_147_483_647
      const download = startDownload({ bytes: CHUNKS * 4096, chunkBytes: 4096 }, range(0, CHUNKS), dice, 0)
      const source = newSource('a', false, CHUNKS, 10)
      download.sources.push(source)
      for (let index = 0; index < CHUNKS; index += every) addHolder(download, source, index, 0)
      t.true(source.candidates.length <= LISTED)
      let picked = 0
      for (let index = rarest(download, source); index !== undefined; index = rarest(download, source)) {
        picked++
        download.state[index] = HERE
        if (source.candidates.length > LISTED) return t.fail('more candidates than are bounded')
      }
      t.is(picked, Math.ceil(CHUNKS / every))
      t.is(rarest(download, source), undefined)
    },
  )

test('candidates that cannot be requested now do not hide those that can', (t) => {
  const download = startDownload({ bytes: CHUNKS * 4096, chunkBytes: 4096 }, range(0, CHUNKS), () => 0.5, 0)
  const source = newSource('far', false, CHUNKS, 10)
  download.sources.push(source)
  for (let index = 0; index < CHUNKS; index++) addHolder(download, source, index, 0)
  // A source of this site holds all but one.
  download.siteHolders.fill(1)
  download.siteHolders[CHUNKS - 2] = 0
  t.is(rarest(download, source), CHUNKS - 2)
})
