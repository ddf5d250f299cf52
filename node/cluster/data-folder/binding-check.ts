/**
 * Checks at start whether a data folder is the one that this peer used last. The functions are pure.
 *
 * A folder that was restored from a backup, rolled back with its file system or copied to another machine holds old
 * votes, grants and promises. With them the peer could vote twice in a term, or start a VM that has moved away. So a
 * counter is kept in two places: in the *binding*, a record inside the folder, and in the *mark*, a small file outside
 * it. Both are raised at each start, at each stop, and soon after a durable write. The binding goes first:
 *
 *   binding n, mark n ──binding synced──▶ binding n+1, mark n ──mark synced──▶ binding n+1, mark n+1
 *
 *   at start              what has happened                                        result
 *   binding = mark        nothing, or a crash between two raises                   bound
 *   binding = mark + 1    a crash during a raise; the next raise syncs the mark    bound
 *   binding < mark        the folder is older than the mark: it was restored       mismatch
 *   binding > mark + 1    the mark is older than the folder: it was restored       mismatch
 *
 * The store writes in order, so a folder with a certain counter has everything that was durable before that raise.
 *
 * Not detected: folder and mark rolled back together, as by a snapshot of the whole machine; and a copy that lacks only
 * the writes of the last BINDING_RAISE_MS before a crash.
 */
import { type Binding, bindingIn, type Facts, type Position } from '../../../storage/records.ts'
import { describeDamage } from '../../../storage/seal.ts'
import type { Store } from '../../../storage/store.ts'

/** The result of reading the mark, the file outside the data folder that reveals a restored or copied folder. */
export type FoundMark =
  | { readonly kind: 'none' }
  | { readonly kind: 'mark'; readonly mark: Position }
  /** The mark file, which reveals a restored or copied data folder, exists, but its content is invalid. */
  | { readonly kind: 'damaged'; readonly why: string }
  /** The file or its folder cannot be read. */
  | { readonly kind: 'unusable'; readonly why: string }

export type BindingResult =
  | { readonly kind: 'bound' }
  /** The data folder has no record that binds it to a machine: it is new, or from a release without such records. */
  | { readonly kind: 'first' }
  | { readonly kind: 'mismatch'; readonly why: string }

/** The maximum length of the reason for a mismatch, which goes into messages and the journal. */
const WHY_MAX = 400

/** The facts to which a data folder is bound, each with its name in messages. */
const FACTS = [
  ['machine', 'machine'],
  ['product', 'the hardware with product uuid'],
  ['fileSystem', 'file system'],
  ['folder', 'the folder with'],
] as const

/** Checks that an opened store was not restored or copied, and that the disk has not damaged its records. */
export function checkStore(
  store: Pick<Store, 'recovered' | 'damage'>,
  found: FoundMark,
  facts: Facts,
): BindingResult {
  const damage = describeDamage(store.damage ?? [])
  if (damage !== '') return { kind: 'mismatch', why: damage.slice(0, WHY_MAX) }
  return checkBinding(bindingIn(store), found, facts)
}

export function checkBinding(binding: Binding | undefined, found: FoundMark, facts: Facts): BindingResult {
  const why = whyMismatch(binding, found, facts)
  if (why !== undefined) return { kind: 'mismatch', why: why.slice(0, WHY_MAX) }
  return { kind: binding === undefined ? 'first' : 'bound' }
}

function whyMismatch(binding: Binding | undefined, found: FoundMark, facts: Facts): string | undefined {
  const mark = markIn(found)
  if (found.kind === 'damaged') return `its mark cannot be read: ${found.why}`
  // A new data folder is used even if the location of its mark cannot be read. The mark is a file outside the folder
  // that reveals a restored or copied folder. `godwit status` then shows the folder as unbound.
  if (binding === undefined)
    return mark && `it has no binding, and its mark has counter ${mark.counter}: it is older than its mark`
  // A fact about the machine or file system is empty if it could not be read, and is then not compared.
  for (const [fact, what] of FACTS)
    if (binding[fact] !== '' && facts[fact] !== '' && binding[fact] !== facts[fact])
      return `it was bound to ${what} ${withDate(binding[fact])}, and this is ${withDate(facts[fact])}`
  // The data folder's `binding` record and the `mark` file outside the folder may differ if the binding's first update
  // was interrupted, or if the mark could never be written.
  if (isFirstRaise(binding, mark)) return undefined
  if (found.kind === 'unusable') return `its mark cannot be read: ${found.why}`
  if (mark === undefined) return 'its mark is missing'
  if (binding.id !== mark.id)
    return `it has incarnation ${binding.incarnation}, and its mark has incarnation ${mark.incarnation}: the peer was replaced since`
  const counters = `its counter is ${binding.counter}, that of the mark ${mark.counter}`
  if (binding.counter < mark.counter) return `it is older than its mark: ${counters}`
  return binding.counter > mark.counter + 1 ? `its mark is older than the folder: ${counters}` : undefined
}

export const markIn = (found: FoundMark): Position | undefined =>
  found.kind === 'mark' ? found.mark : undefined

/**
 * Returns whether the data folder's binding record is of a new incarnation (counter 1) whose mark is not written yet.
 * The mark, the file outside the folder that reveals a restored or copied folder, is then missing or belongs to the
 * previous incarnation.
 */
const isFirstRaise = (binding: Binding, mark: Position | undefined): boolean =>
  binding.counter === 1 && (mark === undefined || mark.incarnation < binding.incarnation)

/**
 * Returns whether the counter in the mark file (which lies outside the data folder, to reveal a restored folder) lags
 * the counter in the data folder, so that the mark must be written before the next increment.
 */
export const isMarkBehind = (mark: Position | undefined, { id, counter }: Position): boolean =>
  mark === undefined || mark.id !== id || mark.counter < counter

/**
 * Returns whether the data folder and the mark file outside it have the same id and counter. Then a folder on another
 * machine was moved there, not restored from a backup.
 */
export const isAsNewAsMark = (binding: Binding | undefined, found: FoundMark): boolean =>
  binding !== undefined && markIn(found)?.id === binding.id && markIn(found)?.counter === binding.counter

/**
 * Returns the identifiers of machine, hardware, file system and folder to which the data folder is bound next. An
 * identifier that cannot be read at this start keeps its earlier value.
 */
export const mergeFacts = (bound: Facts, now: Facts): Facts => ({
  machine: now.machine || bound.machine,
  product: now.product || bound.product,
  fileSystem: now.fileSystem || bound.fileSystem,
  folder: now.folder || bound.folder,
})

/** Shows a folder's creation time as a date. The time is stored and compared in nanoseconds. */
const withDate = (fact: string): string =>
  fact.replace(/(?<=, made at )\d{19}$/, (ns) => new Date(Number(ns.slice(0, -6))).toISOString())
