/** The rows of `site restore`, `site release` and `site confirm`. node/cli/site-restoration.ts does the work. */
import type { Answer } from '../../../rpc/operations.ts'
import type { RestoreStep } from '../../../rpc/operations/setups.ts'
import { moment, view } from '../../columns/column.ts'
import { type Command, instead, OWN } from '../../command.ts'
import { DRY_RUN, YES_AT_TERMINAL } from '../../input/confirmation.ts'
import { ACCESS, PLACE } from '../backup-access.ts'
import { MAP_BRIDGE } from '../vms/vm-move.ts'

const STEPS = {
  'restore-step': view<RestoreStep>('name', [
    'kind',
    'name',
    'action',
    moment('from', ({ from }) => from ?? null),
    'note',
  ]),
}

export const SITE_RESTORE_COMMANDS: readonly Command[] = [
  {
    name: 'site restore',
    summary: 'Bring a site back from its backups, with its networks, rules, ports and secrets',
    about:
      "Everything comes to this peer's site, and what the mesh has stays as it is. The command first shows what will come back, and " +
      'what cannot. Repeating it goes on with what is left.',
    arguments: [PLACE],
    options: [
      ...ACCESS,
      {
        flags: '--at <time>',
        summary: 'the set-up and the backups as they were then: "2026-12-24 08:00", or 2d for two days ago',
      },
      {
        flags: '--from-site <name>',
        summary:
          "the site whose set-up comes back, by name or id; default: this site's name, or the only one",
      },
      MAP_BRIDGE,
      { flags: '--map-pool <old=new>', summary: 'put the VMs of a pool into another pool', repeat: true },
      { flags: '--force', summary: 'create a VM although a silent site of this mesh may still run it' },
      DRY_RUN,
      YES_AT_TERMINAL,
    ],
    examples: [
      ['site restore /mnt/nas/godwit --key-file owner.key --dry-run', 'show what would come back'],
      ['site restore /mnt/nas/godwit --key-file owner.key --map-bridge vmbr0=br0', 'on a new host'],
    ],
    views: STEPS,
    ending: OWN,
    timeout: '24h',
    run: async (session) => (await import('../../site-restoration.ts')).restoreSite(session),
  },
  {
    name: 'site release',
    summary: 'Start the restored VMs and fleets that were held because the old mesh may run them',
    about: 'Make sure first that no other site of the old mesh runs them, because this mesh cannot see that.',
    options: [DRY_RUN, YES_AT_TERMINAL],
    examples: [['site release', 'after site restore, when the other sites are lost too']],
    views: STEPS,
    ending: OWN,
    timeout: '30m',
    run: async (session) => (await import('../../site-restoration.ts')).releaseSite(session),
  },
  {
    name: 'site confirm',
    summary: 'End the restore of this site, so that its schedules delete old backups again',
    about:
      'Look at the restored rules first, because whoever has destroyed the site may have shortened them.',
    options: [DRY_RUN],
    examples: [['site confirm', 'after site restore, when all is as it should be']],
    views: { 'site-confirmation': view<Answer<'site.confirm'>>('site', ['site', 'wasRestored']) },
    ending: instead<Answer<'site.confirm'>>(({ site, wasRestored }) =>
      wasRestored ? `the restore of ${site} is confirmed` : `${site} has no restore to confirm`,
    ),
    timeout: '30s',
    method: 'site.confirm',
    kind: 'site-confirmation',
    params: (_, { dryRun }) => ({ dryRun: dryRun === true }),
  },
]
