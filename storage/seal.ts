/**
 * The seal detects damage of the records that decide what a peer may do. (Raft's records have checks of their own.)
 * LevelDB skips what it cannot read of its log, and trusts what it reads in a table. So each record has a checksum
 * (checksums.ts), and each batch that changes a record also writes the seal: the number of records of each kind, and a
 * digest over them.
 *
 * Invariants:
 *   - A record that changed on disk is never returned. A lost record is noticed, unless everything written later is lost
 *     too; the mark outside the folder detects that (node/cluster/data-folder/binding-check.ts).
 *   - A damaged store keeps its old seal, however often it is opened and written to, until `resealOp` accepts it as it
 *     is.
 *   - Versions that do not know seals can read the records, and their writes cause no false alarm.
 *
 * `meta/boots` tells which version wrote last, because every version raises it before it uses a folder:
 *
 *   seal       meta/boots                  then
 *   missing    any                         an older version wrote last: the next write seals everything again
 *   sound      no sum, above the seal's    the same
 *   sound      else                        all must match, except what an older `join` writes, which does not raise boots
 *   damaged    any                         missing records cannot be detected: damage
 */
import { hash } from 'node:crypto'
import { codec } from '../protocols/codec.ts'
import { bytes, dictionary, integer, list, type Of, optional, record, text } from '../protocols/shape.ts'
import { key } from './keyspace.ts'
import { type Pair, pairsBetween, valueAt, withChanges } from './sorted-records.ts'
import { isPlainRecord } from './records.ts'
import type { Damage, Op } from './store.ts'
import { hasSum, isDigits, withSum } from './checksums.ts'

const SEAL = key('meta', 'seal')
const BOOTS = key('meta', 'boots')
const IDENTITY = key('meta', 'identity')
/**
 * The key of the store's format version. The seal (the digest over the store's records) leaves it out, because
 * LevelDB's adapter reads it before anything else, and refuses a changed value.
 */
const FORMAT = key('meta', 'format')

const SPACES = (['meta', 'grant', 'promise', 'arrival', 'doubt', 'pin', 'publication', 'peer'] as const).map(
  (space) => key(space),
)
/** The kinds of records that `join` writes to the folder of a peer that was removed. */
const JOINED: ReadonlySet<string> = new Set([IDENTITY, key('meta', 'left'), key('peer')])

/**
 * The count and combined digest of one kind of record. `digest` is the XOR of the records' digests, so that a write
 * need not read the other records.
 */
type Tally = { readonly count: number; readonly digest: bigint }
const NONE: Tally = { count: 0, digest: 0n }

const sealShape = record({
  boots: integer(0, 2 ** 52),
  /** A copy of the identity record, without which a folder cannot be opened, not even by `peer replace`. */
  identity: optional(bytes(4_096)),
  /**
   * The key prefixes that this seal (the digest that reveals damage to the store's records) covers. A later release may
   * cover more.
   */
  spaces: list(text(64), 32),
  kinds: dictionary(record({ count: integer(1, 2 ** 40), digest: text(16) }), 64),
})
const sealRecord = codec('seal', sealShape)

/**
 * The operation that accepts a damaged store as it is, and seals it again. Records that changed on disk move to
 * `quarantine/records/`.
 */
export const resealOp: Op = { kind: 'del', key: SEAL }

export type CoveredBatch = {
  /** The batch with checksums, and with a new seal (the digest over the store's records) if one is due. */
  readonly ops: readonly Op[]
  /**
   * Whether the batch changes records that the seal (the store's integrity digest) covers, and so must be synced.
   * Otherwise a power cut could lose it but keep a later batch with a later seal.
   */
  readonly isSealed: boolean
  /** Call this once the batch is written, before passing the next batch to `cover`. */
  readonly written: () => void
}

export class Seal {
  readonly damage: readonly Damage[]
  /** The records that were found, in key order, except those that changed on disk. */
  readonly pairs: readonly Pair[]
  readonly #changed: readonly Pair[]
  /**
   * The valid records that lack a checksum, and the records that were restored from the seal (the record that holds the
   * counts and digests of the others). Both are written with the next seal.
   */
  readonly #unsummed: Map<string, Uint8Array>
  /**
   * The digests of the records on disk that differ from `pairs`. The value is `undefined` for a record that is not on
   * disk.
   */
  readonly #digests = new Map<string, bigint | undefined>()
  #tallies: ReadonlyMap<string, Tally>
  #boots: number
  #identity: Uint8Array | undefined
  #isBroken: boolean

