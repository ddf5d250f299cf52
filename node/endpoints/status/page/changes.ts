/**
 * What has changed between two states of the page, so that a page on a slow link is sent little: of a list only its changed items, by
 * their ids. applyChanges(a, changesBetween(a, b)) equals b.
 */

export type State = Readonly<Record<string, unknown>>
type Item = { readonly id: string }
export type Changes = {
  /** Parts that are replaced. */
  readonly whole: State
  /** Parts of which items change; `order`: all ids, if there are others now, or in another order. */
  readonly items: Readonly<
    Record<string, { readonly set: readonly Item[]; readonly order?: readonly string[] }>
  >
  /** Parts that are gone. */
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
