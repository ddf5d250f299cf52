/** Commands for a fleet at one site. If they are run at that site, they work even while the site is cut off. */
import type { Params } from '../../rpc/operations.ts'
import { below, type Command } from '../command.ts'
import { DRY_RUN, YES } from '../input/confirmation.ts'
import type { Ending, Session } from '../session.ts'
import { FLEET, steer } from './rollouts.ts'

type Order = Params<'fleet.order'>['order']

const SITE = { flags: '--site <site>', summary: "the site; default: this peer's", complete: 'site' } as const
const ORDER = { arguments: [FLEET], options: [SITE, DRY_RUN], timeout: '1m' } as const

/** Returns the ending of a fleet command for one site. `fleet resume` without --site prints its own last line. */
const fleetAtSite = (done: string): Ending =>
  below<{ name: string; site?: string }>(({ name, site }) => site && `fleet ${name} ${done} at ${site}`)

export const FLEET_SITE_COMMANDS: readonly Command[] = [
  {
    name: 'fleet show',
    summary: 'Show a fleet at one site: its VMs, and what was changed there',
    arguments: [FLEET],
    options: [SITE],
    examples: [['fleet show till --site shop-17', 'with both values of each conflict']],
    timeout: '20s',
    method: 'fleet.site',
    kind: 'fleet-site',
    params: ({ fleet }, { site }) => ({ name: fleet, site }),
  },
  {
    ...ORDER,
    name: 'fleet hold',
    summary: 'Keep a site as it is, until `fleet resume --site`',
    examples: [['fleet hold till --site shop-17', 'during stocktaking; rollouts go on without it']],
    ending: fleetAtSite('is held'),
    run: (session) => order(session, 'hold'),
  },
  {
    ...ORDER,
    name: 'fleet resume',
    summary: 'Let a paused rollout go on, or with --site a site that is held or has failed',
    options: [
      { ...SITE, summary: 'end the hold of this site, and try a revision again that has failed there' },
      DRY_RUN,
    ],
    examples: [['fleet resume till --site shop-17', 'it takes the current revision in its next hours']],
    ending: fleetAtSite('is no longer held'),
    run: (session) =>
      session.text('site') === undefined ? steer(session, 'resume') : order(session, 'resume'),
  },
  {
    ...ORDER,
    name: 'fleet reset',
    summary: 'Drop what was changed at a site, and create deleted VMs again',
    about: 'Disks and names stay. As after `vm set`, a guest gets other hardware at its next start.',
    options: [SITE, DRY_RUN],
    destroys: {
      what: 'the changes that were made at the site',
      question: () => 'Drop what was changed at the site?',
    },
    examples: [['fleet reset till --site shop-17 --yes', 'the files win; the journal keeps both values']],
    ending: fleetAtSite('was reset'),
    run: (session) => order(session, 'reset'),
  },
  {
    ...ORDER,
    name: 'fleet adopt',
    summary: "Make a site's own VM of that name part of the fleet",
    about:
      'Its next update replaces its system disks, after a snapshot. What else differs from the files counts as changed at the site.',
    options: [SITE, DRY_RUN],
    destroys: {
      what: 'the system disks of the VM, at its next update',
      question: () => 'Let the fleet replace the system disks of the VM?',
    },
    examples: [['fleet adopt till --site shop-17 --yes', 'its data disks stay']],
    ending: fleetAtSite('has adopted its VMs'),
    run: (session) => order(session, 'adopt'),
  },
  {
    ...ORDER,
    name: 'fleet release',
    summary: "Make the fleet's VMs at a site ordinary VMs",
    options: [SITE, YES, DRY_RUN],
    examples: [
      ['fleet release till --site shop-17', 'they run on, get no updates, and may move to other sites'],
    ],
    ending: fleetAtSite('has released its VMs'),
    run: (session) => order(session, 'release'),
  },
]

async function order(session: Session, verb: Order): Promise<number> {
  const params = { name: session.word('fleet'), site: session.text('site') }
  const dryRun = session.has('dryRun')
  const before = verb === 'reset' ? (await session.get('fleet.site', params)).changes : []
  const { changes, site } = await session.print('fleet-site', 'fleet.order', {
    ...params,
    order: verb,
    dryRun,
  })
  const dropped = before.filter(({ key, vm }) => !changes.some((each) => each.vm === vm && each.key === key))
  for (const [vm, all] of Map.groupBy(dropped, (each) => each.vm)) {
    const values = all.map((each) => `${each.key} ${JSON.stringify(each.site)}`).join(', ')
    session.note(`dropped: ${values}; a guest gets other hardware with: godwit vm restart ${site}/${vm}`)
  }
  session.noteDryRun()
  return 0
}
