/** Commands that list deleted VMs and volumes, and undo their deletion or make it final. */
import type { Answer } from '../../rpc/operations.ts'
import type { DeletedKind, DeletedView } from '../../rpc/operations/deletions.ts'
import { listed } from '../../base/text.ts'
import { bytes, fullName, moment, project, view, type Views } from '../columns/column.ts'
import { type Command, instead } from '../command.ts'
import { PARTIAL } from '../failures.ts'
import { DRY_RUN } from '../input/confirmation.ts'
import { watch } from '../output/watch.ts'
import type { Session } from '../session.ts'
import { placeOf } from './volume.ts'

const DELETED = view<DeletedView>(fullName, [
  'name',
  'site',
  project,
  'host',
  bytes('size', (v) => v.sizeBytes),
  moment('deleted', (v) => v.deletedAt),
  moment('until', (v) => v.until),
  { key: 'id', wide: true, value: (v) => v.id },
])
const views: Views = { deleted: DELETED, 'vm-undeleted': DELETED, 'vm-purged': DELETED }

const named = (kind: DeletedKind) =>
  ({ name: kind, summary: 'its name, or its id; site/name for another site', several: 'at once' }) as const
const LIST = {
  about: 'Asks every site. If one does not answer, it is named and the exit status is 7.',
  views,
  lists: true,
  timeout: '30s',
} as const
const CHANGE = { options: [DRY_RUN], views, timeout: '1m' } as const

export const DELETED_VM_COMMANDS: readonly Command[] = [
  {
    ...LIST,
    name: 'vm deleted',
    group: 'Go back in time',
    summary: 'List the deleted VMs that can be undeleted',
    examples: [['vm deleted', 'of all sites']],
    run: (session) => list(session, 'vm'),
  },
  {
    ...CHANGE,
    name: 'vm undelete',
    group: 'Go back in time',
    summary: 'Bring a deleted VM back, with its disks and snapshots',
    about:
      'It comes back stopped, on its host and under its id. It takes back those of its volumes, addresses and devices that are still free. ' +
      'If several VMs of the name were deleted, the last one comes back.',
    arguments: [named('vm')],
    examples: [['vm undelete web', 'within seven days of its deletion']],
    ending: instead<DeletedView>(
      (vm, session) => `${vm.name} is back on ${vm.host}. To start it: godwit vm start ${session.word('vm')}`,
    ),
    async run(session) {
      const answered = await session.ask('vm.undelete', orderOf(session, 'vm'))
      session.warn(lacking(answered.value))
      await session.show('vm-undeleted', answered)
      return 0
    },
  },
  {
    ...CHANGE,
    name: 'vm purge',
    group: 'Create and change',
    summary: 'Delete the disks and snapshots of a deleted VM now',
    about: 'Its replicas and backups stay, and are named. For a VM that still exists, use vm delete --purge.',
    arguments: [named('vm')],
    destroys: {
      what: 'the disks and snapshots of the deleted VMs',
      question: ({ names }) =>
        `Delete the disks and snapshots of the deleted VM ${names.join(' ')} for good?`,
    },
    examples: [['vm purge web', 'after a question']],
    ending: instead<DeletedView>(({ name }) => `${name} was purged`),
    async run(session) {
      const answered = await session.ask('vm.purge', orderOf(session, 'vm'))
      await session.show('vm-purged', answered)
      await (await import('./vms/purge-notes.ts')).noteWhatStays(session, answered.value)
      return 0
    },
  },
]

export const DELETED_VOLUME_COMMANDS: readonly Command[] = [
  {
    ...LIST,
    name: 'volume deleted',
    summary: 'List the deleted volumes that can be undeleted',
    examples: [['volume deleted', 'of all sites']],
    run: (session) => list(session, 'volume'),
  },
  {
    ...CHANGE,
    name: 'volume undelete',
    summary: 'Bring a deleted volume back, as a free volume',
    about: 'If several volumes of the name were deleted, the last one comes back.',
    arguments: [named('volume')],
    examples: [['volume undelete data', 'within seven days of its deletion']],
    ending: instead<DeletedView>(({ name }) => `volume ${name} is back`),
    run: (session) => change(session, 'volume.undelete'),
  },
  {
    ...CHANGE,
    name: 'volume purge',
    summary: 'Delete the data of a deleted volume now',
    arguments: [named('volume')],
    destroys: {
      what: 'the data of the deleted volumes',
      question: ({ names }) => `Delete the data of the deleted volume ${names.join(' ')} for good?`,
    },
    examples: [['volume purge data', 'after a question']],
    ending: instead<DeletedView>(({ name }) => `volume ${name} was purged`),
    run: (session) => change(session, 'volume.purge'),
  },
]

const orderOf = (session: Session, kind: DeletedKind) => ({
  ...placeOf(session.word(kind)),
  dryRun: session.has('dryRun'),
})

async function change(session: Session, method: 'volume.purge' | 'volume.undelete'): Promise<number> {
  await session.print('deleted', method, orderOf(session, 'volume'))
  return 0
}

async function list(session: Session, kind: DeletedKind): Promise<number> {
  const read = async () => {
    const answered = await session.ask('deleted.list', { kind })
    const { deleted, silent } = answered.value
    const warnings = silent.length === 0 ? [] : [`these sites did not answer: ${silent.join(', ')}`]
    return { ...answered, value: deleted, warnings }
  }
  if (session.has('watch')) return watch(session, read, 'deleted')
  const answered = await read()
  await session.show('deleted', answered)
  return answered.warnings.length === 0 ? 0 : PARTIAL
}

const lacking = ({ name, without: { addresses, devices, volumes } }: Answer<'vm.undelete'>): string[] => [
  ...volumes.map(
    (volume) =>
      `volume ${volume} was used or deleted since, so ${name} has its earlier data as an ordinary disk`,
  ),
  ...(devices.length > 0 ? [`${name} lacks ${listed(devices)}, which another VM holds`] : []),
  ...addresses.map((address) => `${name} has another address, because ${address} is not free at its site`),
]
