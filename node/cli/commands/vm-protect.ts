/** `vm protect` and `site protect`: the rules by which recovery points are made and kept. */
import { captureMsOf, DEFAULT_KEEP, DEFAULT_RPO } from '../../vm/protection.ts'
import type { Command, OptionRow } from '../command.ts'
import { usage } from '../failures.ts'
import type { Session } from '../session.ts'
import { VMS } from './arguments.ts'

const RULE_OPTIONS: readonly OptionRow[] = [
  { flags: '--every <duration>', summary: 'make a recovery point this often: 30s, 1m, 4h, 1d' },
  {
    flags: '--keep <durations>',
    summary: `all points for the first duration, then one of each day, week, month (mo) or year for the others; ${DEFAULT_KEEP} by default`,
  },
  {
    flags: '--replica <peer|site>',
    summary: 'keep copies of the points there; repeat it for several, which replace those of the rule',
    repeat: true,
    complete: 'target',
  },
  {
    flags: '--rpo <duration>',
    summary: `the age from which a replica is late: 30s, 5m, 1h; ${DEFAULT_RPO} by default`,
  },
  { flags: '--no-replicas', summary: 'send no more replicas; those that exist stay for their time' },
  { flags: '--off', summary: 'make no more points; those that exist stay for their time' },
]

export const PROTECT_COMMANDS: readonly Command[] = [
  {
    name: 'vm protect',
    summary: 'Make recovery points of VMs regularly',
    about: 'Without options it shows the rule. A VM without a rule of its own has that of its site.',
    arguments: [VMS],
    options: [
      ...RULE_OPTIONS,
      { flags: '--default', summary: "remove the VM's own rule, so that it has its site's" },
    ],
    examples: [
      [
        'vm protect web --every 1m --keep 24h,7d,4w,6mo',
        'any minute of the last day, and less of half a year',
      ],
      ['vm protect web --replica hill --rpo 30s', 'at most 30 s are lost with its host'],
    ],
    timeout: '30s',
    run: protectVm,
  },
  {
    name: 'site protect',
    summary: 'Make recovery points of all VMs of this site that have no rule of their own',
    about: 'Without options it shows the rule.',
    options: RULE_OPTIONS,
    examples: [['site protect --every 1h --keep 2d,30d', 'any hour of two days, and each day of a month']],
    timeout: '30s',
    async run(session) {
      const changes = changesOf(session)
      await session.print('protection', 'site.protect', { changes: session.has('off') ? null : changes })
      return 0
    },
  },
]

/** A merge patch. */
function changesOf(session: Session): Record<string, unknown> {
  const given = { every: session.text('every'), keep: session.text('keep'), ...replicasOf(session) }
  const changes = Object.fromEntries(Object.entries(given).filter(([, value]) => value !== undefined))
  const asked = [Object.keys(changes).length > 0, session.has('off'), session.has('default')]
  if (asked.filter(Boolean).length > 1) usage('--off and --default take no other option')
  return changes
}

function replicasOf(session: Session): Record<string, unknown> {
  const [replicas, rpo] = [session.list('replica'), session.text('rpo')]
  if (session.values['replicas'] !== false) return { ...(replicas.length > 0 && { replicas }), rpo }
  if (replicas.length > 0 || rpo !== undefined) usage('--no-replicas takes neither --replica nor --rpo')
  return { replicas: null, rpo: null }
}

async function protectVm(session: Session): Promise<number> {
  const name = session.word('vm')
  const changes = changesOf(session)
  const before = await session.get('vm.show', { name })
  const own = before.spec.protect
  const removed = Object.fromEntries(Object.keys(own ?? {}).map((key) => [key, null]))
  // A VM's first rule starts from that of its site, which it replaces.
  const changed =
    Object.keys(changes).length > 0 ? { ...(own === undefined && before.protect), ...changes } : undefined
  const protect = session.has('default') ? null : session.has('off') ? removed : changed
  if (protect !== undefined) await session.get('vm.set', { name, changes: { protect } })
  const { protect: rule, spec, vm } = protect === undefined ? before : await session.get('vm.show', { name })
  await session.showItem('protection', { vm: vm.name, ...rule })
  if (captureMsOf(rule ?? {}) === undefined)
    session.note(`no recovery points of ${vm.name} are made regularly`)
  else if (spec.protect === undefined) session.note(`${vm.name} has the rule of its site`)
  return 0
}
