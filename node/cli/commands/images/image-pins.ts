/** Commands that keep images on a peer, delete unused ones, or show what uses its disk space. */
import { humanBytes } from '../../../../protocols/wording/amounts.ts'
import type { CopiesView, PruneItem } from '../../../rpc/views.ts'
import { type Command, instead, OWN } from '../../command.ts'
import { confirmed, DRY_RUN } from '../../input/confirmation.ts'
import { PARTIAL, usage } from '../../failures.ts'
import type { Session } from '../../session.ts'
import { shownWithSites } from '../../../base/text.ts'
import { IMAGE } from '../arguments.ts'
import { copiesText, IMAGE_COPIES_COMMAND, pinCopies } from './image-copies.ts'
import { watch } from '../../output/watch.ts'
import { many } from '../../../base/phrases.ts'
import type { Answer } from '../../../rpc/operations.ts'

const PEER = {
  flags: '--peer <peer>',
  summary: 'another peer than this one',
  complete: 'peer',
} as const

const PINNED = instead<Answer<'image.pin'> | CopiesView>((answer) => {
  if ('copies' in answer) return copiesText(answer)
  const { image, name, peer, pinned, released } = answer
  if (released !== undefined) return `image ${name} is no longer pinned, and its copies may be pruned`
  return `image ${name || image} is ${pinned ? 'pinned' : 'not pinned'} on ${peer}`
})

export const IMAGE_PIN_COMMANDS: readonly Command[] = [
  {
    name: 'image pin',
    summary: 'Keep an image on a peer or on several hosts, even if nothing there uses it',
    about:
      'With --copies, Godwit chooses hosts in as many sites as possible, and replaces a lost copy; the command waits up to 12 hours ' +
      'for the copies. Any other pin downloads nothing. To get the missing parts of the image, use `godwit image pull`.',
    arguments: [IMAGE],
    options: [
      PEER,
      { flags: '--copies <count>', summary: 'keep it on this many hosts; pin again to change the number' },
      DRY_RUN,
    ],
    examples: [
      ['image pin debian-13', 'keep it on this peer'],
      ['image pin debian-13 --peer heron', 'keep it on heron'],
      ['image pin debian-13 --copies 3', 'keep it on three hosts'],
    ],
    ending: PINNED,
    timeout: '30s',
    run(session) {
      const copies = session.count('copies')
      if (copies !== undefined) return pinCopies(session, copies)
      return session.has('dryRun') ? usage('--dry-run needs --copies') : pin(session, false)
    },
  },
  {
    name: 'image unpin',
    summary: 'Let an image be deleted from a peer when nothing there uses it',
    about: 'Without --peer, it also ends a pin with --copies, on all hosts.',
    arguments: [IMAGE],
    options: [PEER],
    examples: [['image unpin debian-13', 'remove the pin from this peer']],
    ending: PINNED,
    timeout: '30s',
    run: (session) => pin(session, true),
  },
  IMAGE_COPIES_COMMAND,
  {
    name: 'image kept',
    summary: 'List or delete the disks that this peer keeps of VMs that have moved away',
    about:
      'They speed up a move back. When the peer needs room, it deletes the oldest whose data another peer has as well. ' +
      'After --delete, `godwit image prune` frees what their images take.',
    arguments: [
      {
        name: 'copy',
        summary: 'with --delete: name of the VM or of the copy',
        optional: true,
        // The kept disks of several VMs are deleted in turn, because they may share images, and only one command at a
        // time can delete an image.
        several: 'in turn',
      },
    ],
    options: [
      { flags: '--delete', summary: 'delete these copies; the VMs and their disks elsewhere stay' },
      {
        flags: '--force',
        summary: 'delete a copy even if no other peer is known to have its data, which may be lost then',
      },
      DRY_RUN,
    ],
    destroys: { what: 'with --delete, the kept disks' },
    examples: [
      ['image kept', 'with their age and size, and the peer that has the same data'],
      ['image kept --delete web', 'the disks that VM web has left here, after a question'],
      ['image kept --delete web db --yes', 'without a question, for scripts'],
    ],
    ending: OWN,
    lists: true,
    timeout: '30s',
    run: kept,
  },
  {
    name: 'image prune',
    summary: 'Delete the images that nothing on this peer uses',
    about:
      'Images in use by a VM, a move, a job or kept disks stay, and so do pinned ones. An image of this site is deleted only if ' +
      'another peer of the site has all of it. Interrupted imports are deleted, too, and so are the recovery points that exports, backups, ' +
      'clones, standbys, restores and moves have left. Snapshots, the points of a rule and replicas stay.',
    options: [{ flags: '--force', summary: "delete the site's last copy of an image as well" }, DRY_RUN],
    destroys: { what: 'the images and leftover recovery points that nothing uses' },
    examples: [
      ['image prune --dry-run', 'show what would be deleted, and what stays and why'],
      ['image prune --yes', 'without a question, for scripts'],
    ],
    ending: OWN,
    timeout: '2h',
    run: prune,
  },
  {
    name: 'df',
    group: 'Room and placement',
    summary: "Show what takes the room of a host's disks, and what would free it",
    about:
      'The rows of a pool add up to the size of its file system. Data that a disk shares with recovery points and images counts ' +
      'for the disk. `points` are snapshots, recovery points and replicas; `other` is what does not belong to VMs or images.',
    options: [PEER],
    examples: [
      ['df', 'of this host'],
      ['df --peer heron', 'of heron'],
    ],
    timeout: '10m',
    async run(session) {
      const rows = await session.print('room', 'df', { peer: session.text('peer') })
      return rows.some(({ kind }) => kind === 'away') ? PARTIAL : 0
    },
  },
]

