/** docs/internals/protocols.md from the catalogue of conversations, and from the comments where their messages are declared. */
import { existsSync, globSync, readFileSync } from 'node:fs'
import { join } from 'node:path'
import { OPERATIONS } from '../../node/rpc/operations.ts'
import type { Askers } from '../../node/rpc/operations/row.ts'
import { PEER_QUESTIONS } from '../../node/rpc/peer-questions.ts'
import type { AnyRow } from '../../node/state/commands.ts'
import { MESH } from '../../node/state/mesh-machine.ts'
import { SITE } from '../../node/state/site-machine.ts'
import { type Conversation, CONVERSATIONS } from '../../protocols/catalogue.ts'
import { FEATURE_LEVEL, FEATURES } from '../../protocols/features.ts'
import { commandRows, headOf, inline, prose, recordRows, type Row, taggedRows } from './source.ts'

const root = join(import.meta.dirname, '../..')
const read = (path: string): string => readFileSync(join(root, path), 'utf8')

export function protocolsPage(): string {
  const spoken = CONVERSATIONS.filter(({ source }) => source !== undefined)
  const groups = [
    groupSection('The mesh group', 'mesh', MESH.rows),
    groupSection('A site group', 'site', SITE.rows),
  ]
  return `<!-- Printed from protocols/catalogue.ts, protocols/*/messages.ts and node/state/*.ts by \`npm run docs\`. Change it there. -->

# Protocols

The messages between peers. Each is MessagePack of the fields named here. The receiver checks its shape and size before it
uses it, and disconnects a peer that sends too many bad frames (BAD_FRAMES_PER_MINUTE_MAX). The named bounds
are in [Limits](../reference/limits.md).

Peers of several versions work in one mesh. An older peer reads as much of a message as it knows:

| a newer peer sends | a peer that does not know it |
|---|---|
| a field | drops it |
| a kind of message, a question, an option, a value that a decision depends on | answers UNSUPPORTED, or drops the message; that is not counted as a bad frame |
| a value, a longer text, a longer list that only inform | reads \`unknown\`, or cuts it to its own limit |
| a failure | shows the sentence that comes with it |
| an entry of a group's log | never gets one: see [Features](#features) |

Peers of the first release (commit f0b43af) count anything unknown as a bad frame. So every later addition has
its own protocol id, optional field or feature level.

On a stream each frame has its length before it, four bytes, big-endian. *frames*: one long-lived stream for each peer and
protocol, in order or not at all. *requests*: the same, with an id and one answer each. *channel*: long-lived, with back-pressure, on a socket or a
connection of its own. *topic*: gossip. *join-listener*: a port of its own, see [decisions/](decisions/). *library*: spoken by a
package, on admitted peers' connections only.

| conversation | id on the wire | carried as | between | what for | frames, and the bytes of the largest |
|---|---|---|---|---|---|
${CONVERSATIONS.map(overview).join('\n')}

${spoken.map((each, index) => section(each, spoken.slice(0, index))).join('\n')}
## Requests

What [ask](#ask) carries, from [operations.ts](../../node/rpc/operations.ts) and [peer-questions.ts](../../node/rpc/peer-questions.ts).

| request | allowed for |
|---|---|
${requests()}

## What groups agree on

The entries of their logs. *level*: the [feature](#features) that added the command. *proposed by*: \`operator\` is any peer of the group,
\`itself\` the peer that the command names, \`home\` a peer of the VM's home site, \`host\` the VM's host, \`voter\` a peer that may lead the group.
*uncommitted*: what a recovery does with an entry that is not known to be committed.

${groups.join('\n')}
## Features

${prose(headOf(read('protocols/features.ts')))}

Source: [protocols/features.ts](../../protocols/features.ts). This version knows levels up to ${FEATURE_LEVEL}.

| level | feature | not there below it | until then |
|---|---|---|---|
${FEATURES.map(({ level, name, gates, until }) => `| ${level} | ${name} | ${gates} | ${until} |\n`).join('')}`
}

