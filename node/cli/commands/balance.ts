/** `plan`, `rebalance` and the `policy` commands. Their implementation is loaded when one of them runs. */
import { type Command, OWN } from '../command.ts'
import { DRY_RUN } from '../input/confirmation.ts'
import type { Ending } from '../session.ts'
import { DETACH } from './job.ts'

const SITE = {
  flags: '--site <site>',
  summary: 'another site than that of this peer',
  complete: 'site',
} as const
const FILE = {
  name: 'file',
  summary: 'the policy as YAML; - for standard input',
  file: 'read',
  optional: true,
} as const
const FILE_FLAG = { flags: '-f, --file <file>', summary: 'the same as the argument', file: 'read' } as const
const WISHES = [
  SITE,
  {
    flags: '--even',
    summary: 'also move VMs until hosts have committed equal shares of their memory and CPUs',
  },
  { flags: '--cold', summary: 'also move guests that cannot keep running, which restarts them' },
  { flags: '--max-moves <count>', summary: 'plan no more moves than this' },
] as const

const POLICY: Ending = { otherwise: 'the policy is in force' }

export const BALANCE_COMMANDS: readonly Command[] = [
  {
    name: 'plan',
    group: 'Room and placement',
    summary: "Show the steps that a site's policy asks for, and what they cannot mend",
    about:
      'It changes nothing. Each step has its reason, its gain, and roughly the bytes that it would send.',
    options: [
      ...WISHES,
      { flags: '--without <host>', summary: 'as if this host were lost', repeat: true, complete: 'peer' },
      {
        flags: '--add-host <host>',
        summary:
          'as if the site had one more: like the host of this name, or cpus=8,memory=32GiB,disk=1TiB,name=NAME,LABEL=VALUE',
        repeat: true,
        complete: 'peer',
      },
      { flags: '--detailed-exitcode', summary: 'exit with 20 if the plan has steps' },
    ],
    examples: [
      ['plan', 'for the site of this peer'],
      ['plan --without quay', 'where the VMs of quay would find room'],
      ['plan --add-host cpus=8,memory=32GiB', 'what another host would change'],
    ],
    timeout: '60s',
    run: async (session) => (await import('../rebalance.ts')).plan(session),
  },
  {
    name: 'rebalance',
    group: 'Room and placement',
    summary: 'Carry out the steps that godwit plan shows, as a job',
    about:
      'If nothing needs mending and a host is empty, it spreads the VMs as --even does, unless the policy lets hosts sleep. ' +
      'The hours and the budget of the policy do not apply.',
    options: [
      ...WISHES,
      {
        flags: '--accept <id>',
        summary: 'only if the steps are still those that status or plan has shown under this id',
      },
      DRY_RUN,
      DETACH,
    ],
    examples: [
      ['rebalance', 'mend what is wrong, or fill a new host'],
      ['rebalance --even --max-moves 3 --dry-run', 'the three moves that even the hosts out most'],
    ],
    ending: OWN,
    timeout: '12h',
    run: async (session) => (await import('../rebalance.ts')).rebalance(session),
  },
  {
    name: 'policy show',
    summary: 'Print the policy of a site as a file, with its defaults and its versions',
    arguments: [{ name: 'version', summary: 'an earlier one; 0 is the default policy', optional: true }],
    options: [SITE],
    examples: [
      ['policy show', 'the one in force'],
      ['policy show 0', 'the defaults'],
    ],
    timeout: '10s',
    run: async (session) => (await import('../policy.ts')).show(session),
  },
  {
    name: 'policy apply',
    summary: 'Make a file the next version of the policy of a site',
    about: 'Keys that the file lacks get their defaults. docs/reference/policy.md lists them.',
    arguments: [FILE],
    options: [FILE_FLAG, SITE, DRY_RUN],
    destroys: { what: 'the settings that the file leaves out' },
    examples: [
      ['policy apply policy.yaml', 'at the site of this peer'],
      ['policy apply policy.yaml --dry-run', 'check the file, and show what it changes'],
    ],
    ending: POLICY,
    timeout: '10s',
    run: async (session) => (await import('../policy.ts')).apply(session),
  },
  {
    name: 'policy rollback',
    summary: 'Go back to an earlier version of the policy of a site',
    about: 'That makes a new version, and moves no VM back.',
    arguments: [
      { name: 'version', summary: 'by default the one before; 0 is the default policy', optional: true },
    ],
    options: [SITE, DRY_RUN],
    examples: [
      ['policy rollback', 'to the version before'],
      ['policy rollback 0', 'to the defaults'],
    ],
    ending: POLICY,
    timeout: '10s',
    run: async (session) => (await import('../policy.ts')).rollback(session),
  },
  {
    name: 'policy test',
    summary: 'Replay the recorded load of a site under a file and under its current policy',
    about:
      'Both start from where the VMs are now, and carry out all steps within their hours and budget, whatever their mode. It changes nothing.',
    arguments: [FILE],
    options: [
      FILE_FLAG,
      SITE,
      { flags: '--since <duration>', summary: 'how much history, up to 30d; 7d by default' },
    ],
    examples: [
      ['policy test policy.yaml', 'over the last week'],
      ['policy test policy.yaml --since 1d -o yaml', 'over a day, with the steps'],
    ],
    timeout: '5m',
    run: async (session) => (await import('../policy.ts')).test(session),
  },
]
