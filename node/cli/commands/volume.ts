/** Commands that create, list, show, restore and delete volumes. The flag that attaches a volume is in volume-flag.ts. */
import { type Command, instead, OWN, OWN_ALONE } from '../command.ts'
import { DRY_RUN, nameInQuestion } from '../input/confirmation.ts'
import { PARTIAL, usage } from '../failures.ts'
import { withImages } from '../missing-images.ts'
import type { Session } from '../session.ts'
import { ACCESS, openRepository, placeOf as repositoryOf, WHERE } from './backup-access.ts'
import { DETACH, runJob } from './job.ts'
import { CHOICE_OPTIONS, choiceOf } from './vms/vm-restore.ts'
import { withUnit } from './vms/vm-disk-flags.ts'
import { watch } from '../output/watch.ts'

const VOLUME = { name: 'volume', summary: 'name of the volume; site/name for another site' } as const

export const VOLUME_COMMANDS: readonly Command[] = [
  {
    name: 'volume create',
    summary: 'Create a volume: a disk that outlives the VM or container that holds it',
    about:
      'Attach it with --volume of run, vm create or vm set. One from an image attaches only to VMs, and to containers with --isolation vm.',
    arguments: [VOLUME],
    options: [
      { flags: '--size <size>', summary: 'its size: 20GiB; without it 1GiB, or that of its image' },
      { flags: '--image <image>', summary: 'image of a disk that it starts from', complete: 'image' },
      { flags: '--project <name>', summary: 'project whose VMs may hold it', complete: 'project' },
      DRY_RUN,
    ],
    examples: [
      ['volume create data --size 20GiB', 'a blank one'],
      ['volume create old --image debian-13', 'with the content of an image'],
    ],
    ending: instead<{ name: string }>(({ name }) => `volume ${name} was created`),
    timeout: '30s',
    run: create,
  },
  {
    name: 'volume list',
    aliases: ['ls'],
    summary: 'List the volumes, with their holders and how much of each is used',
    about: 'Asks every site. If one does not answer, it is named and the exit status is 7.',
    options: [{ flags: '--site <name>', summary: 'only this site', complete: 'site' }],
    examples: [
      ['volume list', 'of all sites'],
      ['volume list --filter state=free', 'those without a holder'],
    ],
    lists: true,
    timeout: '2m',
    async run(session) {
      const read = async () => {
        const answered = await session.ask('volume.list', { site: session.text('site') })
        const { silent, volumes } = answered.value
        const warnings = silent.length === 0 ? [] : [`these sites did not answer: ${silent.join(', ')}`]
        return { ...answered, value: volumes, warnings }
      }
      if (session.has('watch')) return watch(session, read, 'volume')
      const listed = await read()
      await session.show('volume', listed)
      return listed.warnings.length === 0 ? 0 : PARTIAL
    },
  },
  {
    name: 'volume show',
    summary: 'Show a volume',
    arguments: [VOLUME],
    examples: [['volume show data', 'its size, use, holder and host']],
    timeout: '30s',
    method: 'volume.show',
    kind: 'volume',
    params: ({ volume = '' }) => placeOf(volume),
  },
  {
    name: 'volume restore',
    summary: 'Create a free volume again from its backup',
    about:
      'The rule of a site backs up its free volumes. An attached volume is in the backups of its holder.',
    arguments: [{ name: 'volume', summary: 'name or site/name that the volume had' }],
    options: [
      { flags: '--from <place>', summary: WHERE, file: 'host' },
      ...CHOICE_OPTIONS,
      { flags: '--as <name>', summary: 'give it this name' },
      { flags: '--to <site>', summary: 'create it at this site instead of its own', complete: 'site' },
      ...ACCESS,
      DETACH,
    ],
    examples: [
      ['volume restore data --from /mnt/usb', 'from its newest backup'],
      ['volume restore data --from /mnt/usb --at 2d --as data-old', 'beside the volume that has its name'],
    ],
    ending: OWN,
    timeout: '24h',
    run: restore,
  },
  {
    name: 'volume delete',
    aliases: ['rm'],
    summary: 'Delete a volume that is not attached, and its data',
    about:
      'For seven days volume undelete brings it back, unless its host needs the room. Its earlier holders keep what they have of it: ' +
      'in snapshots, replicas and backups, and in their disks while they can be undeleted.',
    arguments: [VOLUME],
    options: [{ flags: '--purge', summary: 'delete its data now, so that it cannot be undeleted' }, DRY_RUN],
    destroys: {
      what: 'the data of the volume',
      question: async (session) =>
        `Delete volume ${await nameInQuestion(session, 'volume', session.word('volume'))} and its data?`,
    },
    examples: [['volume delete data --yes', 'without a question']],
    ending: OWN_ALONE,
    timeout: '30s',
    async run(session) {
      const typed = session.word('volume')
      const dryRun = session.has('dryRun')
      const purge = session.has('purge') && { purge: true }
      const answered = await session.ask('volume.delete', { ...placeOf(typed), dryRun, ...purge })
      await session.show('volume', answered)
      const undo =
        answered.value.isKept && !dryRun
          ? `. To undo that within 7 days: godwit volume undelete ${typed}`
          : ''
      session.note(`volume ${typed} ${dryRun ? 'would be' : 'was'} deleted${undo}`)
      return 0
    },
  },
]

export function placeOf(typed: string): { name: string; site?: string } {
  const slash = typed.indexOf('/')
  return { name: typed.slice(slash + 1), ...(slash >= 0 && { site: typed.slice(0, slash) }) }
}

async function create(session: Session): Promise<number> {
  const { parseSize } = await import('../../vm/spec/spec-size.ts')
  const size = session.text('size')
  const dryRun = session.has('dryRun')
  const sizeMiB =
    size === undefined
      ? size
      : (parseSize(withUnit('--size', size)) ?? usage(`--size ${size}: write a size such as 20GiB`))
  const params = { ...placeOf(session.word('volume')), sizeMiB, project: session.text('project'), dryRun }
  const start = { disks: [{ image: session.text('image') }] }
  const ask = (from: object) =>
    session.ask('volume.create', { ...params, ...(from as typeof start).disks[0] })
  // No image is downloaded for a volume of another site, because the download would bring the image only to this site.
  const answered = await (params.site === undefined ? withImages(session, start, ask) : ask(start))
  if (typeof answered === 'number') return answered
  await session.show('volume', answered)
  if (dryRun) session.note(`volume ${params.name} would be created`)
  return 0
}

async function restore(session: Session): Promise<number> {
  const path = repositoryOf(
    session,
    session.text('from') ?? usage('name the repository with --from', 'godwit backup list'),
  )
  const order = {
    path,
    name: session.word('volume'),
    ...choiceOf(session),
    as: session.text('as'),
    to: session.text('to'),
  }
  await openRepository(session, path, false)
  return runJob(session, 'backup.restore-volume', order)
}
