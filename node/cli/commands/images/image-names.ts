/** `image rename` and `image rm`. */
import { type Command, instead } from '../../command.ts'
import { DRY_RUN } from '../../input/confirmation.ts'
import type { Session } from '../../session.ts'
import { IMAGE } from '../arguments.ts'
import type { Answer } from '../../../rpc/operations.ts'
import { shortId, view } from '../../columns/column.ts'

export const IMAGE_NAMES: readonly Command[] = [
  {
    name: 'image rename',
    summary: 'Give an image another name',
    arguments: [IMAGE, { name: 'name', summary: 'its new name at this site' }],
    examples: [['image rename debian-13 debian-13-old', 'its versions and its VMs stay']],
    views: {
      'image-renamed': view<Answer<'image.rename'>>('name', ['before', 'name', shortId('id', (v) => v.id)]),
    },
    ending: instead<Answer<'image.rename'>>(({ before, name }) => `image ${before} is now named ${name}`),
    timeout: '30s',
    method: 'image.rename',
    kind: 'image-renamed',
    params: ({ image, name }) => ({ name: image, to: name }),
  },
  {
    name: 'image rm',
    aliases: ['delete'],
    guesses: ['rmi'],
    summary: 'Remove images, or older versions of them',
    about:
      'VMs keep their disks, and peers keep what their VMs need. `godwit image prune` frees the space that the rest takes.',
    arguments: [
      { ...IMAGE, summary: 'name of the image, or NAME~1 for the version before', several: 'at once' },
    ],
    options: [DRY_RUN],
    destroys: { what: 'the images, with their older versions', question: questionOf },
    examples: [
      ['image rm debian-11', 'with all of its versions, after a question'],
      ['image rm debian-13~1 --yes', 'only the version before the newest'],
    ],
    ending: instead<Answer<'image.remove'>>(
      ({ name, usedBy }) =>
        `image ${name} was removed${usedBy.length === 0 ? '' : `; its data stays for ${usedBy.join(', ')}`}`,
    ),
    timeout: '30s',
    run: remove,
  },
]

async function remove(session: Session): Promise<number> {
  const name = session.word('image')
  const dryRun = session.has('dryRun')
  await session.print('image-removed', 'image.remove', { name, dryRun })
  if (dryRun) session.note('these would be removed')
  return 0
}

function questionOf(session: Session): string {
  const name = session.word('image')
  if (session.names.length > 1) return `Remove images ${session.names.join(' ')}?`
  return `Remove image ${name}${name.includes('~') ? '' : ', with its older versions'}?`
}
