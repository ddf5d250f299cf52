/** `vm files`: lists or reads individual files in a recovery point. */
import type { Command } from '../command.ts'
import { VM } from './arguments.ts'
import { CHOICE_OPTIONS, choiceOf } from './vm-restore.ts'

export const VM_FILES: Command = {
  name: 'vm files',
  summary: 'List or get files of a VM as they were at a recovery point',
  about:
    'Without --at or --point it reads the newest point. A peer that holds the point reads it, and needs the package guestfish. ' +
    'The VM stays as it is.',
  arguments: [
    VM,
    { name: 'action', summary: 'ls or get', complete: ['ls', 'get'] },
    { name: 'guest-path', summary: 'as the guest names it; / by default', optional: true },
  ],
  options: [
    ...CHOICE_OPTIONS,
    {
      flags: '--to <file>',
      summary: 'write what get reads to this file, not to standard output',
      file: 'written',
    },
    {
      flags: '--filesystem <device>',
      summary: "read this one, as /dev/sdb1, not those that the guest's system mounts",
    },
  ],
  examples: [
    ['vm files web --at 10:42 ls /etc', 'what the directory had then'],
    ['vm files web --at 10:42 get /etc/hosts --to hosts', 'one file back'],
  ],
  timeout: '24h',
  run: async (session) => (await import('../guest/files.ts')).runFiles(session, choiceOf(session)),
}
