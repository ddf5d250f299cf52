/**
 * Bugs in the lease between sites (node/features/failover/between-sites/). S1 to S10 each leave out the rule that FAULT
 * with the same number leaves out of the model in test/models/site-lease.pml.
 */
import type { Bug } from './planted.ts'

const HOST = 'node/features/failover/between-sites/host.ts'
const RULES = 'node/features/failover/between-sites/host-rules.ts'
const RUNS_TWICE = { by: 'site-failover', rule: 'one owner' } as const

export const SITE_LEASE_BUGS: readonly Bug[] = [
  {
    id: 'S1',
    name: 'take-without-bar',
    seenIn: 'lease servers that decide before they record',
    what: 'the holder waives a lease while its takeover is on the way',
    ...RUNS_TWICE,
    edits: {
      'node/features/failover/between-sites/takeover.ts': [[`yield* $holder.bar($armed, $point)`, ``]],
    },
  },
  {
    id: 'S2',
    name: 'site-lease-from-the-answer',
    seenIn: 'leases that are counted from the answer',
    what: 'a late confirmation lets the guest run beyond the take',
    ...RUNS_TWICE,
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
    id: 'S3',
    name: 'site-lease-in-memory',
    seenIn: 'agents that keep their lease in memory',
    what: 'a host that boots while its site is cut off starts its armed VM',
    ...RUNS_TWICE,
    edits: {
      [HOST]: [
        [
          `return grant && bindingLease(`,
          `return this.#leases.of(vm)?.lease.isNew !== true ? undefined : grant && bindingLease(`,
        ],
      ],
    },
  },
  {
    id: 'S4',
    name: 'released-before-disarmed',
    seenIn: 'clients that take a request to release for the release',
    what: 'a host lifts the fence when it proposes to disarm',
    ...RUNS_TWICE,
    edits: {
      [HOST]: [
        [`case 'disarm':`, `case 'disarm': Object.assign(this.#leases.of(vm) ?? {}, { isWaived: true });`],
      ],
    },
  },
  {
    id: 'S5',
    name: 'lease-of-one-host',
    seenIn: 'tickets that a cluster does not hand on to its next node',
    what: 'a standby starts the VM that it has taken over, although the lease of the earlier host goes on',
    ...RUNS_TWICE,
    edits: { [RULES]: [[`compareEpochs(each.epoch, epoch) <= 0`, `compareEpochs(each.epoch, epoch) === 0`]] },
  },
  {
    id: 'S6',
    name: 'disarmed-in-another-generation',
    seenIn: 'restored clusters that release the locks of the cluster which lives on',
    what: 'a recovered log of the mesh ends a lease from the old generation, in which the holder takes the VM',
    ...RUNS_TWICE,
    edits: {
      [RULES]: [
        [`lease.meshGeneration === sight.meshGeneration ?`, `true ?`],
        [`arming.generation === lease.meshGeneration &&`, ``],
      ],
    },
  },
  {
    id: 'S7',
    name: 'late-arming',
    seenIn: 'requests without a number',
    what: 'an arming that arrives after its disarming lets the holder take a VM that has no fence',
    ...RUNS_TWICE,
    edits: { 'node/state/mesh-commands/armings.ts': [[`if (isLate ||`, `if (`]] },
  },
  {
    id: 'S8',
    name: 'holder-restarts-impatient',
    seenIn: 'lease servers that grant at once after a restart',
    what: 'a holder that has restarted forgets its last renewal',
    ...RUNS_TWICE,
    edits: { 'node/features/failover/leases/lessor.ts': [[`?? this.#startedMs`, `?? -Infinity`]] },
  },
  {
    id: 'S9',
    name: 'armed-after-recovery',
    seenIn: 'restored clusters that act on the leases of their backup',
    what: 'the holder takes a VM in a recovered log of the mesh, which has lost the disarming',
    ...RUNS_TWICE,
    edits: { 'node/state/site-leases.ts': [[`|| $arming.generation !== generationOf($mesh)`, ``]] },
  },
  {
    id: 'S10',
    name: 'lease-lost-with-the-log',
    seenIn: 'restored clusters that take a missing lock for a free one',
    what: 'a host takes the VM over in a recovered log of the site, and starts it without ending the lease that this log has lost',
    ...RUNS_TWICE,
    edits: { 'node/state/site-commands/transitions.ts': [[`doubtLease($state, $vm)`, `{}`]] },
  },
  {
    id: 'S11',
    name: 'renewed-while-late',
    seenIn: 'replication that fails over whatever its lag is',
    what: 'a host that cannot disarm renews its lease although the replica is late',
    by: 'site-failover',
    rule: 'bounded loss',
    edits: { [HOST]: [[`&& isTimely &&`, `&&`]] },
  },
  {
    id: 'S12',
    name: 'only-straight-to-the-leader',
    seenIn: 'Raft followers that lose their path to a leader which keeps its majority',
    what: 'a host cannot disarm its VM while the holder leads the mesh, and only the path between the two is broken',
    by: 'broken-path',
    rule: 'frozen in reach',
    edits: { 'node/cluster/raft/detours.ts': [[`.filter(isReached)`, `.slice(0, 0)`]] },
  },
]
