/** `vm replica`: lists and deletes the replicas that this peer holds. Replication is configured with `vm protect`. */
import { type Command, instead } from '../../command.ts'
import { confirmed, DRY_RUN } from '../../input/confirmation.ts'
import { usage } from '../../failures.ts'
import type { Session } from '../../session.ts'
import { momentOf } from '../../input/times.ts'
import { VM } from '../arguments.ts'
import type { Answer } from '../../../rpc/operations.ts'
import { many } from '../../../base/phrases.ts'

export const REPLICA_COMMANDS: readonly Command[] = [
  {
    name: 'vm replica list',
    aliases: ['ls'],
    summary: 'List the VMs of which this peer holds replicas',
    about: 'Also those that were deleted. `godwit vm points` lists the points of one.',
    examples: [['vm replica list', 'with the times of the oldest and the newest point']],
    lists: true,
    timeout: '30s',
    method: 'replica.list',
    kind: 'replica',
  },
  {
    name: 'vm replica delete',
    aliases: ['rm'],
    summary: 'Delete replicas that this peer holds, before their time',
    about:
      'It works only on the holder itself: neither other peers nor operators at other machines can do it. A VM whose rule still ' +
      'names this peer sends a new replica.',
    arguments: [VM],
    options: [
      {
        flags: '--before <time>',
        summary: 'only points that are older: 10:42, 2026-12-24, or 7d; the newest stays',
      },
      { flags: '--point <point>', summary: 'only the point with this id' },
      DRY_RUN,
    ],
    destroys: { what: 'the replicas' },
    examples: [
      ['vm replica delete web --before 7d', 'all that are older than a week, after a question'],
      ['vm replica delete web --yes', 'all of them'],
    ],
    ending: instead<Answer<'replica.delete'>>(
      ({ name, points }) => `deleted ${many(points, 'recovery point')} of ${name} from this peer`,
    ),
    timeout: '30s',
    run: remove,
  },
]

async function remove(session: Session): Promise<number> {
  const name = session.word('vm')
  const before = session.text('before')
  const point = session.text('point')
  if (before !== undefined && point !== undefined)
    usage('--before and --point each choose points: leave one out')
  const params = { name, point, beforeMs: before && momentOf('--before', before, session.io.nowMs()) }
  const plan = await session.get('replica.delete', { ...params, dryRun: true })
  if (session.has('dryRun')) {
    await session.showItem('replica', plan)
    session.note('these would be deleted')
    return 0
  }
  const only =
    point === undefined ? (before === undefined ? '' : ` --before '${before}'`) : ` --point ${point}`
  const question = `Delete ${plan.points} of the recovery points of ${plan.site}/${plan.name} on this peer?`
  if (!(await confirmed(session, `vm replica delete ${name}${only}`, question))) return 1
  await session.print('replica', 'replica.delete', { ...params, name: plan.vm })
  return 0
}
