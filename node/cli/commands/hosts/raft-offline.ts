/** `raft recover` and `raft snapshot restore`, on the data folder of a stopped peer. */
import { resolve } from 'node:path'
import { must, type Outcome } from '../../../../protocols/outcome.ts'
import { readAtMost } from '../../../base/files.ts'
import { confirmed, isYes } from '../../input/confirmation.ts'
import { usage } from '../../failures.ts'
import type { Session } from '../../session.ts'
import { startCommand } from '../../start-command.ts'
import type { Begun, DataFolderPaths, Prepared } from '../../../cluster/data-folder/offline.ts'

export async function recoverGroup(session: Session): Promise<number> {
  const group = session.text('group') ?? 'mesh'
  const { prepareRecovery } = await import('../../../cluster/data-folder/offline.ts')
  return perform(session, `raft recover --group ${group}`, (config) =>
    prepareRecovery(config, group, session.has('takeOver')),
  )
}

export async function restoreGroup(session: Session): Promise<number> {
  const typed = session.word('file')
  const path = resolve(session.io.cwd, typed)
  const { SNAPSHOT_FILE_BYTES_MAX } = await import('../../../../storage/snapshot-file.ts')
  const bytes = await readAtMost(path, SNAPSHOT_FILE_BYTES_MAX)
  if (bytes.length > SNAPSHOT_FILE_BYTES_MAX)
    usage(`${typed} is larger than any snapshot of a group`, 'a file of godwit raft snapshot save')
  const { prepareRestore } = await import('../../../cluster/data-folder/offline.ts')
  return perform(session, `raft snapshot restore ${typed}`, (config) =>
    prepareRestore(config, bytes, path, session.has('takeOver')),
  )
}

async function perform(
  session: Session,
  command: string,
  prepare: (config: DataFolderPaths) => Promise<Outcome<Prepared>>,
): Promise<number> {
  const prepared = must(await prepare((await session.readConfig()).config))
  const { begun } = prepared
  try {
    const unknown = session.list('here').find((name) => !begun.claims.includes(name))
    if (unknown !== undefined)
      usage(
        `--here ${unknown}: ${begun.group} has no such VM to confirm; it has ${begun.claims.join(', ') || 'none'}`,
      )
    if (session.has('dryRun')) {
      await session.showItem('raft-generation', begun)
      explain(session, begun, 'would begin')
      return 0
    }
    explain(session, begun, 'begins')
    if (!(await confirmed(session, command, `Begin generation ${begun.generationName} of ${begun.group}?`)))
      return 1
    const here = await claimed(session, prepared)
    must(await prepared.begin(here))
    await session.showItem('raft-generation', begun)
    const left = begun.claims.filter((name) => !here.includes(name))
    if (left.length > 0)
      session.note(
        `not started here: ${left.join(', ')}. If one runs on no other host: godwit ${command} --here ${left[0]}`,
      )
    const confirm = `on each peer of another site: godwit raft confirm ${begun.generationName}`
    session.note(
      `next: ${await startCommand(session)}, on this peer first; ${prepared.takesOver ? confirm : 'the other peers join the new generation automatically'}`,
    )
    return 0
  } finally {
    await prepared.close()
  }
}

/**
 * Returns the VMs in a data folder after `peer replace` that run on no other host, so that they may start here. Only
 * the operator knows them: from `--here`, from an answer for each VM, or from `--yes` if the folder was moved together
 * with its mark, the file that reveals a copied folder.
 */
async function claimed(session: Session, { begun, confirmedByMark }: Prepared): Promise<readonly string[]> {
  const typed = session.list('here')
  if (typed.length > 0) return typed
  if (session.has('yes')) return confirmedByMark
  const here: string[] = []
  for (const name of begun.claims)
    if (await isYes(session, `Are you certain that ${name} runs on no other host? Then it may start here.`))
      here.push(name)
  return here
}

/** Prints what the recovery of a Raft group keeps and loses, before the operator is asked to confirm it. */
function explain(session: Session, begun: Begun, verb: string): void {
  const { claims, group, generationName, index, lost, peer, kept, proposed } = begun
  session.note(`Generation ${generationName} of ${group} ${verb} with ${peer} as its only voter.`)
  session.note(`Kept: everything up to entry ${index}${kept}.`)
  if (proposed > 0)
    session.note(
      `${proposed} later entries may or may not have been committed. What they create is kept; what they delete, remove or move is not carried out.`,
    )
  session.note(
    lost.length === 0
      ? 'Lost: nothing.'
      : `Lost: later changes that only ${lost.join(', ')} had. These peers join again as new members.`,
  )
  if (lost.length > 0)
    session.note(
      'Continue only if most of them are lost for good: changes that running ones commit from now on are lost.',
    )
  if (claims.length > 0)
    session.note(
      `This folder was replaced, and may not know hosts that joined later. If one of them still runs, start this peer instead, and it gets ${group} from there. These VMs start here only if you confirm that they run on no other host: ${claims.join(', ')}.`,
    )
  const tokens = group === 'mesh' ? ' Open join tokens are revoked.' : ''
  session.note(`VMs keep running where they are.${tokens}`)
}
