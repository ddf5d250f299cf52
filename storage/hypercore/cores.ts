/** Lists and searches journal folders, which have one hypercore for each boot of a peer. */
import { createPrivateKey, createPublicKey, hkdfSync, type KeyObject, sign, verify } from 'node:crypto'
import { readdir, stat } from 'node:fs/promises'
import { join } from 'node:path'
import type Hypercore from 'hypercore'
import { CLOCK_SET_MS } from '../../protocols/dates.ts'
import { describeFailure, failureOf } from '../../protocols/errors.ts'
import { JOURNAL_SCAN_MAX, JOURNAL_TAIL_MAX } from '../../protocols/limits.ts'
import type { JournalEntry, JournalQuery } from '../journal.ts'
import { entryCodec, linkIn, truncate } from './entries.ts'
import { openCore } from './remote-core.ts'

const READ_AHEAD = 64

export const pathOf = (folder: string, boot: number): string => join(folder, String(boot).padStart(8, '0'))

/** Returns the numbers of the boots that have a journal in the folder, in ascending order. */
export async function bootsIn(folder: string): Promise<number[]> {
  const names = await readdir(folder).catch(() => [])
  return names
    .filter((name) => /^\d{8,}$/.test(name))
    .map(Number)
    .sort((a, b) => a - b)
}

/** Opens a hypercore of a journal, calls `run` with it, and closes it afterwards. */
export async function withCore<T>(path: string, run: (core: Hypercore) => Promise<T>): Promise<T> {
  const core = await openCore(path)
  try {
    return await run(core)
  } finally {
    await core.close().catch(() => {})
  }
}

/** Returns the entry at `index`, or `undefined` if it was dropped or has not been copied. */
export async function entryAt(core: Hypercore, index: number): Promise<JournalEntry | undefined> {
  const block = await core.get(index, { wait: false })
  return block === null ? undefined : entryCodec.decode(block)
}

type Search = {
  readonly query: JournalQuery
  readonly limit: number
  looked: number
  /** Whether the search is complete, so that older entries need not be read. */
  isOver: boolean
  /** The matching entries, newest first. */
  readonly found: JournalEntry[]
}

/**
 * Returns up to `limit` recent journal entries that match the query, oldest first.
 * @param open The hypercore that is open already, with the number of the peer's start that it belongs to.
 */
export async function newestIn(
  folder: string,
  limit: number,
  query: JournalQuery,
  open?: { readonly boot: number; readonly core: Hypercore | undefined },
): Promise<JournalEntry[]> {
  const search: Search = {
    query,
    limit: Math.min(limit, JOURNAL_TAIL_MAX),
    looked: 0,
    isOver: limit === 0,
    found: [],
  }
  if (open?.core !== undefined && !search.isOver) await findNewest(open.core, search)
  for (const boot of (await bootsIn(folder)).reverse()) {
    if (search.isOver) break
    if (boot === open?.boot) continue
    try {
      await withCore(pathOf(folder, boot), (core) => findNewest(core, search))
    } catch (error) {
      const text = `the journal of boot ${boot} cannot be read: ${describeFailure(failureOf(error))}`
      // An unreadable journal has no entry with a time, so the event that reports it gets the time of its folder.
      const atMs = Math.round((await stat(pathOf(folder, boot)).catch(() => undefined))?.mtimeMs ?? 0)
      search.found.push(truncate({ atMs, kind: 'journal', subject: `boot ${boot}`, text }))
    }
  }
  return search.found.reverse()
}

async function findNewest(core: Hypercore, search: Search): Promise<void> {
  const { found, limit, query } = search
  const { after, sinceMs = 0, wanted = () => true } = query
  for await (const entry of newestFirst(core)) {
    // Missing entries at the end are skipped, because a copy may lack its newest entries. Any other gap is the dropped
    // beginning of the journal.
    if (entry === undefined && found.length === 0) continue
    if (entry === undefined) return
    if (entry.atMs < sinceMs) {
      search.isOver = entry.atMs >= CLOCK_SET_MS
      // If the entry looks old only because the clock was set later in this boot, the search continues with earlier
      // boots.
      return
    }
    search.isOver = after?.(entry) === true
    if (search.isOver) return
    if (linkIn(entry) === undefined && wanted(entry)) found.push(entry)
    if (after !== undefined && found.length > limit) found.shift()
    search.isOver = (after === undefined && found.length >= limit) || ++search.looked >= JOURNAL_SCAN_MAX
    if (search.isOver) return
  }
}

/**
 * Yields the journal entries in a hypercore, newest first. It reads ahead, because each read is a round trip to another
 * process. An unreadable entry throws only when it is reached.
 */
async function* newestFirst(core: Hypercore): AsyncGenerator<JournalEntry | undefined> {
  for (let end = core.length; end > 0; end -= READ_AHEAD) {
    const reads = Array.from({ length: Math.min(end, READ_AHEAD) }, (_, at) => entryAt(core, end - 1 - at))
    await Promise.allSettled(reads)
    for (const read of reads) yield await read
  }
}

type KeyPair = { publicKey: Buffer; secretKey: Buffer }

/**
 * Derives the Ed25519 key pair of one boot, in libsodium's format: the secret key is the seed followed by the public
 * key.
 */
export function keyPairOf(seed: Uint8Array, boot: number): KeyPair {
  const own = Buffer.from(hkdfSync('sha256', seed, '', `godwit journal, boot ${boot}`, 32))
  const publicKey = createPublicKey(privateKey(own)).export({ format: 'der', type: 'spki' }).subarray(-32)
  return { publicKey, secretKey: Buffer.concat([own, publicKey]) }
}

/** Signs the journal key of one boot with the peer's identity key. */
export const signBootKey = (seed: Uint8Array, boot: number, publicKey: Uint8Array): Buffer =>
  sign(null, claim(boot, publicKey), privateKey(seed))

/**
 * Returns whether the peer has signed `publicKey` as the journal key of this boot.
 * @param identity The public key of the peer.
 */
export function isConfirmed(
  identity: Uint8Array,
  boot: number,
  publicKey: Uint8Array,
  signature: Uint8Array,
): boolean {
  const key = createPublicKey({ key: Buffer.concat([SPKI_HEAD, identity]), format: 'der', type: 'spki' })
  return verify(null, claim(boot, publicKey), key, signature)
}

const claim = (boot: number, publicKey: Uint8Array): Buffer =>
  Buffer.concat([Buffer.from(`godwit journal key, boot ${boot}\n`), publicKey])

const privateKey = (seed: Uint8Array): KeyObject =>
  createPrivateKey({ key: Buffer.concat([PKCS8_HEAD, seed]), format: 'der', type: 'pkcs8' })

/** The DER headers of a 32-byte Ed25519 key (RFC 8410): PKCS #8 for a private key, and SPKI for a public key. */
const PKCS8_HEAD = Buffer.from('302e020100300506032b657004220420', 'hex')
const SPKI_HEAD = Buffer.from('302a300506032b6570032100', 'hex')
