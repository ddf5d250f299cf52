/**
 * Adds checksums to records and small files in such a way that releases without checksums can still read them. A record
 * gets one more field at its end, which those releases drop as unknown. A number in digits gets a fraction that is too
 * small to change it.
 *
 *   a record           { ...fields, sum }    sum: u32, the CRC-32 of the key and of all bytes before these four
 *   a number N         N.0{20}SUM            SUM: ten digits, the CRC-32 of the key and of N
 *   an empty value     empty                 its key is the whole record
 */
import assert from 'node:assert/strict'
import { crc32 } from 'node:zlib'

/** The MessagePack bytes for the field name `sum`, followed by the type tag of a u32. */
const FIELD = Buffer.from([0xa3, 0x73, 0x75, 0x6d, 0xce])
const SUM_BYTES = 4
/**
 * The MessagePack headers of maps. A map of up to 15 fields has its size in the first byte, and a larger map in the
 * next two bytes.
 */
const SHORT_MAP = 0x80
const SHORT_MAP_FIELDS_MAX = 15
const LONG_MAP = 0xde
const DIGITS = /^\d{1,16}$/
const SUMMED_DIGITS = /^(\d{1,16})\.0{20}(\d{10})$/

export const isDigits = (value: Uint8Array): boolean => DIGITS.test(textOf(value))

/**
 * Returns the value with its checksum, as it is written to disk. A value that already has a checksum is returned
 * unchanged.
 */
export function withSum(at: string, value: Uint8Array): Uint8Array {
  if (value.length === 0 || hasSum(at, value)) return value
  if (isDigits(value))
    return Buffer.from(`${textOf(value)}.${'0'.repeat(20)}${String(sumOf(at, value)).padStart(10, '0')}`)
  const { count, fields } = readMap(at, value)
  const summed = Buffer.concat([mapHeader(count + 1), fields, FIELD, Buffer.alloc(SUM_BYTES)])
  const end = summed.length - SUM_BYTES
  summed.writeUInt32BE(sumOf(at, summed.subarray(0, end)), end)
  return summed
}

/** Returns whether the value has a valid checksum for the key `at`, and so is exactly what was written under that key. */
export function hasSum(at: string, value: Uint8Array): boolean {
  const digits = SUMMED_DIGITS.exec(textOf(value.subarray(0, 48)))
  if (digits !== null) return Number(digits[2]) === sumOf(at, Buffer.from(digits[1] ?? ''))
  const bytes = Buffer.from(value.buffer, value.byteOffset, value.length)
  const end = bytes.length - SUM_BYTES
  if (end <= FIELD.length || !bytes.subarray(end - FIELD.length, end).equals(FIELD)) return false
  return bytes.readUInt32BE(end) === sumOf(at, bytes.subarray(0, end))
}

function readMap(at: string, value: Uint8Array): { count: number; fields: Uint8Array } {
  const [type = 0, high = 0, low = 0] = value
  if (type === LONG_MAP) return { count: (high << 8) | low, fields: value.subarray(3) }
  const count = type - SHORT_MAP
  assert(count >= 0 && count <= SHORT_MAP_FIELDS_MAX, `${at} is no record`)
  return { count, fields: value.subarray(1) }
}

const mapHeader = (count: number): Uint8Array =>
  count <= SHORT_MAP_FIELDS_MAX
    ? Uint8Array.of(SHORT_MAP + count)
    : Uint8Array.of(LONG_MAP, count >> 8, count & 0xff)

const sumOf = (at: string, body: Uint8Array): number => crc32(body, crc32(at))
const textOf = (value: Uint8Array): string =>
  Buffer.from(value.buffer, value.byteOffset, value.length).toString('latin1')

/** Serializes an object as JSON, with a checksum in the last field, `sum`. Releases without checksums drop that field. */
export function jsonWithSum(fields: object): string {
  const text = JSON.stringify(fields, undefined, 2).replace(/\n\}$/, ',\n')
  return `${text}  "sum": "${hexSum(text)}"\n}\n`
}

const JSON_SUM = /  "sum": "([0-9a-f]{8})"\n\}\n$/

/**
 * Parses and checks a text from `jsonWithSum`. `plain` lists the fields that releases without checksums write. A text
 * without a checksum may have no other fields.
 *
 * @throws Error when the text changed on disk.
 */
export function readJsonWithSum(text: string, plain: readonly string[]): unknown {
  const value: unknown = JSON.parse(text)
  const end = JSON_SUM.exec(text)
  const isWhole =
    end === null
      ? Object.keys(value ?? {}).every((field) => plain.includes(field))
      : hexSum(text.slice(0, end.index)) === end[1]
  if (!isWhole) throw new Error('its bytes are not as they were written')
  return value
}

const hexSum = (text: string): string => crc32(text).toString(16).padStart(8, '0')
