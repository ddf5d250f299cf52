/** The errors of draining and restarting a host, and of its sleep. */
import { row } from './row.ts'

export const HOST_ERRORS = {
  LAST_COPIES: row<{ peer: string; copies: string[]; why: string }>({
    retry: false,
    exit: 4,
    say: (f) => `${f.peer} still has ${f.copies.join(', ')}: ${f.why}`,
    next: (f) => `godwit status; or give them up: godwit peer remove ${f.peer} --force`,
  }),
  HANDING_OVER: row<{ peer: string }>({
    retry: true,
    exit: 5,
    say: (f) => `${f.peer} is drained, and still hands its recovery points and images to other hosts`,
    next: () => 'the same command again',
  }),
  VOTES_HELD: row<{ peer: string; groups: string[]; why: string }>({
    retry: true,
    exit: 4,
    say: (f) => `${f.peer} still votes in ${f.groups.join(', ')}: ${f.why}`,
    next: (f) => `godwit raft health; if it never comes back: godwit peer remove ${f.peer} --force`,
  }),
  SLEEP_REFUSED: row<{ peer: string; why: string }>({
    retry: true,
    exit: 4,
    say: (f) => `${f.peer} stays awake: ${f.why}`,
    next: (f) => `godwit peer sleep ${f.peer} --dry-run, once that has changed`,
  }),
  SLEEP_BUSY: row<{ peer: string }>({
    retry: true,
    exit: 4,
    say: (f) => `${f.peer} is on its way to sleep, or back`,
    next: () => 'the same command once its job in godwit job list has ended',
  }),
  NOT_WOKEN: row<{ peer: string; why: string }>({
    retry: true,
    exit: 1,
    say: (f) => `${f.peer} was not woken: ${f.why}`,
    next: (f) => `switch it on, check its firmware or the hook, then godwit peer sleep ${f.peer} --test`,
  }),
  /** The request needs a sleeping host, and has changed nothing. Commands and plans wake the host and retry. */
  HOST_ASLEEP: row<{ peer: string; vm: string }>({
    retry: true,
    exit: 4,
    say: (f) => `${f.vm} needs ${f.peer}, which is asleep`,
    next: (f) => `godwit peer wake ${f.peer}; without --dry-run the command wakes it itself`,
  }),
  /** `peer restart` fails with RESTART_HELD before the restart, and with RESTART_FAILED after it. */
  RESTART_HELD: row<{ peer: string; why: string }>({
    retry: true,
    exit: 4,
    say: (f) => `${f.peer} was not restarted: ${f.why}`,
    next: () => 'godwit raft health --group site; without a look at the others: systemctl restart godwit',
  }),
  RESTART_FAILED: row<{ peer: string; why: string }>({
    retry: false,
    exit: 1,
    say: (f) => `the restart of ${f.peer} went wrong: ${f.why}`,
    next: () => 'journalctl -u godwit; then godwit peer restart again, with the older version if need be',
  }),
}
