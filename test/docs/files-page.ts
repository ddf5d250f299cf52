/** docs/reference/files.md from the schemas of the documents for `apply`. */
import { NAMED_KINDS, type KindName } from '../../node/cli/files/kinds.ts'
import { keysOf } from '../../node/cli/files/schema.ts'
import { policyKeys } from '../../node/placement/policy/schema.ts'
import { storedSpec } from '../../node/vm/spec/spec.ts'
import { rowsOf, type Schema } from './spec-page.ts'

/** Keys that another page has. */
const ELSEWHERE: Partial<Record<KindName, readonly [text: string, has: (key: string) => boolean]>> = {
  policy: [
    "Besides the keys of [a site's policy](policy.md):",
    (key) => (/^\w+/.exec(key)?.[0] ?? '') in policyKeys.shape,
  ],
  vm: [
    'Besides the keys of [a spec](vm-spec.md):',
    (key) => (/^\w+/.exec(key)?.[0] ?? '') in storedSpec.shape,
  ],
  fleet: [
    '`vm` has the keys of [a spec](vm-spec.md). A [fleet of hosts](../guides/host-fleet.md) has `host` in its place, and no `secrets`, `escrow`, `count`, `locked` or `update.checks`.',
    (key) => key.startsWith('vm.') && !key.endsWith('.replace'),
  ],
}

export const filesPage =
  (): string => `<!-- Printed from node/cli/files/ and node/features/fleets/rules/template.ts by \`npm run docs\`. Change it there. -->

# The keys of files

What \`godwit diff\` and \`godwit apply\` read. [Files](../guides/apply.md) and [fleets](../guides/fleets.md) say how to use them.
${NAMED_KINDS.map(sectionOf).join('')}`

function sectionOf(kind: KindName): string {
  const [text, has] = ELSEWHERE[kind] ?? []
  const rows = rowsOf(keysOf(kind) as Schema, '').filter((row) => !has?.(row.split('`')[1] ?? ''))
  return `
## ${kind}
${text === undefined ? '' : `\n${text}\n`}
| key | type | what it is | default |
|---|---|---|---|
${rows.join('\n')}
`
}
