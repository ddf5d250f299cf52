/** Commands for sites: list, witness, overdraw, remove. */
import { parseDuration } from '../../../base/duration.ts'
import { below, type Command, OWN_ALONE } from '../../command.ts'
import { DRY_RUN } from '../../input/confirmation.ts'
import { usage } from '../../failures.ts'
import type { Session } from '../../session.ts'
import { SITE_RIGHTS_COMMANDS } from './site-rights.ts'
import { showOrWatch } from '../../output/watch.ts'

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
  ...SITE_RIGHTS_COMMANDS,
  {
    name: 'site witness',
    summary: 'Show the witnesses of a site, or make a peer of another site its witness',
    about:
      'A site of two hosts needs a third vote to survive the loss of one. The witness votes while the site has fewer than three ' +
      'voters of its own, and the hosts go on without it when the site is cut off. For a witness on the LAN: godwit join --witness.',
    arguments: [
      { name: 'site', summary: 'name or id', complete: 'site' },
      {
        name: 'peer',
        summary: 'a peer of another site; it replaces the present one',
        optional: true,
        complete: 'peer',
      },
    ],
    options: [{ flags: '--remove', summary: 'take the vote from the witness in another site' }],
    examples: [
      ['site witness hill', 'its witnesses, and whether they vote'],
      ['site witness hill crane', 'crane votes in the group of hill'],
      ['site witness hill --remove', 'hill has no witness in another site any more'],
    ],
    ending: below((_, session) => {
      const { peer, site } = session.words
      if (session.has('remove')) return `site ${site} has no witness at another site`
      return peer && `${peer} was chosen as the witness of site ${site}`
    }),
    lists: true,
    timeout: '60s',
    run: witness,
  },
  {
    name: 'site overdraw',
    summary: 'Let bulk data of a site go on although its monthly budget is used up',
    about:
      'All pulls, moves, replicas and backups that wait for this budget go on. Those that have not ended in time wait again.',
    arguments: [{ name: 'site', summary: 'name or id', complete: 'site' }],
    options: [
      { flags: '--for <duration>', summary: 'for how long, up to 31d; 1h by default' },
      { flags: '--undo', summary: 'let bulk data wait again now' },
      DRY_RUN,
    ],
    examples: [
      ['site overdraw hill', 'for an hour'],
      ['site overdraw hill --for 3d', 'after you have bought more data'],
      ['site overdraw hill --undo', 'the budget holds again'],
    ],
    ending: OWN_ALONE,
    timeout: '10s',
    run: overdraw,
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
      DRY_RUN,
    ],
    destroys: {
      what: "the mesh's record of the site and its VMs",
      question: ({ words }) => `Remove site ${words['site']} from the mesh?`,
    },
    examples: [
      ['site remove hill --yes', 'a site whose peers have been removed'],
      ['site remove hill --force --yes', 'although VMs were lost there'],
    ],
    ending: OWN_ALONE,
    timeout: '10s',
    run: remove,
  },
]

async function witness(session: Session): Promise<number> {
  const site = session.word('site')
  const peer = session.words['peer'] ?? ''
  if (peer !== '' && session.has('remove'))
    usage('--remove takes no peer', `godwit site witness ${site} --remove`)
  if (peer === '' && !session.has('remove'))
    return showOrWatch(session, 'witness', () => session.ask('site.witnesses', { name: site }))
  if (session.has('watch')) usage('--watch only shows the witnesses', `godwit site witness ${site} --watch`)
  await session.print('witness', 'site.witness', { name: site, ...(peer !== '' && { peer }) })
  return 0
}

async function overdraw(session: Session): Promise<number> {
  const name = session.word('site')
  const typed = session.text('for')
  const dryRun = session.has('dryRun')
  if (typed !== undefined && session.has('undo'))
    usage('--undo takes no --for', `godwit site overdraw ${name} --undo`)
  const forMs = session.has('undo') ? 0 : parseDuration(typed ?? '1h')
  if (forMs === undefined || forMs > 31 * 86_400_000)
    usage(`--for ${typed}: write a duration up to 31d: 30m, 2h, 3d`)
  const site = await session.print('site', 'site.overdraw', { name, forMs, dryRun })
  const what = forMs === 0 ? 'held to its budget again' : `allowed to exceed its budget for ${typed ?? '1h'}`
  session.note(`site ${site.name} ${dryRun ? 'would be' : 'is'} ${what}`)
  return 0
}

async function remove(session: Session): Promise<number> {
  const name = session.word('site')
  const params = { name, force: session.has('force') }
  const dryRun = session.has('dryRun')
  const site = await session.print('site', 'site.remove', { ...params, dryRun })
  session.note(`site ${site.name} ${dryRun ? 'would be' : 'was'} removed`)
  return 0
}
