/**
 * Computes and applies the difference between two states of the page, so that little is sent over a slow link. For a
 * list, only the changed items are sent, identified by their ids. applyChanges(a, changesBetween(a, b)) equals b.
 */

export type State = Readonly<Record<string, unknown>>
type Item = { readonly id: string }
export type Changes = {
  /** The fields of the state that are replaced entirely. */
  readonly whole: State
  /**
   * The changed items of each list. `order` lists all ids, and is present only if items were added, removed or
   * reordered.
   */
  readonly items: Readonly<
    Record<string, { readonly set: readonly Item[]; readonly order?: readonly string[] }>
  >
  /** The names of the fields that were removed from the state. */
  readonly gone: readonly string[]
}

const isList = (value: unknown): value is readonly Item[] =>
  Array.isArray(value) && value.every((item: unknown) => typeof (item as Item | null)?.id === 'string')

export function changesBetween(before: State, after: State): Changes {
  const whole: Record<string, unknown> = {}
  const items: Record<string, { set: readonly Item[]; order?: readonly string[] }> = {}
  for (const [part, now] of Object.entries(after)) {
    const then = before[part]
    if (then === now || JSON.stringify(then) === JSON.stringify(now)) continue
    if (!isList(then) || !isList(now) || then.length === 0) {
      whole[part] = now
      continue
    }
    const known = new Map(then.map((item) => [item.id, JSON.stringify(item)]))
    const isSameOrder = then.length === now.length && then.every(({ id }, at) => id === now[at]?.id)
    items[part] = {
      set: now.filter((item) => known.get(item.id) !== JSON.stringify(item)),
      ...(!isSameOrder && { order: now.map(({ id }) => id) }),
    }
  }
  return { whole, items, gone: Object.keys(before).filter((part) => !(part in after)) }
}

export function applyChanges(before: State, { gone, items, whole }: Changes): State {
  const after: Record<string, unknown> = { ...before, ...whole }
  for (const part of gone) delete after[part]
  for (const [part, { order, set }] of Object.entries(items)) {
    const then = (before[part] ?? []) as readonly Item[]
    const known = new Map([...then, ...set].map((item) => [item.id, item]))
    const ids = order ?? then.map(({ id }) => id)
    after[part] = ids.flatMap((id) => known.get(id) ?? [])
  }
  return after
}
