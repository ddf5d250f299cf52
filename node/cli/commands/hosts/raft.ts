/** Commands for Raft groups: their members, their leaders, and their recovery. */
import { resolve } from 'node:path'
import { describeFailure, GodwitError, nextStep } from '../../../../protocols/errors.ts'
import type { HealthView } from '../../../rpc/views.ts'
import { type Command, instead, OWN_ALONE } from '../../command.ts'
import { DRY_RUN } from '../../input/confirmation.ts'
import { writtenByPeer } from '../../named-files.ts'
import type { Session } from '../../session.ts'
import { recoverGroup, restoreGroup } from './raft-offline.ts'
import { shownWithSites } from '../../../base/text.ts'
import { usage } from '../../failures.ts'
import { watch } from '../../output/watch.ts'
import type { Answer } from '../../../rpc/operations.ts'
import type { Begun } from '../../../cluster/data-folder/offline.ts'
import { view } from '../../columns/column.ts'

const GROUP = {
  flags: '--group <group>',
  summary: 'mesh, site/NAME, or site for the site of this peer',
  otherwise: 'mesh',
  complete: 'group',
} as const

const groupOf = (session: Session): string => session.text('group') ?? 'mesh'

/** The file mode of a saved snapshot. Only its owner may read it, because VM specs may contain secrets. */
const SECRET_MODE = 0o600

const STOPPED = 'the data folder of a stopped peer'

/**
 * The option that confirms that VMs run on no other host, so that they may start here after `peer replace`
 * (node/cluster/data-folder/unconfirmed-vms.ts).
 */
const HERE = {
  flags: '--here <vm>',
  summary: 'after peer replace: a VM that runs on no other host, so that it may start here',
  repeat: true,
} as const

const TAKE_OVER = {
  flags: '--take-over',
  summary:
    'at a limited site, when all trusted ones are lost: this site becomes trusted, and root at each other peer has to confirm that',
} as const

const RECOVERED = instead<Begun>(
  ({ group, peer }) => `${group} was recovered, with ${peer} as its only voter`,
)

export const RAFT_COMMANDS: readonly Command[] = [
  {
    name: 'raft list',
    aliases: ['ls'],
    summary: 'List the Raft groups of this peer',
    about: 'A group without a leader is marked stale.',
    examples: [
      ['raft list', 'with the term, the leader and the voters'],
      ['raft list -o json', 'as JSON'],
    ],
    lists: true,
    timeout: '10s',
    method: 'raft.list',
    kind: 'group',
  },
  {
    name: 'raft health',
    summary: 'Show the members of a Raft group and their health',
    about: 'Exits with 4 if the group has no quorum. Without a leader, it shows what this peer knows.',
    options: [GROUP],
    examples: [
      ['raft health', 'the group of the mesh'],
      ['raft health --group site/hill', 'the group of site hill'],
    ],
    lists: true,
    timeout: '10s',
    run: health,
  },
  {
    name: 'raft cuts',
    summary: 'List the failures that would stop changes to the mesh',
    about:
      'Also those of one site, of one shared line (raft.uplink in the configuration) and of the long links between regions that do not ' +
      'stop them. VMs run on in any case, and each site can still change its own.',
    examples: [['raft cuts', 'the failures that stop most come first']],
    lists: true,
    timeout: '10s',
    method: 'raft.cuts',
    kind: 'raft-cut',
  },
  {
    name: 'raft transfer',
    summary: 'Transfer the leadership of a Raft group to another voter',
    about: 'Waits until the new leader is elected. Writes in progress wait for it, and none is lost.',
    options: [
      GROUP,
      { flags: '--to <peer>', summary: 'the new leader, a voter of the group', complete: 'peer' },
      DRY_RUN,
    ],
    examples: [
      ['raft transfer --to heron', 'heron becomes the leader of the mesh group'],
      ['raft transfer --group site/hill --to stork', 'stork becomes the leader of the group of site hill'],
    ],
    views: { 'raft-transfer': view<Answer<'raft.transfer'>>('to', ['group', 'from', 'to', 'term']) },
    ending: instead<Answer<'raft.transfer'>>(({ group, to }) => `${to} is the leader of ${group}`),
    timeout: '15s',
    run: transfer,
  },
  {
    name: 'raft snapshot save',
    summary: 'Back up the state of a Raft group to a file',
    about:
      'The file contains every change that was acknowledged before the command. Only its owner can read it, because VM specs may ' +
      'contain secrets.',
    arguments: [{ name: 'file', summary: 'file to create', file: 'written' }],
    options: [GROUP],
    examples: [
      ['raft snapshot save mesh.snap', 'the group of the mesh'],
      ['raft snapshot save hill.snap --group site/hill', 'the group of site hill, on a peer of hill'],
    ],
    ending: { hidesAnswer: true, otherwise: 'the snapshot was saved' },
    timeout: '30s',
    run(session) {
      const save = async (path: string): Promise<number> => {
        await session.print('raft-snapshot', 'raft.snapshot.save', { group: groupOf(session), path })
        return 0
      }
      return writtenByPeer(session, resolve(session.io.cwd, session.word('file')), save, SECRET_MODE)
    },
  },
  {
    name: 'raft snapshot restore',
    worksOn: STOPPED,
    summary: 'Restore a Raft group from a backup, with this peer as its only voter',
    about:
      'Stop this peer first. The group gets a new generation, which the other members join with new logs. VMs and disks on the ' +
      'hosts stay, also if they are newer than the backup.',
    arguments: [{ name: 'file', summary: 'file from raft snapshot save', file: 'read' }],
    options: [TAKE_OVER, DRY_RUN],
    destroys: { what: 'what the group has recorded since the snapshot' },
    examples: [
      ['raft snapshot restore mesh.snap --dry-run', 'show what the backup contains, and what would be lost'],
      ['raft snapshot restore mesh.snap --yes', 'without a question, for scripts'],
    ],
    ending: RECOVERED,
    timeout: '60s',
    run: restoreGroup,
  },
  {
    name: 'raft recover',
    worksOn: STOPPED,
    summary: 'Recover a Raft group whose quorum is lost for good',
    about:
      'Stop this peer first. The group gets a new generation with this peer as its only voter, and with the changes that this peer ' +
      'knows to be committed. Later changes are lost. VMs keep running, and the other members join again with new logs. After ' +
      '`godwit peer replace`, the command asks which VMs run on no other host, and only these start. In scripts, name them with ' +
      '--here: without it, a folder that was moved starts all of them, and one from a backup none.',
    options: [GROUP, HERE, TAKE_OVER, DRY_RUN],
    destroys: { what: 'what only the lost voters have recorded' },
    examples: [
      ['raft recover --group mesh --dry-run', 'show what would be kept, and what would be lost'],
      ['raft recover --group site/hill --yes', 'without a question, for scripts'],
      [
        'raft recover --group site/hill --here web --here db --yes',
        'after peer replace: these VMs run on no other host',
      ],
    ],
    ending: RECOVERED,
    timeout: '60s',
    run: recoverGroup,
  },
  {
    name: 'raft confirm',
    summary: "Let this peer follow a recovery of the mesh's group that it has declined",
    about:
      "When a limited site has recovered the mesh's log, other peers wait for this command before they use that log. A host with signers " +
      'waits for it after a recovery at any other site. The recovered log says who may do what, so confirm only a recovery that you know of.',
    arguments: [
      { name: 'generation', summary: 'as godwit status names it, and as raft recover has printed it' },
    ],
    examples: [['raft confirm 1-3fa9', 'on each peer whose status asks for it']],
    ending: OWN_ALONE,
    timeout: '10s',
    async run(session) {
      await session.print('raft-confirmation', 'raft.confirm', { generation: session.word('generation') })
      session.note('this peer follows that generation as soon as it hears of it again: godwit raft list')
      return 0
    },
  },
]

