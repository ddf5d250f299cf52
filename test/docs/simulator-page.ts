/** The table of keys in docs/guides/simulator.md, which is otherwise written by hand, from the form of network files. */
import { meshFile } from '../../simulator/plan/mesh-file.ts'
import { inline } from './source.ts'

/** What of JSON Schema, and of the descriptions in mesh-file.ts, the table needs. */
type Key = {
  readonly description?: string
  readonly as?: string
  readonly otherwise?: string
  readonly items?: Key
  readonly properties?: Readonly<Record<string, Key>>
  readonly required?: readonly string[]
}

const HEAD = '| key | what it is | written as | without it |'

export function simulatorPage(text: string): string {
  const rows = rowsOf(meshFile.toJSONSchema({ io: 'input' }) as Key, '')
  const table = [HEAD, '|---|---|---|---|', ...rows, ''].join('\n')
  return text.replace(/^\| key \| what it is \| written as \|.*\n(?:\|.*\n)+/m, () => table)
}

function rowsOf({ properties = {}, required = [] }: Key, prefix: string): string[] {
  return Object.entries(properties).flatMap(([key, each]) => {
    const { as = '', description = '', otherwise = '' } = each
    const without = required.includes(key) && prefix !== '' ? 'it must be there' : otherwise
    const row = `| \`${prefix}${key}\` | ${inline(description)} | ${as} | ${without} |`
    // `defaults` has the keys of a site.
    return key === 'defaults'
      ? [row]
      : [row, ...rowsOf(each.items ?? {}, `${key}[].`), ...rowsOf(each, `${prefix}${key}.`)]
  })
}
