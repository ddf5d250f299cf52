/** `vm files` and `backup files`: list or read individual files in a recovery point or a backup. */
import { type ArgumentRow, type Command, instead, type OptionRow } from '../../command.ts'
import { VM } from '../arguments.ts'
import { ACCESS, PLACE, SAVED_VM, WHERE } from '../backup-access.ts'
import { SIDECAR_FLAG } from './container-flags.ts'
import { CHOICE_OPTIONS, choiceOf } from './vm-restore.ts'
import { humanBytes } from '../../../../protocols/wording/amounts.ts'

const ARGUMENTS: readonly ArgumentRow[] = [
  {
    name: 'action',
    summary:
      'ls lists a folder, get copies a file or a folder, and tar packs a folder with its owners, modes and ACLs',
    complete: ['ls', 'get', 'tar'],
  },
  { name: 'guest-path', summary: 'as the guest names it; / by default', optional: true },
]

const OPTIONS: readonly OptionRow[] = [
  ...CHOICE_OPTIONS,
  { flags: '--to <file>', summary: 'write to this file or folder, not to standard output', file: 'written' },
  {
    flags: '--filesystem <device>',
    summary: "read this one, as /dev/sdb1, not those that the guest's system mounts",
  },
  SIDECAR_FLAG,
  ...ACCESS,
]

/** A listing has no path, and is printed as it is. A folder has no size. */
const FILE_SAVED = instead<{ path?: string; bytes: number | null }>(
  ({ bytes, path }) => path && `saved ${bytes === null ? 'the folder' : humanBytes(bytes)} as ${path}`,
)

export const VM_FILES: Command = {
  name: 'vm files',
  group: 'Go back in time',
  guessesWith: {
    '--from': [
      'mount',
      'dump',
      'backup mount',
      'backup dump',
      'backup extract',
      'backup restore --include',
      'backup restore --file',
    ],
  },
  summary: 'List or get files of a VM from a recovery point or a backup',
  about:
    'Without --at or --point it reads the newest point. A peer that holds the point reads it, or with --from this peer, and needs ' +
    'the package guestfish. The VM stays as it is. The exit status is 7 if the answer lacks a file system that cannot be read.',
  arguments: [VM, ...ARGUMENTS],
  options: [
    { flags: '--from <place>', summary: `read a backup, also of a VM that is gone: ${WHERE}`, file: 'host' },
    ...OPTIONS,
  ],
  examples: [
    ['vm files web --at 10:42 ls /etc', 'what the directory had then'],
    ['vm files web --at 10:42 get /etc/hosts --to hosts', 'one file back'],
    ['vm files web --from /mnt/usb get /etc/nginx --to nginx', 'a folder from the newest backup'],
  ],
  ending: FILE_SAVED,
  timeout: '24h',
  run: async (session) =>
    (await import('../../guest/files.ts')).runFiles(session, choiceOf(session), session.text('from')),
}

export const BACKUP_FILES: Command = {
  name: 'backup files',
  summary: 'List or get single files and folders from a backup',
  about:
    'This is the same as vm files --from, and the VM need not exist any more. This peer needs the package guestfish, and room ' +
    "for the backup's disks, which it keeps for an hour.",
  arguments: [PLACE, SAVED_VM, ...ARGUMENTS],
  options: OPTIONS,
  examples: [
    ['backup files /mnt/usb web ls /etc', 'what the folder has in the newest backup'],
    ['backup files /mnt/usb web get /etc/hosts --to hosts', 'one file back'],
  ],
  ending: FILE_SAVED,
  timeout: '24h',
  run: async (session) =>
    (await import('../../guest/files.ts')).runFiles(session, choiceOf(session), session.word('place')),
}
