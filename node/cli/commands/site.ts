/** Commands for sites: list, remove. */
import type { Command } from '../command.ts'
import { confirmed, DRY_RUN, YES } from '../confirmation.ts'
import type { Session } from '../session.ts'

export const SITE_COMMANDS: readonly Command[] = [
  {
    name: 'site list',
    aliases: ['ls'],
    summary: 'List the sites of the mesh; * marks the site of this peer',
    examples: [
      ['site list', 'with the peers, VMs and memory of each'],
      ['site list -o json', 'as JSON'],
    ],
    lists: true,
    timeout: '10s',
    method: 'site.list',
    kind: 'site',
  },
  {
    name: 'site remove',
    aliases: ['rm'],
    summary: 'Remove a site that has no peers any more',
    about:
      'Its name is free again. A site with peers is never removed: remove them first. If a removed host with VMs joins again, its ' +
      'site comes back with it.',
    arguments: [{ name: 'site', summary: 'name or id', complete: 'site' }],
    options: [
      { flags: '--force', summary: 'give up the VMs on hosts of the site that were removed' },
      YES,
      DRY_RUN,
    ],
    examples: [
      ['site remove hill --yes', 'a site whose peers have been removed'],
      ['site remove hill --force --yes', 'although VMs were lost there'],
    ],
    timeout: '10s',
    run: remove,
  },
]

async function remove(session: Session): Promise<number> {
  const name = session.word('site')
  const params = { name, force: session.has('force') }
  const dryRun = session.has('dryRun')
  if (!dryRun && !(await confirmed(session, `site remove ${name}`, `Remove site ${name} from the mesh?`)))
    return 1
  const site = await session.print('site', 'site.remove', { ...params, dryRun })
  session.note(`site ${site.name} ${dryRun ? 'would be' : 'was'} removed`)
  return 0
}
