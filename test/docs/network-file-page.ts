/** docs/reference/network-file.md from the schema of the simulator's network files. */
import { meshFile } from '../../simulator/plan/mesh-file.ts'
import { inline } from './table-cell.ts'

/** What of JSON Schema, and of the descriptions in mesh-file.ts, the table needs. */
type Key = {
  readonly description?: string
  readonly as?: string
  readonly otherwise?: string
  readonly items?: Key
  readonly properties?: Readonly<Record<string, Key>>
  readonly required?: readonly string[]
}

export function networkFilePage(): string {
  const rows = rowsOf(meshFile.toJSONSchema({ io: 'input' }) as Key, '')
  return `<!-- Printed from simulator/plan/mesh-file.ts by \`npm run docs\`. Change it there. -->

# The simulator's network file

[The guide](../guides/simulator.md) has examples. A file has at most 256 sites and 1,024 peers.

Quantities have a unit: \`20 Mbit/s\`, \`24 ms\`, \`0.2 %\`, \`2 GiB\`, \`1 h 30 min\`. A number alone is in Mbit/s, ms or MiB, and seconds for events.

| key | what it is | written as | without it |
|---|---|---|---|
${rows.join('\n')}
`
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
