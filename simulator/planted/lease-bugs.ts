/** Bugs in the rules of leases and takeovers (node/features/failover/pairing/). */
import type { Bug } from './planted.ts'

export const LEASE_BUGS: readonly Bug[] = [
  {
    id: 'L1',
    name: 'lease-from-the-wrong-end',
    seenIn: 'leases that the holder counts from the answer',
    what: 'a late confirmation lets the guest run beyond the take',
    by: 'leases',
    rule: 'one owner',
    edits: {
      'node/features/failover/leases/leases.ts': [
        [
          `$sent + this.#ports.leaseMs, (outcome)`,
          `this.#ports.clock.nowMs() + this.#ports.leaseMs, (outcome)`,
        ],
      ],
    },
  },
  {
    id: 'L2',
    name: 'lease-outlives-boot',
    seenIn: 'leases that are kept as a time of a clock that starts again at each boot',
    what: 'a host that boots alone starts its armed VM',
    by: 'leases',
    rule: 'one owner',
    edits: {
      'node/features/failover/pairing/host.ts': [
        [
          `if (isFree($note) && !isForgotten(`,
          `if (($note?.lease !== undefined || isFree($note)) && !isForgotten(`,
        ],
      ],
    },
  },
  {
    id: 'L3',
    name: 'minority-leader-renews',
    seenIn: 'leaders that answer without asking a majority',
    what: 'a host that is cut off, and still takes itself for the leader, confirms its own renewals',
    by: 'leases',
    rule: 'one owner',
    edits: {
      'node/features/failover/pairing/host.ts': [
        [
          `ports.rpc.call(standby, 'pair.renew',`,
          `ports.site.heardLeader() === ports.self && leases.every(({ vm }) => this.#leases.of(vm)?.isFenced)
            ? done(ok({ confirmed: leases.map(({ vm }) => vm) }))
            : ports.rpc.call(standby, 'pair.renew',`,
        ],
      ],
    },
  },
  {
    id: 'L4',
    name: 'released-before-committed',
    seenIn: 'mirrors that drop a failed half before that is recorded',
    what: 'an armed guest writes without its copy before its site has recorded that',
    by: 'leases',
    rule: 'counting',
    edits: {
      'node/features/failover/pairing/host-rules.ts': [
        [`isFree($note) && isLinked($s) &&`, `$note.state === 'behind' && isLinked($s) &&`],
      ],
    },
  },
  {
    id: 'L5',
    name: 'late-in-sync',
    seenIn: 'reports of a replica that have no number',
    what: 'terms that arrive late arm a VM whose copy has fallen behind since',
    by: 'leases',
    rule: 'counting',
    edits: {
      'node/state/site-commands/failover.ts': [[`$terms.n <= (pairOf($vm)?.n ?? -1)`, `false`]],
    },
  },
  {
    id: 'L6',
    name: 'take-after-recovery',
    seenIn: 'restored clusters that act on the leases of their backup',
    what: 'the standby takes a VM in a recovered log, which has lost the entry that disarmed it',
    by: 'leases',
    rule: 'one owner',
    edits: { 'node/state/pair-status.ts': [[`&& $pair.generation === generationOf($state)`, ``]] },
  },
  {
    id: 'L7',
    name: 'standby-stops-armed',
    seenIn: 'rolling upgrades that count on a witness',
    what: "the standby's peer stops while VMs are armed, and the witness is cut off",
    by: 'leases',
    rule: 'no freeze',
    edits: { 'node/features/failover/roles.ts': [[`[host, standby,`, `[host,`]] },
  },
]
