import test from 'ava'
import { codec } from '../../protocols/codec.ts'
import { dictionary, integer } from '../../protocols/shape.ts'
import { hasSum, jsonWithSum, readJsonWithSum, withSum } from '../../storage/checksums.ts'

const mark = { format: 1, id: '01JD0000000000000000B1ND1A', counter: 12, at: '2026-12-22T15:00:00.000Z' }
const PLAIN = Object.keys(mark)

test('reads a small file as it was written, or refuses it if any byte changed', (t) => {
  const text = jsonWithSum(mark)
  t.like(readJsonWithSum(text, PLAIN), mark)
  t.like(JSON.parse(text), mark, 'as versions without sums read it')
  const believed: string[] = []
  for (let place = 0; place < text.length; place++) {
    for (const turned of [1, 2, 4, 8, 16, 32, 64]) {
      const changed = Buffer.from(text)
      changed.writeUInt8(changed.readUInt8(place) ^ turned, place)
      try {
        readJsonWithSum(changed.toString(), PLAIN)
        believed.push(changed.toString())
      } catch {
        // Found out.
      }
    }
  }
  t.deepEqual(believed, [])
})

test('reads files of versions without checksums', (t) => {
  t.deepEqual(readJsonWithSum(`${JSON.stringify(mark)}\n`, PLAIN), mark)
  t.throws(() => readJsonWithSum(`${JSON.stringify({ ...mark, sun: '' })}\n`, PLAIN))
})

test('adds a checksum to a record with any number of fields', (t) => {
  const numbers = codec('numbers', dictionary(integer(0, 2 ** 32), 512))
  for (const count of [0, 1, 14, 15, 16, 17, 255, 256]) {
    const fields = Object.fromEntries(Array.from({ length: count }, (_, at) => [`field${at}`, at]))
    const stored = withSum('key', numbers.encode(fields))
    const { sum: _, ...read } = numbers.decode(stored)
    t.deepEqual(read, fields)
    t.true(hasSum('key', stored))
  }
})
