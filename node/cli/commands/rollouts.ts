/** Commands that show and steer the rollouts of fleets. */
import { type Command, OWN_ALONE } from '../command.ts'
import { DRY_RUN } from '../input/confirmation.ts'
import type { Session } from '../session.ts'

export const FLEET = { name: 'fleet', summary: 'name of the fleet' } as const
const WAIT = {
  flags: '--wait',
  summary: 'wait until the rollout has ended: for a week, or for --timeout',
} as const

export const ROLLOUT_COMMANDS: readonly Command[] = [
  {
    name: 'fleet list',
    aliases: ['ls'],
    summary: 'List the fleets, and how far their rollouts are',
    examples: [['fleet list', 'with the stable revision and the candidate of each']],
    lists: true,
    timeout: '10s',
    method: 'fleet.list',
    kind: 'fleet',
  },
  {
    name: 'fleet status',
    summary: 'Show the rollout of a fleet, and the revision of each site',
    about:
      'With --wait the exit status is 1 if the newest revision was withdrawn, 7 if it is stable but a site has failed or is blocked, and 5 after the timeout. Sites that are cut off do not change it.',
    arguments: [FLEET],
    options: [WAIT],
    examples: [
      ['fleet status till', 'what the rollout waits for'],
      ['fleet status till --wait --timeout 2h', 'in a pipeline, after apply'],
    ],
    timeout: '30s',
    async run(session) {
      const name = session.word('fleet')
      const { awaitRollout } = await import('../waits/rollout.ts')
      const exit = session.has('wait') ? await awaitRollout(session, name, await newestOf(session, name)) : 0
      await session.print('fleet-status', 'fleet.status', { name })
      return exit
    },
  },
  {
    name: 'fleet sites',
    summary: 'List the sites of all fleets with their revisions',
    examples: [
      ['fleet sites --filter state!=current', 'those that are behind'],
      ['fleet sites --filter fleet=till -o csv', 'for a spreadsheet'],
    ],
    lists: true,
    timeout: '10s',
    method: 'fleet.sites',
    kind: 'fleet-member',
  },
  {
    name: 'fleet history',
    summary: 'List the revisions of a fleet',
    arguments: [FLEET],
    examples: [['fleet history till', 'which were stable, and which were withdrawn']],
    lists: true,
    timeout: '10s',
    method: 'fleet.history',
    kind: 'revision',
  },
  {
    name: 'fleet pause',
    summary: 'Let no further site begin the revision that is being rolled out',
    about: 'Sites that have begun finish their update, and a failure still withdraws the revision.',
    arguments: [FLEET],
    options: [DRY_RUN],
    examples: [['fleet pause till', 'until fleet resume till']],
    ending: OWN_ALONE,
    timeout: '30s',
    run: (session) => steer(session, 'pause'),
  },
  {
    name: 'fleet promote',
    summary: 'Open the next wave without waiting for this one',
    about: 'After the last wave the revision becomes stable. A paused rollout goes on.',
    arguments: [FLEET],
    options: [
      { flags: '--all', summary: 'make the revision stable at once; failures then do not withdraw it' },
      DRY_RUN,
    ],
    examples: [['fleet promote till', 'when a pilot stays cut off']],
    ending: OWN_ALONE,
    timeout: '30s',
    run: (session) => steer(session, session.has('all') ? 'finish' : 'promote'),
  },
  {
    name: 'fleet rollback',
    summary: 'Withdraw the revision that is being rolled out, or go back to an earlier one',
    about:
      'An earlier revision is published under a new number, and goes out in waves. Data disks stay as they are.',
    arguments: [FLEET],
    options: [
      { flags: '--to <revision>', summary: 'a revision that was stable; default: the last one' },
      WAIT,
      { flags: '-y, --yes', summary: 'assume yes' },
      DRY_RUN,
    ],
    examples: [
      ['fleet rollback till', 'undo the newest revision'],
      ['fleet rollback till --to 3 --wait', 'until the sites run the content of revision 3'],
    ],
    ending: OWN_ALONE,
    timeout: '2m',
    run: async (session) => (await import('../fleet-rollback.ts')).rollBack(session),
  },
  {
    name: 'fleet delete',
    aliases: ['rm'],
    summary: 'Delete a fleet that has no VMs, with its revisions',
    about:
      'It deletes no VM. It is refused while a site has VMs of the fleet, or is cut off: delete or release them first.',
    arguments: [FLEET],
    options: [DRY_RUN],
    destroys: {
      what: 'the revisions of the fleet',
      question: ({ words }) => `Delete fleet ${words['fleet']} and its revisions?`,
    },
    examples: [['fleet delete till --yes', 'free its name']],
    ending: OWN_ALONE,
    timeout: '1m',
    async run(session) {
      const name = session.word('fleet')
      const dryRun = session.has('dryRun')
      await session.print('fleet', 'fleet.delete', { name, dryRun })
      session.note(`fleet ${name} ${dryRun ? 'would be' : 'was'} deleted`)
      return 0
    },
  },
]

const DONE = { pause: 'paused', resume: 'resumed', promote: 'promoted', finish: 'made stable' } as const

export async function steer(session: Session, step: keyof typeof DONE): Promise<number> {
  const name = session.word('fleet')
  const dryRun = session.has('dryRun')
  const { candidate, stable } = await session.print('fleet', 'fleet.steer', { name, step, dryRun })
  session.note(`revision ${candidate ?? stable} of ${name} ${dryRun ? 'would be' : 'was'} ${DONE[step]}`)
  return 0
}

/**
 * Returns the fleet's newest revision. It requests `fleet.status` first, which brings this peer's copy of the log up to
 * date if there is a leader.
 */
async function newestOf(session: Session, name: string): Promise<number> {
  await session.get('fleet.status', { name })
  return Math.max(0, ...(await session.get('fleet.history', { name })).map(({ revision }) => revision))
}
