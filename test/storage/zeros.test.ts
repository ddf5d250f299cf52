import test from 'ava'
import { isZeros, zeroPieces } from '../../storage/zeros.ts'

test('one byte that is set is found wherever it is, but only inside the range', (t) => {
  for (const at of [0, 65_535, 65_536, 131_072, 199_999]) {
    const bytes = new Uint8Array(200_000).fill(1, at, at + 1)
    t.false(isZeros(bytes), `${at}`)
    t.false(isZeros(bytes, at, at + 1), `${at}`)
    t.true(isZeros(bytes, 0, at) && isZeros(bytes, at + 1), `${at}`)
  }
})

test('pieces of zeros add up to the length that was asked', (t) => {
  for (const bytes of [0, 1, 262_144, 600_000])
    t.true(Buffer.concat([...zeroPieces(bytes)]).equals(Buffer.alloc(bytes)), `${bytes}`)
})
