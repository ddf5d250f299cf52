/**
 * Bugs outside the Raft core: J13 to J18 are those that other systems had, B1 to B8 concern moves, backups and
 * recoveries, P1 to P3 recovery points, and M1 merges of disks.
 */
import type { Bug } from './planted.ts'

export const PEER_BUGS: readonly Bug[] = [
  {
    id: 'J13',
    name: 'compaction-boundary',
    seenIn: 'etcd #17780, #18089, #19179',
    what: 'a follower that lacks exactly the newest compacted entry receives the log after it',
    by: 'follow',
    edits: {
      'protocols/follow/source.ts': [
        [`$older || $ask.index < $log.base.index `, `$older || $ask.index < $log.base.index - 1\n`],
        [`const $start = $index - base.index`, `const $start = Math.max(0, $index - base.index)`],
      ],
    },
  },
  {
    id: 'J15',
    name: 'watch-back-in-time',
    seenIn: 'etcd #15271, #17529',
    what: 'a follower that asks a peer with a shorter log receives the older state',
    by: 'follow',
    edits: {
      'protocols/follow/source.ts': [
        [
          `if ($ask.generation > $generation || (!$older && $ask.index > $log.applied)) return $nothing($view, 'behind')`,
          ``,
        ],
        [
          `$older || $ask.index < $log.base.index `,
          `$older || $ask.index < $log.base.index || $ask.index > $log.applied\n`,
        ],
      ],
      'protocols/follow/follower.ts': [
        [
          `if ($compare({ generation, index: snapshot.index }, $position) <= 0) return`,
          `if (snapshot.index < 0) return`,
        ],
      ],
    },
  },
  {
    id: 'J15b',
    name: 'watch-twice',
    seenIn: 'etcd #17247, #20221',
    what: 'a follower asks again for entries that it has received and not yet stored',
    by: 'follow',
    edits: {
      'protocols/follow/follower.ts': [
        [
          `if (!$f.wanted || $f.asked !== undefined || $f.delivering !== undefined) return const`,
          `if (!$f.wanted || $f.asked !== undefined) return\n  const`,
        ],
      ],
    },
  },
  {
    id: 'J16',
    name: 'pause-holder-then-resume',
    seenIn: 'etcd 3.4.3 locks',
    what: 'after a restart a peer starts a VM that it had promised to another host',
    by: 'mesh',
    edits: {
      'node/reconcile/grants.ts': [
        [
          `$local($promise.vm).promise = $promise `,
          `if ($promise.m === undefined) $local($promise.vm).promise = $promise\n`,
        ],
      ],
    },
  },
  {
    id: 'J18',
    name: 'enospc-then-space',
    seenIn: 'dqlite #401',
    what: 'a write that failed on a full disk is not repeated when the disk has space',
    by: 'full-disks',
    rule: 'log is stuck',
    edits: {
      'node/cluster/raft/log-writer.ts': [
        [`return void $tasks.after(WRITE_AGAIN_MS, () => $try($token, $ops))`, `return`],
      ],
    },
  },
  {
    id: 'B1',
    name: 'old-folder-believed',
    seenIn: 'consensus stores whose disk is restored from a backup, for example members of etcd',
    what: 'the mark outside a data folder is ignored',
    by: 'restore',
    edits: {
      'node/cluster/data-folder/binding-check.ts': [
        [
          `if ($why !== undefined) return { kind: 'mismatch',`,
          `if ($why !== undefined && found.kind !== 'mark') return { kind: 'mismatch',`,
        ],
      ],
    },
  },
  {
    id: 'B2',
    name: 'forgotten-promise',
    seenIn: 'Godwit, before decision 11',
    what: 'a replaced peer starts a VM that it had offered to another host',
    by: 'restore',
    edits: {
      'node/cluster/data-folder/grant-proof.ts': [['return $agreed.move && `', 'return undefined && `']],
    },
  },
  {
    id: 'B3',
    name: 'old-offer-taken',
    seenIn: 'Godwit, before takes named a generation',
    what: 'after a recovery a destination takes a VM by an older offer, which the source has withdrawn since',
    by: 'split',
    edits: {
      'node/state/move-offers.ts': [[`if ($made === $current) return undefined`, `return undefined`]],
      'migration/move/destination.ts': [
        [
          `$offer === undefined || $offeredIn === NO_GENERATION`,
          `$offer === undefined || $offeredIn === Infinity`,
        ],
      ],
    },
  },
  {
    id: 'B4',
    name: 'proposals-recovered',
    seenIn: 'Godwit, before recoveries went by the commit index',
    what: 'raft recover applies entries that other members may have replaced',
    by: 'split',
    edits: {
      'node/cluster/raft/open-log.ts': [
        [`if ($entry.index > $hardState.commit &&`, `if ($entry.index < 0 &&`],
      ],
    },
  },
  {
    id: 'B5',
    name: 'silence-taken-for-no',
    seenIn: 'Godwit, while recoveries were made',
    what: 'after a recovery a move is cancelled before its destination has reported whether it took the VM',
    by: 'split',
    edits: {
      'node/state/recovery.ts': [[`return $host === undefined || $isUnheard($state, $host)`, `return false`]],
    },
  },
  {
    id: 'B6',
    name: 'woken-before-the-take',
    seenIn: 'QEMU, whose destinations let a guest run as soon as they have its memory, unless told otherwise',
    what: 'a destination wakes a guest that it holds before its take is committed',
    by: 'live',
    edits: {
      'node/reconcile/wanted-state.ts': [
        [
          `return $outcome === 'taken' || $isOpen ? 'waits' : 'void'`,
          `return $outcome === 'taken' ? 'waits' : $isOpen ? 'ours' : 'void'`,
        ],
        [`$local.grant?.wanted ?? 'stopped'`, `$local.grant?.wanted ?? 'running'`],
        [`grant: $local.grant?.epoch,`, `grant: $local.grant?.epoch ?? $local.machine?.epoch,`],
      ],
      'node/reconcile/actions.ts': [
        [
          `if ($grant === undefined) $refuse({ code: 'NOT_GRANTED', vm, why: 'this host holds no grant' })
          const $isWoken =`,
          `const $isWoken =`,
        ],
        [`.wake($vm, $grant.epoch,`, `.wake($vm, $grant?.epoch ?? local.machine.epoch,`],
      ],
    },
  },
  {
    id: 'B7',
    name: 'woken-after-the-promise',
    seenIn: 'QEMU with `return-path`: the source runs on when the link is cut after the last byte',
    what: 'a source wakes a guest that it has promised away, though no cancel is committed',
    by: 'live',
    edits: {
      'node/reconcile/wanted-state.ts': [
        [`return $isGone && !$around.isMoving($vm) ? 'void' : 'waits'`, `return $isGone ? 'void' : 'ours'`],
        [
          `promised: $local.promise?.epoch,`,
          `promised: $local.machine === undefined ? $local.promise?.epoch : undefined,`,
        ],
      ],
    },
  },
  {
    id: 'B8',
    name: 'offered-without-a-promise',
    seenIn: 'orchestrators that keep the owner of a guest in memory',
    what: 'a source offers a guest that it holds before its promise is on disk',
    by: 'live',
    edits: {
      'migration/move/source.ts': [
        [
          `$source.rest = restOf($source)
          return enter($source, 'promising')`,
          `$source.rest = restOf($source)
          return enter($source, 'offering')`,
        ],
      ],
    },
  },
  {
    id: 'P1',
    name: 'shared-image-deleted',
    seenIn: 'deduplicating stores that count no references',
    what: 'an image is deleted with one point, although a snapshot has it too',
    by: 'points',
    rule: 'lost point',
    edits: {
      'node/features/points/host/held-points.ts': [
        [
          `copy === undefined ? imagesIn(counted)`,
          `copy === undefined && !counted.snapshot ? imagesIn(counted)`,
        ],
      ],
    },
  },
  {
    id: 'P2',
    name: 'released-before-stored',
    seenIn: 'moves of data that delete the source first',
    what: "a snapshot is deleted at an earlier host before the VM's host has its record on disk",
    by: 'points',
    rule: 'lost point',
    edits: {
      'node/features/points/host/following.ts': [
        [
          `yield* ask(this.#ports, holder, 'point.read', named) yield* waitFor(`,
          `yield* waitFor((done) => this.#ports.rpc.call(holder, 'point.delete', named, () => this.#holdings.add({ point, role: 'own' }, done)))
          return false
          yield* waitFor(`,
        ],
      ],
    },
  },
  {
    id: 'P3',
    name: 'newest-expires',
    seenIn: 'retention by age alone, which deletes the last backup of a machine that is gone',
    what: "a holder's newest point is deleted when its lifetime is over",
    by: 'points',
    rule: 'lost point',
    edits: {
      'node/features/points/host/expiry.ts': [
        [`holdings.slice(0, -1)`, `holdings.slice(0)`],
        [`!$newest.includes($point)`, `true`],
      ],
    },
  },
  {
    id: 'M1',
    name: 'standby-fetches-outgrown-images',
    seenIn: 'Godwit 0.2.0',
    what: 'a standby that takes over waits for the images that its copy was made from, which every host has discarded in a merge',
    by: 'failover',
    rule: 'armed in vain',
    edits: {
      'node/reconcile/actions.ts': [[`contentOf(isFromCopy($grant, $deps) ? [] : `, `contentOf(`]],
    },
  },
]
