/** The page of events: what a peer writes into its log, and into its journal. */
import { EVENTS, type Row } from '../../node/base/events/events.ts'
import { inline } from './table-cell.ts'

type Params = Readonly<Record<string, string>>

export function eventsPage(): string {
  const rows = Object.entries(EVENTS).map(([code, row]) => {
    const { level, kind, text, example } = row as unknown as Row<Params>
    const params: Params = new Proxy<Params>({}, { get: (_, field) => `<${String(field)}>` })
    const sentence = example ?? text(params)
    const journal = typeof kind === 'string' ? kind : kind(params)
    return `| \`${code}\` | ${level} | ${inline(sentence)} | ${inline(journal)} |`
  })
  return `<!-- Printed from node/base/events/events.ts by \`npm run docs\`. Change it there. -->

# Events

What a peer writes into its log, as JSON lines on standard error: \`event\` is the code, \`msg\` the sentence, and the values in it are
fields of their own, beside the ids to search for (\`vm\`, \`job\`, \`group\`, \`peer\`). \`warn\` needs a look, \`info\` tells what happened,
\`debug\` is for finding out why (\`log.level\` of the configuration).

    journalctl -u godwit -o cat | jq -r 'select(.event == "vm-failed") | [.time, .name, .why] | @tsv'

The journal of the peer keeps all of them, and \`godwit events\` shows them: \`code\` is the event. Entries of the first release have no code, and are shown
with the kind in the last column in its place.

\`peer\` and \`site\` name the peer that reports an event, which is also where it happened. An event that this peer has only seen, such as
\`peer-lost\`, has \`place\` as well, and is shown with "as seen by".

| event | level | says | kind |
|---|---|---|---|
${rows.join('\n')}
`
}