  /**
   * Checks `found`, which has all records of the store, against the seal, the stored digest over those records. The
   * simulator passes its own `check`, which caches the results for records that hosts share.
   */
  constructor(found: readonly Pair[], check: typeof checkRecord = checkRecord) {
    const changed: Pair[] = []
    const digests = new Map<string, bigint>()
    this.#unsummed = new Map()
    for (const pair of found) {
      const [at, value] = pair
      if (!isSealed(at)) continue
      const { isSound, isSummed, digest } = check(at, value)
      if (!isSound) {
        changed.push(pair)
        continue
      }
      if (value.length > 0 && !isSummed) this.#unsummed.set(at, value)
      if (at !== BOOTS) digests.set(at, digest)
    }
    this.#changed = changed
    this.#tallies = updateTallies(new Map(), digests, () => undefined)
    const sound = withChanges(found, new Map(changed.map(([at]) => [at, undefined])))

    const seal = sealIn(found)
    const boots = numberIn(valueAt(sound, BOOTS))
    this.damage = [
      ...this.#changed.filter(([at]) => at !== BOOTS).map(([at]) => ({ kind: 'changed', keys: at }) as const),
      ...this.#compare(seal, boots),
    ]
    this.#isBroken = this.damage.length > 0

    const known = seal === 'damaged' ? undefined : seal
    const restored = new Map<string, Uint8Array>()
    this.#boots = Math.max(boots, known?.boots ?? 0)
    if (this.#boots > boots) restored.set(BOOTS, Buffer.from(String(this.#boots)))
    this.#identity = valueAt(sound, IDENTITY) ?? known?.identity
    if (!digests.has(IDENTITY) && this.#identity !== undefined) restored.set(IDENTITY, this.#identity)
    for (const [at, value] of restored) {
      this.#unsummed.set(at, value)
      this.#digests.set(at, undefined)
    }
    this.pairs = restored.size === 0 ? sound : withChanges(sound, restored)
  }

  /**
   * Returns the digest of a record that is protected against damage (sealed), as it is on disk, or `undefined` if there
   * is no such record.
   */
  #digestAt(at: string): bigint | undefined {
    if (this.#digests.has(at)) return this.#digests.get(at)
    const value = isSealed(at) && at !== BOOTS ? valueAt(this.pairs, at) : undefined
    return value && digestOf(at, value)
  }

  cover(batch: readonly Op[]): CoveredBatch {
    const ops: Op[] = []
    const after = new Map<string, Uint8Array | undefined>()
    const put = (at: string, value: Uint8Array): void => {
      const summed = withSum(at, value)
      ops.push({ kind: 'put', key: at, value: summed })
      after.set(at, summed)
    }
    for (const op of batch) {
      if (op.kind === 'put' && isSealed(op.key)) {
        put(op.key, op.value)
        continue
      }
      ops.push(op)
      if (op.kind === 'del' && isSealed(op.key)) after.set(op.key, undefined)
      if (op.kind !== 'clear') continue
      const found = pairsBetween(this.pairs, op.gte, op.lt).map(([at]) => at)
      for (const at of [...found, ...this.#digests.keys(), ...after.keys()])
        if (at >= op.gte && at < op.lt && (after.has(at) || this.#digestAt(at) !== undefined))
          after.set(at, undefined)
    }
    const isTaken = batch.some((op) => op.kind === 'del' && op.key === SEAL)
    const isDue = isTaken || (after.size > 0 && !this.#isBroken)
    if (isTaken) {
      for (const [at, value] of this.#changed) {
        ops.push({ kind: 'put', key: key('quarantine', 'records', at), value })
        if (!after.has(at)) ops.push({ kind: 'del', key: at })
      }
    }
    if (isDue) for (const [at, value] of this.#unsummed) if (!after.has(at)) put(at, value)
    if (after.size === 0 && !isDue) return { ops: batch, isSealed: false, written: () => {} }

    const boots = numberIn(after.get(BOOTS)) || this.#boots
    const identity = after.has(IDENTITY) ? after.get(IDENTITY) : this.#identity
    const digests = new Map<string, bigint | undefined>()
    for (const [at, value] of after) if (at !== BOOTS) digests.set(at, value && digestOf(at, value))
    const tallies = updateTallies(this.#tallies, digests, (at) => this.#digestAt(at))
    if (isDue) ops.push(sealOp({ boots, ...(identity !== undefined && { identity }) }, tallies))
    const written = (): void => {
      for (const at of after.keys()) this.#unsummed.delete(at)
      for (const [at, digest] of digests)
        if (digest === undefined && valueAt(this.pairs, at) === undefined) this.#digests.delete(at)
        else this.#digests.set(at, digest)
      this.#tallies = tallies
      this.#boots = boots
      this.#identity = identity
      if (isDue) this.#isBroken = false
    }
    return { ops, isSealed: true, written }
  }

  /**
   * Compares the stored records with the seal, the record that holds their counts and digests, as the table at the top
   * of this file says.
   */
  #compare(seal: ReturnType<typeof sealIn>, boots: number): Damage[] {
    if (seal === undefined) return []
    if (seal === 'damaged') return [{ kind: 'changed', keys: SEAL }]
    const isOlders = (at: string): boolean => this.#unsummed.has(at)
    if (isOlders(BOOTS) && boots > seal.boots) return []
    const isJoined = !isOlders(BOOTS) && [...this.#unsummed.keys()].some((at) => JOINED.has(kindOf(at)))
    const damage: Damage[] = []
    for (const kind of new Set([...Object.keys(seal.kinds), ...this.#tallies.keys()])) {
      if (isJoined && JOINED.has(kind)) continue
      if (!seal.spaces.some((space) => kind.startsWith(space))) continue
      const { count, digest } = this.#tallies.get(kind) ?? NONE
      const sealed = seal.kinds[kind] ?? { count: 0, digest: '0' }
      const changed = this.#changed.filter(([at]) => kindOf(at) === kind).length
      const missing = sealed.count - count - changed
      if (missing > 0) damage.push({ kind: 'missing', keys: kind, count: missing })
      else if (changed === 0 && digest.toString(16) !== sealed.digest)
        damage.push({ kind: 'outdated', keys: kind })
    }
    return damage
  }
}

const NOUNS: Readonly<Record<string, string>> = {
  [key('grant')]: 'grant',
  [key('promise')]: 'promise',
  [key('doubt')]: 'doubt',
  [key('pin')]: 'pin',
  [key('publication')]: 'publication',
  [key('peer')]: 'known peer',
}

/** Describes damage for the operator. Returns an empty string if there is no damage. */
export function describeDamage(damage: readonly Damage[]): string {
  const sentences = damage.map((each) => {
    const noun = NOUNS[each.keys]
    if (each.kind === 'changed') return `the disk has changed its record ${each.keys}`
    if (each.kind === 'outdated')
      return noun === undefined
        ? `its record ${each.keys} is not as it was written last`
        : `its ${noun}s are not as they were written last`
    if (noun === undefined) return `its record ${each.keys} is missing`
    return each.count === 1 ? `a ${noun} is missing` : `${each.count} ${noun}s are missing`
  })
  return sentences.join('; ')
}

const isSealed = (at: string): boolean =>
  at !== SEAL && at !== FORMAT && SPACES.some((space) => at.startsWith(space))

/**
 * Returns the kind under which the seal (the digest over the store's records) counts a record: its key prefix or, for a
 * record in `meta/`, its whole key.
 */
const kindOf = (at: string): string => (at.startsWith(key('meta')) ? at : at.slice(0, at.indexOf('/') + 1))

export type CheckedRecord = {
  /** Whether the record has a correct checksum, or is a valid record of a release without checksums. */
  readonly isSound: boolean
  readonly isSummed: boolean
  readonly digest: bigint
}

export function checkRecord(at: string, value: Uint8Array): CheckedRecord {
  const isSummed = hasSum(at, value)
  const isSound = isSummed || isPlain(at, value)
  return { isSound, isSummed, digest: isSound ? digestOf(at, value) : 0n }
}

function isPlain(at: string, value: Uint8Array): boolean {
  if (at === BOOTS) return isDigits(value)
  return at.startsWith(key('doubt')) ? value.length === 0 : isPlainRecord(at, value)
}

const numberIn = (value: Uint8Array | undefined): number =>
  value === undefined ? 0 : Math.trunc(Number(Buffer.from(value).toString()))

const digestOf = (at: string, value: Uint8Array): bigint => {
  const bytes = Buffer.concat([Buffer.from(`${at}\0`), withSum(at, value)])
  return BigInt(`0x${hash('sha256', bytes, 'hex').slice(0, 16)}`)
}

/**
 * Returns the tallies `before` (the count and combined digest of each kind of record), updated for changed records.
 * `now` has their new digests, with `undefined` for deleted records, and `were` returns their old digests.
 */
function updateTallies(
  before: ReadonlyMap<string, Tally>,
  now: ReadonlyMap<string, bigint | undefined>,
  were: (at: string) => bigint | undefined,
): ReadonlyMap<string, Tally> {
  const tallies = new Map(before)
  for (const [at, digest] of now) {
    const old = were(at)
    const tally = tallies.get(kindOf(at)) ?? NONE
    const count = tally.count + Number(digest !== undefined) - Number(old !== undefined)
    if (count === 0) tallies.delete(kindOf(at))
    else tallies.set(kindOf(at), { count, digest: tally.digest ^ (old ?? 0n) ^ (digest ?? 0n) })
  }
  return tallies
}

function sealOp(
  about: Pick<Of<typeof sealShape>, 'boots' | 'identity'>,
  tallies: ReadonlyMap<string, Tally>,
): Op {
  const kinds = Object.fromEntries(
    [...tallies].map(([kind, { count, digest }]) => [kind, { count, digest: digest.toString(16) }]),
  )
  const value = sealRecord.encode({ ...about, spaces: SPACES, kinds })
  return { kind: 'put', key: SEAL, value: withSum(SEAL, value) }
}

function sealIn(found: readonly Pair[]): Of<typeof sealShape> | 'damaged' | undefined {
  const value = found.find(([at]) => at === SEAL)?.[1]
  if (value === undefined) return undefined
  return hasSum(SEAL, value) ? sealRecord.decode(value) : 'damaged'
}
