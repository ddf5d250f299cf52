/** `vm snapshot`: creates, lists, restores and deletes snapshots, which are named recovery points. */
import { SNAPSHOT_VMS_MAX } from '../../../../protocols/limits.ts'
import type { PointView } from '../../../rpc/operations/points.ts'
import { type Command, instead, OWN } from '../../command.ts'
import { confirmedForVms } from '../../input/confirmation.ts'
import { usage } from '../../failures.ts'
import type { Session } from '../../session.ts'
import { VM } from '../arguments.ts'
import { DETACH, runJob } from '../job.ts'
import { listPoints, restore, RESTORE_OPTIONS } from './vm-restore.ts'

const SNAPSHOT = { name: 'snapshot', summary: 'its name or id' } as const

export const VM_SNAPSHOT_COMMANDS: readonly Command[] = [
  {
    name: 'vm snapshot create',
    summary: 'Save the disks and spec of a VM under a name',
    about:
      'The guest keeps running. A snapshot takes the room of what has changed, and stays until it is deleted. ' +
      'If an agent runs in the guest, its file systems are frozen for a moment. Several VMs are held together for a moment, on any hosts.',
    arguments: [
      { ...VM, summary: 'name or id; several with commas between them' },
      { name: 'snapshot', summary: 'its name; snap1, snap2 and so on by default', optional: true },
    ],
    options: [
      { flags: '--description <text>', summary: 'what it is for' },
      {
        flags: '--memory',
        summary: 'save its memory too, so that a restore resumes it; it is paused meanwhile',
      },
      { flags: '--no-freeze', summary: 'do not ask its agent to freeze its file systems' },
      DETACH,
    ],
    examples: [
      ['vm snapshot create web before-upgrade', 'to go back if the upgrade fails'],
      ['vm snapshot create web,db before-upgrade', 'both at one moment'],
    ],
    ending: OWN,
    timeout: '2h',
    run: create,
  },
  {
    name: 'vm snapshot list',
    aliases: ['ls'],
    summary: 'List the snapshots of a VM as a tree',
    about: 'Each stands below the one from which it descends. The VM itself descends from the current one.',
    arguments: [VM],
    examples: [['vm snapshot list web', 'with the peers that hold each']],
    lists: true,
    timeout: '30s',
    run: (session) =>
      listPoints(session, 'snapshot', (points) => (isWhole(session) ? asTree(points) : points)),
  },
  {
    name: 'vm snapshot restore',
    aliases: ['rollback', 'revert'],
    summary: 'Take a VM back to a snapshot',
    about:
      'The guest is ended, and starts again if it ran. The state that it had becomes another snapshot. ' +
      'Several VMs are all ended first, and start in the order of their dependencies.',
    arguments: [{ ...VM, summary: 'name or id; several with commas between them' }, SNAPSHOT],
    options: RESTORE_OPTIONS,
    destroys: { what: 'the present state of the VM, unless --as is given' },
    examples: [['vm snapshot restore web before-upgrade', 'after a question']],
    ending: OWN,
    timeout: '2h',
    async run(session) {
      const names = session.word('vm').split(',')
      const point = session.word('snapshot')
      if (names.length === 1) return restore(session, { point })
      if (names.includes('')) usage('a name is missing beside a comma')
      return (await import('../../stacks/restoration.ts')).restoreTogether(session, names, point)
    },
  },
  {
    name: 'vm snapshot delete',
    aliases: ['rm'],
    summary: 'Delete snapshots of a VM',
    about: 'The VM and its other snapshots stay as they are.',
    arguments: [VM, { ...SNAPSHOT, several: 'in turn' }],
    destroys: { what: 'the snapshots' },
    examples: [['vm snapshot delete web before-upgrade --yes', 'without a question, for scripts']],
    ending: instead((_, { words }) => `snapshot ${words['snapshot']} of ${words['vm']} was deleted`),
    timeout: '30s',
    run: remove,
  },
]

function create(session: Session): Promise<number> {
  const names = session.word('vm').split(',')
  if (names.includes('')) usage('a name is missing beside a comma')
  if (names.length > SNAPSHOT_VMS_MAX) usage(`at most ${SNAPSHOT_VMS_MAX} VMs share a snapshot`)
  const terms = {
    snapshot: session.words['snapshot'],
    description: session.text('description'),
    memory: session.has('memory'),
    freeze: session.values['freeze'] !== false,
  }
  return names.length === 1
    ? runJob(session, 'vm.snapshot', { name: names[0], ...terms })
    : runJob(session, 'vm.snapshot.group', { names, ...terms })
}

async function remove(session: Session): Promise<number> {
  const params = { name: session.word('vm'), point: session.word('snapshot') }
  await session.get('point.show', params)
  const names = session.names.join(' ')
  if (
    !(await confirmedForVms(
      session,
      `vm snapshot delete ${params.name} ${names}`,
      [params.name],
      (vm) => `Delete ${names} of ${vm}?`,
    ))
  )
    return 1
  await session.print('snapshot', 'vm.snapshot.delete', params)
  return 0
}

/** Returns whether the snapshots can be drawn as a tree. Sorted or filtered rows would not form a tree. */
const isWhole = (session: Session): boolean =>
  session.isText && session.text('sortBy') === undefined && session.list('filter').length === 0

/**
 * Orders snapshots so that each follows its parent, and puts the tree's lines in `branch`. An only child is not
 * indented further, so a long chain stays narrow.
 */
function asTree(points: readonly PointView[]): (PointView & { branch: string })[] {
  const children = Map.groupBy(points, ({ parent }) => parent)
  const below = (parent: string, indent: string): (PointView & { branch: string })[] => {
    const own = children.get(parent) ?? []
    // Each name is expanded only once, because two peers that could not reach each other may have given two snapshots
    // the same name.
    children.delete(parent)
    return own.flatMap((point, at) => {
      const [line, next] =
        own.length === 1 ? ['', ''] : at === own.length - 1 ? ['`- ', '   '] : ['|- ', '|  ']
      return [{ ...point, branch: indent + line }, ...below(point.snapshot, indent + next)]
    })
  }
  return below('', '')
}
