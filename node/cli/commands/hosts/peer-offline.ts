/** `peer replace`, on the data folder of a stopped peer. */
import type { Replacement } from '../../../cluster/data-folder/replace.ts'
import { type Command, instead } from '../../command.ts'
import { confirmed, DRY_RUN } from '../../input/confirmation.ts'
import type { Session } from '../../session.ts'
import { startCommand } from '../../start-command.ts'
import { must } from '../../../../protocols/outcome.ts'

export const REPLACE: Command = {
  name: 'peer replace',
  worksOn: 'the data folder of a stopped peer',
  summary: 'Use a data folder that was restored from a backup, copied or moved',
  about:
    'Stop the peer first, and make sure that no other copy of the folder runs, on any machine. The peer joins its Raft groups ' +
    'again as a new member, and gets their logs from the other peers. Running guests keep running; other VMs start once their ' +
    'group confirms that they belong to this host. Their disks are as old as the folder.',
  options: [DRY_RUN],
  destroys: { what: 'the votes and logs in this data folder' },
  examples: [
    ['peer replace --dry-run', 'show why the folder is refused, and what would change'],
    ['peer replace --yes', 'without a question, for scripts'],
  ],
  ending: instead<{ peer: string }>(({ peer }) => `this data folder has replaced that of ${peer}`),
  timeout: '60s',
  run: replace,
}

async function replace(session: Session): Promise<number> {
  const { prepareReplacement } = await import('../../../cluster/data-folder/offline.ts')
  const prepared = must(await prepareReplacement((await session.readConfig()).config))
  const { replacement } = prepared
  try {
    explain(session, replacement)
    if (session.has('dryRun')) {
      await session.showItem('peer-replacement', replacement)
      return 0
    }
    const question = `Does no other copy of ${replacement.peer} run, on any machine, and shall this folder replace it?`
    if (!(await confirmed(session, 'peer replace', question))) return 1
    must(await prepared.replace())
    await session.showItem('peer-replacement', replacement)
    const stopped = replacement.groups.filter(({ fate }) => fate === 'stopped')
    for (const { group } of stopped)
      session.note(`next, unless other hosts of ${group} run: godwit raft recover --group ${group}`)
    session.note(`${stopped.length > 0 ? 'then' : 'next'}: ${await startCommand(session)}`)
    return 0
  } finally {
    await prepared.close()
  }
}

/** Prints what `peer replace` will do, before the operator is asked to confirm it. */
function explain(session: Session, { groups, incarnation, peer, vms, why }: Replacement): void {
  session.note(why === '' ? 'The folder is the latest one of its peer.' : `The folder is refused: ${why}.`)
  session.note(
    `${peer} gets incarnation ${incarnation}: a new member of its groups, which is not bound by earlier votes.`,
  )
  for (const { group, fate } of groups) {
    if (fate === 'filled')
      session.note(`${group}: its log is quarantined, and copied again from the other peers.`)
    if (fate === 'stopped')
      session.note(
        `${group}: this peer was its only voter. Its log is quarantined. Hosts that joined later restore it; if there are none, recover it from the newest copy: godwit raft recover --group ${group}`,
      )
  }
  if (vms.length > 0)
    session.note(
      `These VMs start once their group, or you in raft recover, confirm that they belong to this host: ${vms.join(', ')}.`,
    )
}
