/** docs/reference/policy.md from the schema of a site's policy. */
import { policyKeys } from '../../node/placement/policy/schema.ts'
import { resolved, spelledOut } from '../../node/placement/policy/site-policy.ts'
import { inline } from './table-cell.ts'

type Schema = {
  readonly type?: string
  readonly title?: string
  readonly description?: string
  readonly enum?: readonly string[]
  readonly minimum?: number
  readonly maximum?: number
  readonly properties?: Readonly<Record<string, Schema>>
}
type Defaults = { readonly [key: string]: string | Defaults }

export const POLICY_EXAMPLE = `mode: auto
thresholds: { notice: 60%, move: 75% }
lasts: 15m
spare: true
movesPerDay: 6
hours: cheapest
prices:
  unit: ct/kWh
  hourly: [21, 19, 18, 18, 19, 22, 29, 35, 36, 31, 27, 24, 22, 22, 24, 28, 33, 39, 41, 38, 32, 28, 25, 23]
`

export const policyPage =
  (): string => `<!-- Printed from node/placement/policy/schema.ts by \`npm run docs\`. Change it there. -->

# A site's policy

What \`godwit policy apply FILE\` reads, as YAML or JSON; [Balance](../guides/balance.md) says how to use it. Each key at the top is optional. An
error names the file, line, column and key, and exits with 2.

| key | type | what it is | default |
|---|---|---|---|
${rowsOf(policyKeys.toJSONSchema() as Schema, spelledOut(resolved({})) as Defaults, '').join('\n')}

Some values follow from others. \`godwit policy show\` prints the result.

- A threshold that is not written gives way to those that are: \`move: 50%\` lowers \`notice\` too.
- Load is judged, and the leader plans, in steps of half of \`lasts\`, between 10 s and 5 min. \`window\` has 288 steps at most.
- With \`sleep\`, the window covers \`sleepAfter\`. So \`sleepAfter: 24h\` makes steps of 5 min, whatever \`lasts\` is.
- With \`lasts\` below 5m, \`rest\` and \`sleepAfter\` default to four times \`lasts\`.

\`hours\` and \`prices\` are in the time zone of the site's leader (\`transfer.timeZone\`).

\`\`\`yaml
${POLICY_EXAMPLE}\`\`\`
`

const rowsOf = ({ properties = {} }: Schema, defaults: Defaults, prefix: string): string[] =>
  Object.entries(properties).flatMap(([key, each]) => {
    const value = defaults[key] ?? {}
    const row = `| \`${prefix}${key}\` | ${typeOf(each)} | ${inline(each.description ?? '')} | ${typeof value === 'object' ? '' : `\`${value}\``} |`
    return [row, ...(typeof value === 'object' ? rowsOf(each, value, `${key}.`) : [])]
  })

const typeOf = ({ enum: choices, maximum, minimum, title, type = '' }: Schema): string =>
  title ??
  choices?.map((each) => `\`${each}\``).join(' or ') ??
  { integer: `${minimum} to ${maximum}`, boolean: 'true or false', object: 'map' }[type] ??
  'text'
