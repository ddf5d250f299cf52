/** Filters, sorts and pages the items of a list. */
import { GodwitError } from '../../../protocols/errors.ts'
import type { Cell, Column, View, Views } from '../columns/column.ts'
import { identity, viewOf } from '../columns/columns.ts'
import { usage } from '../failures.ts'

export type Selection = {
  readonly filters: readonly string[]
  /** The project to filter by. It applies only to lists that have a `project` column. */
  readonly project?: string | undefined
  readonly labels: readonly string[]
  readonly sortBy: string | undefined
  readonly limit: number | undefined
  readonly pageToken: string | undefined
}

type Item = Readonly<Record<string, unknown>>
type Reader = (item: Item) => Cell
export type Page = { readonly items: readonly unknown[]; readonly nextPageToken: string | undefined }

/**
 * Returns one page of the filtered and sorted items.
 * @throws GodwitError USAGE for an unknown key, even if the list is empty. The error lists the known keys.
 */
export async function select(
  kind: string,
  all: readonly unknown[],
  selection: Selection,
  views?: Views,
): Promise<Page> {
  const { filters, labels, limit, pageToken, project, sortBy } = selection
  const view = viewOf(kind, views)
  const isField = async (key: string): Promise<boolean> =>
    all.some((item) => Object.hasOwn(item as Item, key)) || (await fieldsOf(kind)).includes(key)
  /** Returns a function that reads the column `key` of an item, or else its JSON field of that name. */
  const reader = async (key: string): Promise<Reader> => {
    const column = columnNamed(view, key)
    if (column !== undefined) return (item) => column.value(item as never)
    if (!(await isField(key))) usage(`no column or field ${key}; use ${keysOf(view)}`)
    return ({ [key]: value = null }) =>
      typeof value === 'object' && value !== null ? JSON.stringify(value) : (value as Cell)
  }
  let items = all as readonly Item[]
  const own = project !== undefined && columnNamed(view, 'project') ? [`project=${project}`] : []
  for (const filter of [...filters, ...own]) {
    const [, key = '', not, wanted = ''] =
      /^([A-Za-z0-9-]+)(!)?=(.*)$/.exec(filter) ?? usage(`--filter ${filter}: write key=value`)
    const read = await reader(key)
    items = items.filter((item) => wanted.split(',').includes(String(read(item))) === (not === undefined))
  }
  for (const label of labels) {
    const [, key = '', wanted] = /^([^=]+)=(.*)$/s.exec(label) ?? usage(`--label ${label}: write label=value`)
    if (!(await isField('labels')))
      throw new GodwitError({ code: 'UNSUPPORTED', what: '--label for this list' })
    items = items.filter((item) => (item['labels'] as Item | undefined)?.[key] === wanted)
  }
  if (sortBy !== undefined)
    items = sorted(items, await reader(sortBy.replace(/^-/, '')), sortBy.startsWith('-'))
  if (pageToken !== undefined) {
    const at = items.findIndex((item) => tokenOf(view, item) === pageToken)
    if (at < 0) usage('--page-token: the list has changed; start again without it')
    items = items.slice(at + 1)
  }
  if (limit === undefined || items.length <= limit) return { items, nextPageToken: undefined }
  const page = items.slice(0, limit)
  return { items: page, nextPageToken: tokenOf(view, page.at(-1) as Item) }
}

/** Returns the columns that `names` lists, or else the view's default columns. */
export function columnsOf(
  view: View,
  names: string | undefined,
  wide: boolean,
  items: readonly unknown[] = [],
): readonly Column[] {
  const isUsed = ({ isSparse, usual = null, value }: Column): boolean =>
    isSparse === true && items.some((each) => value(each as never) !== usual)
  if (names === undefined)
    return view.columns.filter((column) => wide || column.wide !== true || isUsed(column))
  return names.split(',').map((name) => {
    const column = columnNamed(view, name.trim().toLowerCase())
    return column ?? usage(`no column ${name}; use ${keysOf(view)}`)
  })
}

const columnNamed = (view: View, name: string): Column | undefined =>
  view.columns.find(({ key }) => key === name) ?? view.columns.find(({ title }) => title === name)

const keysOf = (view: View): string => view.columns.map(({ key }) => key).join(', ')

/**
 * Returns the fields that items of a list can have. It loads all schemas, so it is called only for a key that no item
 * has.
 */
async function fieldsOf(kind: string): Promise<string[]> {
  const { OPERATIONS } = await import('../../rpc/operations.ts')
  return Object.values(OPERATIONS)
    .filter((operation) => operation.kind === kind)
    .flatMap(({ answer }) => Object.keys((answer as { element?: { shape?: object } }).element?.shape ?? {}))
}

function sorted(items: readonly Item[], read: Reader, down: boolean): readonly Item[] {
  const compare = (a: Item, b: Item): number => {
    const x = read(a)
    const y = read(b)
    // Unknown values come last in either order.
    if (x === null || y === null) return Number(x === null) - Number(y === null)
    const order = typeof x === 'number' && typeof y === 'number' ? x - y : String(x).localeCompare(String(y))
    return down ? -order : order
  }
  return items.toSorted(compare)
}

const tokenOf = (view: View, item: Item): string => Buffer.from(identity(view, item)).toString('base64url')
