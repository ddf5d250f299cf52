/** The page of problems: what a peer tells its operators to look at. */
import { problemsOf } from '../../node/features/monitoring/problems/problems.ts'
import { shellLine } from '../../protocols/wording/shell-quoting.ts'
import { EXAMPLES } from '../node/features/monitoring/examples.ts'
import { inline } from './table-cell.ts'

export function problemsPage(): string {
  const rows = Object.values(EXAMPLES).flatMap((known) =>
    problemsOf(known).map(
      ({ does, kind, level, next, text, title }) =>
        `| \`${kind}\` | ${level} | **${inline(title)}.** ${inline(text)} | \`${shellLine(...next)}\` to ${inline(does)} |`,
    ),
  )
  return `<!-- Printed from node/features/monitoring/problems/problems.ts by \`npm run docs\`. Change it there. -->

# Problems

What \`godwit status\`, the status page and \`/v1/problems\` tell an operator, with an example of each. \`act\`: it has to be done now;
\`watch\`: it passes by itself, or can wait. The worst come first, and similar ones are joined. Programs go by \`kind\`:

    godwit status -o json | jq -r '.item.problems[] | select(.level == "act") | .title'

| kind | level | says | what to type |
|---|---|---|---|
${rows.join('\n')}
`
}
