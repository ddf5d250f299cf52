/** Prints docs/internals/protocols.md from the catalogue of conversations and the table of features. */
import { humanBytes } from '../../protocols/wording/amounts.ts'
import { type Conversation, CONVERSATIONS } from '../../protocols/catalogue.ts'
import { BASELINE_LEVEL, FEATURES } from '../../protocols/features.ts'
import { BAD_FRAMES_PER_MINUTE_MAX, BASELINE_SILENCE_MS, PROPOSE_MS } from '../../protocols/limits.ts'
import { inline } from './table-cell.ts'

export function protocolsPage(): string {
  const own = CONVERSATIONS.filter(({ over }) => over !== 'library' && over !== 'multicast')
  const idsOver = (way: Conversation['over']): string =>
    CONVERSATIONS.filter(({ over }) => over === way)
      .map(({ id }) => `\`${id}\``)
      .join(', ')
  const newer = FEATURES.filter(({ level }) => level > BASELINE_LEVEL)
  return `<!-- Printed from protocols/catalogue.ts and protocols/features.ts by \`npm run docs\`. Change it there. -->

# Protocols

## Framing

A message between peers is encoded in MessagePack. On a stream, each frame follows its length, which has four bytes, big-endian. The
receiver checks a frame's shape and size before it uses the frame, and disconnects a peer that sends more than ${BAD_FRAMES_PER_MINUTE_MAX} bad frames in a minute.

| carried as | meaning |
|---|---|
| frames | There is one long-lived stream for each peer and protocol. Frames arrive in order, or not at all. |
| requests | Frames have an id, and each gets one answer. |
| channel | A long-lived stream with back-pressure has a socket or a connection of its own. |
| topic | Messages spread by gossip. |
| join-listener | New peers connect to [a port of their own](decisions/0004-join-door.md). |

## Conversations

Each name links to the file that declares and explains the messages. \`test/fixtures/frames/\` pins their bytes. Names in
capitals are constants in \`protocols/\`.

| conversation | id on the wire | carried as | between | purpose | largest frame |
|---|---|---|---|---|---|
${own.map(conversationRow).join('\n')}

Packages of libp2p speak these protocols, only with admitted peers: ${idsOver('library')}.
Peers on one LAN find each other by mDNS, under the name ${idsOver('multicast')}.

[Permissions](../reference/permissions.md#what-other-sites-may-ask) lists the requests that other sites may send. The entries of the
Raft logs are declared in \`node/state/mesh-commands/\` and \`node/state/site-commands/\`.

## Compatibility

A release works in one mesh with the release before it. An older peer reads as much of a message as it knows:

| a newer peer sends | an older peer |
|---|---|
| a new field | drops the field |
| a new kind of message, request or option, or a new value that a decision depends on | answers \`UNSUPPORTED\` or drops the message, and counts no bad frame |
| a new value, a longer text or a longer list that only informs | reads \`unknown\`, or cuts it to its own limit |
| a new failure | shows the sentence that comes with it |

## Features

During a rolling upgrade two versions apply the same Raft log, and must reach the same state. So each change to the effect of an entry
has a *feature level*, and each group has a level that never falls.

- Every version reads entries by the rules of the group's level. It refuses a command of a higher level, and ignores a field of one.
- The leader raises the level by an entry, once all members are reachable and report the new level. It also waits for the reachable peers
  that follow its log. Until then, you can roll a peer back.
- A peer that finds a level above its own is *halted*: it applies no further entry of that group. It still stores entries and votes,
  and continues after its upgrade. A new peer that does not know the mesh's level cannot join.

A command that needs a higher level fails with \`FEATURE_OFF\`, which names the feature. The [changelog](../../CHANGELOG.md) gives the level of
each release, and [protocols/features.ts](../../protocols/features.ts) has the exact rules. These levels are above the baseline:

| level | feature | until a group has this level |
|---|---|---|
${newer.map(({ level, name, until }) => `| ${level} | ${name} | ${until} |`).join('\n')}

### The baseline

Level ${BASELINE_LEVEL}, that of release 0.3.0, is the *baseline*. Only the state machines know the rules of lower levels. They keep them for good,
because members stop at different entries, and because old logs, copies and snapshot files can arrive years later. All other code takes
the baseline for granted. A group is below it when it is new, or when an older release wrote its log. Then:

- A peer holds its own proposals, and fails them with \`FEATURE_OFF\` after ${PROPOSE_MS / 1_000} s, or with \`NO_LEADER\` if the group has no leader.
  Drains, removals, starts, stops and takeovers pass. A leader still takes the proposals of older peers.
- The leader passes over a peer that has been silent for ${BASELINE_SILENCE_MS / 60_000} minutes, once a majority has reported the baseline. It never
  passes over a peer that reports less. Later levels wait for every member.
- The entry that raises the level is the migration: it takes effect at the same index on every member.

A peer sends no requests to peers before 0.3.0, and does not admit them. The [rules for hosts](../reference/rules/hosts.md#below-level-45) say which
upgrades are refused.
`
}

function conversationRow({ name, id, over, between, what, frames, source }: Conversation): string {
  const title = source === undefined ? name : `[${name}](../../${source})`
  const largest = frames.length === 0 ? '' : humanBytes(Math.max(...frames.map(({ bytesMax }) => bytesMax)))
  return `| ${title} | \`${id}\` | ${over} | ${inline(between)} | ${inline(what)} | ${largest} |`
}