function groupSection<State>(
  title: string,
  group: string,
  rows: Readonly<Record<string, AnyRow<State>>>,
): string {
  const sources = globSync(`node/state/${group}-commands/*.ts`, { cwd: root }).sort().map(read)
  const docs = new Map(sources.flatMap(commandRows).map(({ name, doc }) => [name, doc]))
  const lines = Object.entries(rows).map(([kind, { fields, level = 0, by, uncommitted }]) => {
    const names = Object.keys(fields).map((field) => `\`${field}\``)
    return `| \`${kind}\` | ${names.join(', ')} | ${level} | ${by.role} | ${uncommitted} | ${inline(docs.get(kind) ?? '')} |\n`
  })
  const about = [`node/state/${group}.ts`, `node/state/${group}-commands/moves.ts`].map((file) =>
    prose(headOf(read(file))),
  )
  const head =
    '| command | fields | level | proposed by | uncommitted | what it means |\n|---|---|---|---|---|---|'
  return `### ${title}\n\n${about.join('\n\n')}\n\n${head}\n${lines.join('')}`
}

function overview({ name, id, over, between, what, frames, source }: Conversation): string {
  const title = source === undefined ? name : `[${name}](#${name})`
  const sizes = frames.map((frame) => `\`${frame.name}\` ${frame.bytesMax.toLocaleString('en')}`)
  return `| ${title} | \`${id}\` | ${over} | ${inline(between)} | ${inline(what)} | ${sizes.join(', ')} |`
}

const ALLOWED: Readonly<Record<Askers, string>> = {
  mesh: 'every peer of the mesh',
  site: 'peers of the same site',
  home: "peers of the same site and of the VM's home site",
  destination: 'peers of the same site, and the destination of a move',
  source: 'peers of the same site, and the host of another one from which the VM came',
}

const requests = (): string =>
  Object.entries({ ...OPERATIONS, ...PEER_QUESTIONS })
    .flatMap(([method, { askers }]) =>
      askers === undefined ? [] : [`| \`${method}\` | ${ALLOWED[askers]} |`],
    )
    .join('\n')

function section({ name, frames, source: file = '' }: Conversation, before: readonly Conversation[]): string {
  const source = read(file)
  const told = before.find((each) => each.source === file)
  const about =
    told === undefined ? prose(headOf(source)) : `Beside [${told.name}](#${told.name}), in the same file.`
  const records = recordRows(source).filter((row) => frames.some((frame) => frame.name === row.name))
  const unions = taggedRows(source)
  const rows = [...records, ...unions.flat()]
  const folder = file.split('/')[1] ?? ''
  const frameOf = (row: Row): string => frames[unions.findIndex((each) => each.includes(row))]?.name ?? folder
  return `## ${name}\n\n${about}\n\nSource: [${file}](../../${file})\n\n${table('message', rows, (row) => held([frameOf(row), folder], row))}`
}

/** Where the bytes of a message are held in place, when they are. */
function held(prefixes: readonly string[], { name }: Row): string {
  const file = [...prefixes.map((prefix) => `${prefix}-${name}`), name].find((each) =>
    existsSync(join(root, 'test/fixtures/frames', `${each}.hex`)),
  )
  return file === undefined ? '' : `[bytes](../../test/fixtures/frames/${file}.hex)`
}

function table(what: string, rows: readonly Row[], bytes: (row: Row) => string): string {
  const withBytes = rows.some((row) => bytes(row) !== '')
  const lines = rows.map((row) => {
    const cells = [
      `\`${row.name}\``,
      row.fields.map((field) => `\`${field}\``).join(', '),
      inline(row.doc),
      ...(withBytes ? [bytes(row)] : []),
    ]
    return `| ${cells.join(' | ')} |\n`
  })
  const head = [what, 'fields', 'what it means', ...(withBytes ? ['held in place'] : [])]
  return `| ${head.join(' | ')} |\n|${'---|'.repeat(head.length)}\n${lines.join('')}`
}
