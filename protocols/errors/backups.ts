/** The errors of recovery points and backups. */
import { row } from './row.ts'

export const BACKUP_ERRORS = {
  /** `which` completes the sentence "the VM has no recovery point …". */
  NO_POINT: row<{ vm: string; which: string; silent?: string[]; place?: string }>({
    retry: false,
    exit: 8,
    say: (f) =>
      `${f.vm} has no recovery point ${f.which}${Array.isArray(f.silent) ? `; not heard from: ${f.silent.join(', ')}` : ''}`,
    next: (f) =>
      f.place === undefined ? `godwit vm points ${f.vm}` : `godwit backup list ${f.place} ${f.vm}`,
  }),
  BACKUP_PLACE: row<{ place: string; why: string; next?: string }>({
    retry: false,
    exit: 1,
    say: (f) => `cannot use ${f.place}: ${f.why}`,
    next: (f) => f.next,
  }),
  BACKUP_KEY: row<{ place: string; isWrong: boolean }>({
    retry: false,
    exit: 3,
    say: (f) =>
      `the backups in ${f.place} are encrypted, ${f.isWrong ? 'with another key' : 'and this peer lacks their key'}`,
    next: (f) =>
      `${f.isWrong ? 'name their own key with' : 'add'} --key-file; godwit backup key ${f.place} prints the key on a peer that has it`,
  }),
  BACKUP_DAMAGED: row<{ place: string; why: string }>({
    retry: false,
    exit: 1,
    say: (f) => `backups in ${f.place} are damaged: ${f.why}`,
    next: (f) =>
      `godwit backup verify ${f.place}, then a new backup, which writes damaged data again; backup prune with a VM and --point deletes what stays damaged`,
  }),
  DRILL_FAILED: row<{ vm: string; why: string }>({
    retry: false,
    exit: 1,
    say: (f) => `the backup of ${f.vm} was started, but ${f.why}`,
    next: (f) => `godwit backup restore REPOSITORY ${f.vm} --as NAME, to look at it`,
  }),
  BOOT_NOT_SEEN: row<{ vm: string }>({
    retry: false,
    exit: 1,
    say: (f) => `${f.vm} was restored, boot not seen: its guest has run, but has given no sign of life`,
    next: () => "install QEMU's guest agent in the guest, and repeat this with a new backup or replica",
  }),
  BOOT_FAILED: row<{ vm: string; why: string }>({
    retry: false,
    exit: 1,
    say: (f) => `${f.vm} does not boot: ${f.why}`,
    next: (f) => `godwit vm logs ${f.vm}`,
  }),
  NO_FILE: row<{ vm: string; path: string }>({
    retry: false,
    exit: 8,
    say: (f) => `${f.vm} has no ${f.path} in this recovery point`,
    next: (f) => `godwit vm points ${f.vm}`,
  }),
  FILES_PARTIAL: row<{ vm: string; why: string }>({
    retry: false,
    exit: 7,
    say: (f) => `the answer is partial, because in ${f.vm} ${f.why}`,
    next: (f) => `restore ${f.vm} as a new VM, which mounts its file systems by itself`,
  }),
  FILES_UNREADABLE: row<{ why: string }>({
    retry: false,
    exit: 1,
    say: (f) => `libguestfs cannot read the files: ${f.why}`,
    next: () => 'run libguestfs-test-tool on the peer that holds the point',
  }),
}
