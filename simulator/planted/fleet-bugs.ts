/** Bugs in fleets, quotas and queued commands: one for each checker of the scenario `fleets`. */
import type { Bug } from './planted.ts'

export const FLEET_BUGS: readonly Bug[] = [
  {
    id: 'F1',
    name: 'files-always-win',
    seenIn: 'reconcilers that repair all drift',
    what: 'a revision takes back the memory that the staff have given a VM',
    by: 'fleets',
    rule: 'local change',
    edits: {
      'node/features/fleets/rules/local-changes.ts': [
        [`isUnder($drops, $key) && !isLasting($key)`, `!isLasting($key)`],
      ],
    },
  },
  {
    id: 'F2',
    name: 'rollback-of-all-disks',
    seenIn: 'updates that go back by restoring a snapshot',
    what: 'what was written under a broken revision is lost',
    by: 'fleets',
    rule: 'data disk',
    edits: {
      'node/features/fleets/rules/members.ts': [
        [`$replace.includes(slot) ? { slot, ...$disk } : []`, `{ slot, ...$disk }`],
      ],
    },
  },
  {
    id: 'F3',
    name: 'quota-only-for-commands',
    seenIn: 'quotas that only the API checks',
    what: 'a revision grows a VM beyond the quota',
    by: 'fleets',
    rule: 'quota',
    edits: {
      'node/state/site-commands/fleets.ts': [[`overQuota($state, $vm, $level)`, `undefined`]],
      'node/features/vms/changes.ts': [[`overQuota($state, { ...$vm, spec: $text }, $level) ??`, ``]],
    },
  },
  {
    id: 'F4',
    name: 'verdict-in-a-second-entry',
    seenIn: 'queues that note a message as done after its effect',
    what: 'a leader that dies between the two entries carries a command out again',
    by: 'fleets',
    rule: 'once',
    edits: { 'node/state/site-commands/queue.ts': [[`if ($outcome.ok) note(`, `if (false) note(`]] },
  },
  {
    id: 'F5',
    name: 'failed-counts-as-finished',
    seenIn: 'rollouts that wait only for the end of a wave',
    what: 'a broken revision reaches the second wave',
    by: 'fleets',
    rule: 'first wave',
    edits: { 'node/state/fleets/fleet-judge.ts': [[`failed: 'failed',`, `failed: 'passed',`]] },
  },
]
