/**
 * Bencoding (BEP 3) for untrusted input: for any bytes `decode` ends, in memory proportional to them, with a value or a
 * GodwitError. (The package `bencode` that webtorrent uses loops endlessly on `l-3:e`; migration/webtorrent replaces it
 * by this file.)
 *
 * Strings are bytes. Keys are kept as latin1, one character for each byte, so that `encode` restores them.
 */
import { GodwitError } from '../../protocols/errors.ts'

export type Bencoded = number | Uint8Array | readonly Bencoded[] | BencodedDictionary
export type BencodedDictionary = { readonly [key: string]: Bencoded }

/**
 * The deepest nesting that is accepted. A .torrent needs five levels: the torrent, its info, the list of files, a file,
 * and its path.
 */
const DEPTH_MAX = 32
/** The most digits in a number. 2^53 has 16 digits, or 17 characters with a sign. */
const DIGITS_MAX = 17

const INTEGER = 0x69
const LIST = 0x6c
const DICTIONARY = 0x64
const END = 0x65
const COLON = 0x3a
const MINUS = 0x2d

type Reader = { readonly bytes: Uint8Array; at: number; readonly fail: (why: string) => never }

/**
 * Reads one value; with `rest` more bytes may follow it. Unsorted keys and leading zeros are accepted: where the exact
 * form matters, the caller compares with the output of `encode`. A repeated key is refused.
 *
 * @throws GodwitError IMAGE_INVALID for `what`.
 */
export function decode(bytes: Uint8Array, what = 'bencoded data', rest = false): Bencoded {
  const fail = (why: string): never => {
    throw new GodwitError({ code: 'IMAGE_INVALID', path: what, why })
  }
  const reader: Reader = { bytes, at: 0, fail }
  const value = valueAt(reader, 0)
  if (!rest && reader.at !== bytes.length) fail(`it goes on past its end, at byte ${reader.at}`)
  return value
}

function valueAt(reader: Reader, depth: number): Bencoded {
  if (depth > DEPTH_MAX) return reader.fail('it is nested too deeply')
  switch (reader.bytes[reader.at]) {
    case INTEGER:
      reader.at++
      return numberUntil(reader, END, true)
    case LIST: {
      reader.at++
      const list: Bencoded[] = []
      while (!tryEnd(reader)) list.push(valueAt(reader, depth + 1))
      return list
    }
    case DICTIONARY:
      reader.at++
      return dictionaryAt(reader, depth)
    default:
      return textAt(reader)
  }
}

function dictionaryAt(reader: Reader, depth: number): BencodedDictionary {
  const dictionary = Object.create(null) as Record<string, Bencoded>
  while (!tryEnd(reader)) {
    const key = Buffer.from(textAt(reader)).toString('latin1')
    if (key in dictionary) reader.fail('a key comes twice')
    dictionary[key] = valueAt(reader, depth + 1)
  }
  return dictionary
}

function tryEnd(reader: Reader): boolean {
  if (reader.at >= reader.bytes.length) reader.fail('it ends early')
  if (reader.bytes[reader.at] !== END) return false
  reader.at++
  return true
}

function textAt(reader: Reader): Uint8Array {
  const length = numberUntil(reader, COLON, false)
  const end = reader.at + length
  if (end > reader.bytes.length) reader.fail('it ends early')
  const text = reader.bytes.subarray(reader.at, end)
  reader.at = end
  return text
}

function numberUntil(reader: Reader, closing: number, signed: boolean): number {
  const { bytes, fail } = reader
  const negative = signed && bytes[reader.at] === MINUS
  if (negative) reader.at++
  const from = reader.at
  let value = 0
  for (; bytes[reader.at] !== closing; reader.at++) {
    const digit = (bytes[reader.at] ?? 0) - 0x30
    if (digit < 0 || digit > 9 || reader.at - from >= DIGITS_MAX)
      return fail(`no number stands at byte ${from}`)
    value = value * 10 + digit
  }
  if (reader.at === from || !Number.isSafeInteger(value)) return fail(`no number stands at byte ${from}`)
  reader.at++
  return negative ? -value : value
}

/** Encodes a value in its canonical form, with sorted keys. Keys whose value is undefined are left out. */
export function encode(value: Encodable): Uint8Array {
  const parts: Uint8Array[] = []
  write(value, parts)
  return Buffer.concat(parts)
}

export type Encodable =
  | number
  | string
  | Uint8Array
  | readonly Encodable[]
  | { readonly [key: string]: Encodable | undefined }

function write(value: Encodable, parts: Uint8Array[]): void {
  const writeText = (text: string): void => void parts.push(Buffer.from(text, 'latin1'))
  if (typeof value === 'number') return writeText(`i${value}e`)
  if (typeof value === 'string') return write(Buffer.from(value), parts)
  if (value instanceof Uint8Array) {
    writeText(`${value.length}:`)
    parts.push(value)
    return
  }
  if (isList(value)) {
    writeText('l')
    for (const each of value) write(each, parts)
    return writeText('e')
  }
  writeText('d')
  for (const key of Object.keys(value).sort()) {
    const each = value[key]
    if (each === undefined) continue
    write(Buffer.from(key, 'latin1'), parts)
    write(each, parts)
  }
  writeText('e')
}

/** Tests for an array. It exists because `Array.isArray` does not narrow the type of a readonly array. */
export const isList = <T>(value: T | readonly T[] | object): value is readonly T[] => Array.isArray(value)
