/** `image rename` and `image rm`. */
import type { Command } from '../command.ts'
import { confirmed, DRY_RUN, YES } from '../input/confirmation.ts'
import type { Session } from '../session.ts'
import { IMAGE } from './arguments.ts'

export const IMAGE_NAMES: readonly Command[] = [
  {
    name: 'image rename',
    summary: 'Give an image another name',
    arguments: [IMAGE, { name: 'name', summary: 'its new name at this site' }],
    examples: [['image rename debian-13 debian-13-old', 'its versions and its VMs stay']],
    timeout: '30s',
    method: 'image.rename',
    kind: 'image-renamed',
    params: ({ image, name }) => ({ name: image, to: name }),
  },
  {
    name: 'image rm',
    aliases: ['delete'],
    summary: 'Remove images, or older versions of them',
    about:
      'VMs keep their disks, and peers keep what their VMs need. `godwit image prune` frees the space that the rest takes.',
    arguments: [
      { ...IMAGE, summary: 'name of the image, or NAME~1 for the version before', several: 'at once' },
    ],
    options: [YES, DRY_RUN],
    examples: [
      ['image rm debian-11', 'with all of its versions, after a question'],
      ['image rm debian-13~1 --yes', 'only the version before the newest'],
    ],
    timeout: '30s',
    run: remove,
  },
]

async function remove(session: Session): Promise<number> {
  const name = session.word('image')
  const dryRun = session.has('dryRun')
  const names = session.names.join(' ')
  const question =
    session.names.length === 1
      ? `Remove image ${name}${name.includes('~') ? '' : ', with its older versions'}?`
      : `Remove images ${names}?`
  if (!(await confirmed(session, `image rm ${names}`, question))) return 1
  await session.print('image-removed', 'image.remove', { name, dryRun })
  if (dryRun) session.note('these would be removed')
  return 0
}
