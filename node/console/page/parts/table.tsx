/** A table that shows 50 rows at a time, so that a page with thousands of VMs stays quick. */
import { ArrowDown, ArrowUp } from 'lucide-preact'
import type { ComponentChildren } from 'preact'
import { useState } from 'preact/hooks'

const PAGE_ROWS = 50
const COLLATOR = new Intl.Collator('en', { numeric: true })

export type Column<T> = {
  readonly title: string
  readonly cell: (row: T) => ComponentChildren
  /** A `wide` column is hidden on a phone. A column of `controls` has no visible title. */
  readonly kind?: 'wide' | 'controls'
  /** Lets the operator sort by this value. */
  readonly sortBy?: (row: T) => string | number
}

export function Table<T>(props: {
  rows: readonly T[]
  columns: readonly Column<T>[]
  /** Identifies a row, so that its buttons keep the focus when rows come and go. */
  keyOf: (row: T) => string | number
  empty: ComponentChildren
}) {
  const { columns, keyOf, rows } = props
  const [wanted, setFirst] = useState(0)
  const [order, setOrder] = useState({ title: '', sign: 1 })
  if (rows.length === 0) return <p class="pad soft">{props.empty}</p>
  const first = wanted < rows.length ? wanted : 0
  const end = Math.min(rows.length, first + PAGE_ROWS)
  const by = columns.find(({ title }) => title === order.title)?.sortBy
  const sorted = by
    ? rows.toSorted((a, b) => order.sign * COLLATOR.compare(String(by(a)), String(by(b))))
    : rows
  const headOf = ({ kind, sortBy, title }: Column<T>) => {
    if (sortBy === undefined) return <span class={kind === 'controls' ? 'unseen' : ''}>{title}</span>
    const isSorted = title === order.title
    return (
      <button onClick={() => setOrder({ title, sign: isSorted ? -order.sign : 1 })}>
        {title} {isSorted && (order.sign > 0 ? <ArrowUp /> : <ArrowDown />)}
      </button>
    )
  }
  const direction = order.sign > 0 ? 'ascending' : 'descending'
  return (
    <>
      <table>
        <thead>
          <tr>
            {columns.map((column) => (
              <th
                key={column.title}
                class={column.kind}
                aria-sort={column.title === order.title ? direction : undefined}
              >
                {headOf(column)}
              </th>
            ))}
          </tr>
        </thead>
        <tbody>
          {sorted.slice(first, end).map((row) => (
            <tr key={keyOf(row)}>
              {columns.map(({ cell, kind, title }) => (
                <td key={title} class={kind}>
                  {cell(row)}
                </td>
              ))}
            </tr>
          ))}
        </tbody>
      </table>
      {rows.length > PAGE_ROWS && (
        <div class="section row">
          <small class="grow">
            {first + 1} to {end} of {rows.length}
          </small>
          <button class="button" disabled={first === 0} onClick={() => setFirst(first - PAGE_ROWS)}>
            Previous
          </button>
          <button class="button" disabled={end === rows.length} onClick={() => setFirst(end)}>
            Next
          </button>
        </div>
      )}
    </>
  )
}