async function pin(session: Session, undo: boolean): Promise<number> {
  const params = { name: session.word('image'), undo, peer: session.text('peer') }
  const {
    missing,
    chunks,
    peer: where,
  } = shownWithSites(await session.print('image-pin', 'image.pin', params))
  if (!undo && missing > 0)
    session.note(
      `warning: ${where} lacks ${missing} of its ${many(chunks, 'chunk')}; to get them: godwit image pull`,
    )
  return 0
}

async function kept(session: Session): Promise<number> {
  const name = session.words['copy']
  if (session.has('delete')) {
    if (name === undefined)
      return usage('--delete needs the name of a copy or of its VM', 'godwit image kept')
    return deleteKept(session, name)
  }
  if (name !== undefined || session.has('force') || session.has('dryRun') || session.has('yes'))
    return usage('names, --force, --dry-run and --yes need --delete', 'godwit image kept --help')
  if (session.has('watch')) return watch(session, 'image.kept', 'kept-copy')
  await session.print('kept-copy', 'image.kept')
  return 0
}

async function deleteKept(session: Session, name: string): Promise<number> {
  const params = { name, force: session.has('force') }
  const planned = await session.ask('image.kept.delete', { ...params, dryRun: true })
  const names = session.names.join(' ')
  const { bytes } = planned.value
  if (session.has('dryRun')) {
    await session.show('kept-copy', planned)
    session.note(`${humanBytes(bytes)} would be freed`)
    return 0
  }
  const question = `Delete what this peer keeps of ${names}?`
  if (!(await confirmed(session, `image kept --delete ${names}`, question))) return 1
  await session.print('kept-copy', 'image.kept.delete', { ...params, dryRun: false })
  session.note(`freed ${humanBytes(bytes)}`)
  return 0
}

async function prune(session: Session): Promise<number> {
  const params = { force: session.has('force') }
  const planned = await session.ask('image.prune', { ...params, dryRun: true })
  const plan = planned.value
  if (session.has('dryRun') || !plan.some(({ drops }) => drops)) {
    await session.show('prune-item', planned)
    session.note(session.has('dryRun') ? `${room(plan)} would be freed` : 'nothing to delete')
    return 0
  }
  const going = plan.filter(({ kind, drops }) => kind !== 'chunks' && drops)
  const named = going.slice(0, NAMED_MAX).map(({ name, id }) => name || id.slice(0, 12))
  const more = going.length > NAMED_MAX ? ` and ${going.length - NAMED_MAX} more` : ''
  const what = going.length === 0 ? 'unused chunks' : `${named.join(', ')}${more}`
  const question = `Delete ${what} from this peer? This frees ${room(plan)}.`
  if (!(await confirmed(session, 'image prune', question))) return 1
  const done = await session.print('prune-item', 'image.prune', { ...params, dryRun: false })
  session.note(`freed ${room(done)}`)
  return 0
}

/** The most images that the confirmation prompt lists by name. */
const NAMED_MAX = 8

const room = (items: readonly PruneItem[]): string =>
  humanBytes(items.find(({ kind }) => kind === 'chunks')?.bytes ?? 0)