async function health(session: Session): Promise<number> {
  const group = groupOf(session)
  const read = () => session.ask('raft.health', { group, askCopies: true })
  if (session.has('watch')) return watch(session, read, 'raft-health')
  const answered = await read()
  const next = 'godwit raft list on the other peers, to find one that has its log'
  const noLog = { code: 'NO_LEADER', group, afterMs: 0, next } as const
  const failure = answered.value.length === 0 ? noLog : quorumLost(answered.value)
  // With JSON a failure is one line on stderr and nothing else.
  if (failure !== undefined && session.isJson) throw new GodwitError(failure)
  await session.show('raft-health', answered)
  if (failure === undefined) return 0
  session.note(`godwit: ${describeFailure(failure)}`)
  session.note(`  try: ${nextStep(failure) ?? ''}`)
  const holders = answered.value.filter(hasLog).map((each) => shownWithSites(each).peer)
  if (holders.length > 0)
    session.note(`  raft recover needs a stopped peer that has the log: ${holders.join(' or ')}`)
  return 4
}

/** A member counts for the quorum if it stores entries, even if it cannot apply them. */
const isCounted = ({ verdict }: HealthView): boolean => !['silent', 'unreachable', 'asleep'].includes(verdict)

const hasLog = (each: HealthView): boolean => isCounted(each) && !(each.kind === 'copy' && each.match === 0)

/** Returns a NO_QUORUM failure if the group has lost its quorum. Each half of a joint configuration needs a majority. */
function quorumLost(members: readonly HealthView[]) {
  const lost = (kind: HealthView['kind']): boolean => {
    const half = members.filter((each) => each.kind === kind)
    const well = half.filter(isCounted).length
    return half.length > 0 && well < Math.floor(half.length / 2) + 1
  }
  if (!lost('voter') && !lost('outgoing')) return undefined
  const voters = members.filter(({ kind }) => kind !== 'learner' && kind !== 'copy')
  const gone = voters.filter((each) => !isCounted(each))
  return {
    code: 'NO_QUORUM' as const,
    group: members[0]?.group ?? '',
    voters: voters.length,
    missing: gone.map((each) => shownWithSites(each).peer),
    afterMs: Math.max(...members.map(({ ageMs }) => ageMs)),
    pending: false,
  }
}

async function transfer(session: Session): Promise<number> {
  const to = session.text('to') ?? usage('--to is missing: the new leader', 'godwit raft health')
  const group = groupOf(session)
  const dryRun = session.has('dryRun')
  const shown = shownWithSites(await session.print('raft-transfer', 'raft.transfer', { group, to, dryRun }))
  if (dryRun) session.note(`${shown.to} would become the leader of ${group}, in place of ${shown.from}`)
  return 0
}
