/** Bugs in the Raft core and its records: J1 to J22 are those that other consensus systems had, U1 to U3 concern our feature levels. */
import type { Bug } from './planted.ts'

const RAFT = 'protocols/raft'

export const RAFT_BUGS: readonly Bug[] = [
  {
    id: 'J1',
    name: 'stale-read-minority-leader',
    seenIn: 'etcd 0.4.1, Consul (2014)',
    what: 'a leader answers reads without checking that it still leads',
    by: 'raft',
    edits: {
      [`${RAFT}/read-index.ts`]: [
        [
          `if ($role === 'leader') return $take($raft, { kind: 'local', token })`,
          `if ($role === 'leader' && hasCommittedInTerm($raft)) return void $raft.reading.ready.push({ token, index: $raft.log.commit })
  if ($role === 'leader') return $take($raft, { kind: 'local', token })`,
        ],
      ],
    },
  },
  {
    id: 'J2',
    name: 'readindex-before-noop',
    seenIn: 'etcd #7331',
    what: 'a new leader takes read positions before it has committed an entry of its own term',
    by: 'raft',
    edits: {
      [`${RAFT}/read-index.ts`]: [[`if (!$hasCommitted($raft)) return void $postponed.push($asker)`, ``]],
    },
  },
  {
    id: 'J3',
    name: 'readindex-duplicate-ctx',
    seenIn: 'etcd #20418',
    what: 'a late acknowledgement confirms reads that were asked after it',
    by: 'raft',
    edits: {
      [`${RAFT}/replication.ts`]: [
        [
          `$acknowledge($raft, $from, read)`,
          `$acknowledge($raft, $from, Math.max(read, $raft.reading.asked))`,
        ],
      ],
    },
  },
  {
    id: 'J4',
    name: 'readindex-dropped-fails-fast',
    seenIn: 'etcd #9566, restate #2950',
    what: 'waiting reads are forgotten when the leader changes',
    by: 'raft',
    edits: {
      [`${RAFT}/read-index.ts`]: [
        [`for (const $token of $tokens) refuse($raft, $token, 'not-leader')`, `void $tokens`],
      ],
    },
  },
  {
    id: 'J5',
    name: 'power-loss-unsynced-tail',
    seenIn: 'NATS 2.12.1, etcd #14370',
    what: 'votes and acknowledgements leave before they are on disk',
    by: 'raft',
    edits: { [`${RAFT}/state.ts`]: [[`$raft.writing.waiting.push(`, `$raft.out.messages.push(`]] },
  },
  {
    id: 'J6',
    name: 'bitflip-minority',
    seenIn: 'NATS 2.12.1',
    what: 'a damaged record is accepted',
    by: 'raft',
    edits: { 'storage/raft-log.ts': [[`.getUint32(0) === $checksum($at, $body)`, `.getUint32(0) >= 0`]] },
  },
  {
    id: 'J6b',
    name: 'misdirected-write',
    seenIn: 'disks, as TigerBeetle simulates them',
    what: 'a record is accepted under any key: its checksum does not cover the key',
    by: 'raft',
    edits: { 'storage/raft-log.ts': [[`crc32($body, crc32($at))`, `crc32($body)`]] },
  },
  {
    id: 'J7',
    name: 'wiped-node-same-id',
    seenIn: 'openraft, RethinkDB 2.2.3',
    what: 'a peer that lost its log returns as the voter that it was',
    by: 'raft',
    edits: {
      [`${RAFT}/member.ts`]: [['`${$peer}#${$incarnation}`', '`${$peer}#${$incarnation === "" ? "" : "1"}`']],
    },
  },
  {
    id: 'J8',
    name: 'reconfig-during-partition',
    seenIn: 'RethinkDB 2.2.3',
    what: 'during a joint configuration only the new voters are asked for votes',
    by: 'raft',
    edits: {
      [`${RAFT}/quorum.ts`]: [
        [
          `[$majority(voters, $votes), $majority(votersOutgoing, $votes)]`,
          `[$majority(voters, $votes), $majority(votersOutgoing.slice(0, 0), $votes)]`,
        ],
      ],
    },
  },
  {
    id: 'J9',
    name: 'change-before-noop',
    seenIn: "Raft's single-server changes (Ongaro, 2015)",
    what: 'a new leader proposes a change before it knows the outcome of the last one',
    by: 'raft',
    edits: {
      [`${RAFT}/reconfiguration.ts`]: [
        [`if (!$hasCommitted($raft)) return refuse($raft, $token, 'no-op')`, ``],
      ],
      [`${RAFT}/replication.ts`]: [[`raft.lastChangeIndex = $last `, `raft.lastChangeIndex = 0\n`]],
    },
  },
  {
    id: 'J10',
    name: 'rollback-uncommitted-config',
    seenIn: 'dqlite (raft #250, #323, #324)',
    what: 'a follower applies a change when it appends it, and keeps it when the entry is replaced',
    by: 'raft',
    edits: {
      [`${RAFT}/follower.ts`]: [
        [
          `import { $append } from './writes.ts'`,
          `import { $append } from './writes.ts'\nimport { switchConfiguration } from './reconfiguration.ts'`,
        ],
        [
          `if ($conflict !== undefined) $append($raft, $placed.slice($conflict - $index - 1))`,
          `if ($conflict !== undefined) {
    $append($raft, $placed.slice($conflict - $index - 1))
    for (const each of $placed.slice($conflict - $index - 1))
      if (each.kind === 'configuration') switchConfiguration($raft, each.index, each.data)
  }`,
        ],
      ],
    },
  },
  {
    id: 'J11',
    name: 'append-truncate-aba',
    seenIn: 'dqlite (raft #450), etcd async storage writes',
    what: 'a completed write counts for entries that replaced the written ones',
    by: 'raft',
    edits: {
      [`${RAFT}/writes.ts`]: [
        [`for (const $write of $writes) $write.upTo = Math.min($write.upTo, $from - 1)`, ``],
      ],
    },
  },
  {
    id: 'J12',
    name: 'crash-between-apply-and-index',
    seenIn: 'etcd #13766, #14685',
    what: 'a snapshot holds one entry more than its index says',
    by: 'raft',
    edits: {
      [`${RAFT}/snapshot.ts`]: [
        [
          `$raft.snapshot = { index, term, configuration, data } $raft.configurations`,
          `$raft.snapshot = { index: index - 1, term: logs.termAt($raft.log, index - 1) ?? term, configuration, data }
  $raft.configurations`,
        ],
      ],
    },
  },
  {
    id: 'J14',
    name: 'two-in-a-row',
    seenIn: 'etcd #18055',
    what: 'when the first of two snapshots is on disk, the second is restored',
    by: 'raft',
    edits: {
      [`${RAFT}/writes.ts`]: [
        [`({ writing, log, out }: Raft,`, `({ writing, log, out, snapshot }: Raft,`],
        [
          `out.restore = $installs log.applying = log.applied = $installs.index`,
          `out.restore = snapshot
  log.applying = log.applied = snapshot.index`,
        ],
      ],
    },
  },
  {
    id: 'J17',
    name: 'total-loss-on-failover',
    seenIn: 'Redis-Raft',
    what: 'a member can be elected although its log lacks committed entries',
    by: 'raft',
    edits: { [`${RAFT}/election.ts`]: [[`&& $isUpToDate($log, index, logTerm)`, `&& index + logTerm >= 0`]] },
  },
  {
    id: 'J19',
    name: 'concurrent-with-append',
    seenIn: 'dqlite #401',
    what: 'entries are applied, and enter snapshots, before they are on the disk of the member',
    by: 'raft',
    edits: { [`${RAFT}/raft.ts`]: [[`Math.min($log.commit, $log.stable)`, `$log.commit`]] },
  },
  {
    id: 'J20',
    name: 'partition-thrash',
    seenIn: 'Cloudflare (2020)',
    what: 'a member that hears no leader raises its term at once',
    by: 'raft',
    edits: {
      [`${RAFT}/election.ts`]: [[`if ($config.preVote === false)`, `if ($config.preVote !== false)`]],
    },
  },
  {
    id: 'J21',
    name: 'clock-step-lease',
    seenIn: "etcd's ReadOnlyLeaseBased",
    what: 'a leader answers reads by its clock',
    by: 'raft',
    edits: {
      [`${RAFT}/read-index.ts`]: [
        [`if ($config.readOnly === 'lease-based')`, `if ($config.readOnly !== 'safe')`],
      ],
    },
  },
  {
    id: 'J22',
    name: 'retry-across-leader-change',
    seenIn: "Raft without sessions (Ongaro's thesis, 6.3)",
    what: 'a repeated command is applied twice',
    by: 'raft',
    edits: {
      [`${RAFT}/envelope.ts`]: [
        [`$session.answers.get($serial)`, `$session.answers.get($serial - SESSION_WINDOW)`],
      ],
    },
  },
  {
    id: 'U1',
    name: 'gate-by-majority',
    seenIn: 'none: it concerns our own gate',
    what: 'a feature turns on as soon as most members know it',
    by: 'raft',
    edits: {
      [`${RAFT}/feature-level.ts`]: [
        [`Math.min(...$levels)`, `$levels.toSorted((a, b) => b - a)[Math.floor($levels.length / 2)] ?? 0`],
      ],
    },
  },
  {
    id: 'U2',
    name: 'unreadable-entry-passed-over',
    seenIn: 'Godwit before feature levels',
    what: 'a member that does not know a feature level continues behind it',
    by: 'raft',
    edits: {
      [`${RAFT}/envelope.ts`]: [
        [
          `if ($asked.kind === 'feature' && $asked.level > $known)`,
          `if ($asked.kind === 'feature' && $known < 0)`,
        ],
      ],
    },
  },
  {
    id: 'U3',
    name: 'read-before-the-gate',
    seenIn: 'none: it concerns our own gate',
    what: 'a newer version reads fields that older ones drop, before the group has agreed to them',
    by: 'raft',
    edits: {
      [`${RAFT}/envelope.ts`]: [
        [`readable($machine.command, $command, $envelope.level)`, `readable($machine.command, $command)`],
      ],
    },
  },
]
