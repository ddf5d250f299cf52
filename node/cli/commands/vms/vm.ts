/** Commands for VMs, except `vm create` and `vm move`. */
import { RULES } from '../../../../protocols/error-rules.ts'
import { failureOf, GodwitError } from '../../../../protocols/errors.ts'
import { type Command, instead } from '../../command.ts'
import { confirmedForVms, DRY_RUN } from '../../input/confirmation.ts'
import { clean, shownWithSites } from '../../../base/text.ts'
import type { Session } from '../../session.ts'
import { lastBackupText } from '../../output/last-backup.ts'
import { VM, VMS } from '../arguments.ts'
import { vmCreate } from './vm-create.ts'
import { JOB_TIMEOUT } from '../job.ts'
import { MAP_BRIDGE, vmMove } from './vm-move.ts'
import { enqueue, QUEUE_FLAGS, queueFor, showWaiting } from '../../queue.ts'
import { afterDelete, withAdvice } from '../../right-command.ts'
import { ANSWER_MS, showOrWatch } from '../../output/watch.ts'
import { listed } from '../../../base/text.ts'
import type { Answer } from '../../../rpc/operations.ts'

export const VM_COMMANDS: readonly Command[] = [
  {
    name: 'vm list',
    aliases: ['ls', 'ps'],
    group: 'Look',
    summary: 'List the VMs of the mesh',
    about: 'VMs of other sites are shown as their site last published them, with the age of that.',
    options: [
      { flags: '--project <name>', summary: 'only those of this project', complete: 'project' },
      { flags: '--all-meshes', summary: 'those of every mesh that this machine has logged in to' },
    ],
    examples: [
      ['vm list', 'all VMs'],
      ['vm list --filter state=running --sort-by -memory', 'running VMs, the largest first'],
      ['vm list -w', 'update the list at every change'],
    ],
    lists: true,
    timeout: '10s',
    run: async (session) =>
      session.has('allMeshes')
        ? (await import('../../meshes/all-vms.ts')).listAllVms(session)
        : showOrWatch(session, 'vm', () =>
            session.has('watch') ? session.ask('vm.list', {}, ANSWER_MS) : listVms(session),
          ),
  },
  {
    name: 'vm show',
    group: 'Look',
    summary: 'Show a VM and its spec',
    about:
      'The spec does not include the user data, which may contain passwords. Read it with --user-data, at the site of the VM.',
    arguments: [VMS],
    options: [{ flags: '--user-data', summary: 'print only the cloud-init user data' }],
    examples: [
      ['vm show web', 'a VM of this site'],
      ['vm show hill/web -o yaml', 'a VM of another site, as YAML'],
      ['vm show web --user-data', 'its cloud-init user data'],
    ],
    timeout: '15s',
    run: show,
  },
  vmCreate,
  vmMove,
  {
    name: 'vm transfer',
    group: 'Move',
    summary: 'Take a stopped VM to another mesh that this machine has logged in to',
    about:
      'First the VM is barred from starting here, where it keeps its disks. Then all its data goes through this machine. ' +
      'It keeps its MAC addresses, and stays off there unless --start is given. After a failure, repeat the command.',
    arguments: [VM],
    options: [
      { flags: '--to <mesh>', summary: 'a login of mesh list, or LOGIN/PEER for the site of that peer' },
      { flags: '--start', summary: 'start it there' },
      MAP_BRIDGE,
      DRY_RUN,
    ],
    destroys: { what: "the VM's protection in this mesh, where it can no longer start" },
    examples: [['vm transfer web --to lab --start', 'to the mesh of godwit login lab']],
    ending: instead<Answer<'vm.create'>>(
      ({ name }, session) => `${name} was transferred to ${session.text('to')}`,
    ),
    timeout: JOB_TIMEOUT,
    run: async (session) => (await import('../../meshes/transfer.ts')).transfer(session),
  },
  {
    name: 'vm delete',
    aliases: ['rm'],
    group: 'Create and change',
    summary: 'Delete VMs and their disks',
    about:
      'For seven days vm undelete brings a VM back, unless its host needs the room. Its volumes, replicas and backups stay. While its host ' +
      'is unreachable, the VM keeps its name, and is deleted when the host is back: the exit status is 5 then.',
    arguments: [VMS],
    options: [
      {
        flags: '--force',
        summary:
          'delete a VM whose host is gone for good, and free its name; if the host comes back, it stops the guest and keeps the disks',
      },
      {
        flags: '--purge',
        summary:
          'delete its disks and snapshots now, also on its former hosts, so that it cannot be undeleted',
      },
      ...QUEUE_FLAGS,
      DRY_RUN,
    ],
    destroys: { what: 'the VMs and their disks' },
    examples: [
      ['vm delete web', 'after a question'],
      ['vm delete web db --yes', 'without a question, for scripts'],
      ['vm delete web --purge', 'for good, so that it cannot be undeleted and its room is free'],
      ['vm delete web --force', 'its host has burnt down'],
    ],
    ending: instead<Answer<'vm.delete'>>(({ isKept }, session) => {
      const name = session.word('vm')
      return `${name} was deleted${isKept ? `. To undo that within 7 days: godwit vm undelete ${name}` : ''}`
    }),
    timeout: '2m',
    run: remove,
  },
  {
    name: 'vm plan',
    group: 'Look',
    summary: 'Show what this peer still has to do for its VMs',
    examples: [['vm plan', 'empty when every VM is in its wanted state']],
    lists: true,
    timeout: '10s',
    method: 'vm.plan',
    kind: 'operation',
  },
]

/**
 * How long `vm show` waits for the guest's addresses. For a guest without an agent, the host needs a second to find
 * them in its own tables.
 */
const ACCESS_MS = 4_000

async function show(session: Session): Promise<number> {
  const name = session.word('vm')
  if (!session.has('userData')) {
    // Only the VM's host knows the guest's addresses. If the host does not answer, the VM is shown without them.
    const addresses = session.get('vm.addresses', { name }, ACCESS_MS).catch(() => undefined)
    const shown = await session.ask('vm.show', { name }).catch(async (error: unknown) => {
      const failure = failureOf(error)
      const isSilent = failure.code === 'PEER_UNREACHABLE' || 'silent' in failure
      if (!isSilent || !(await showWaiting(session, name))) throw error
    })
    if (shown === undefined) return 0
    // The last backup is shown only at a terminal. Scripts use `backup list`, which reads the repository itself.
    const isRead = session.io.stdoutTty && session.isText
    const jobs = isRead ? await session.get('job.list', {}, ACCESS_MS).catch(() => []) : undefined
    const lastBackup = jobs && lastBackupText(shown.value, jobs, session.io.nowMs())
    const access = await addresses
    const value = { ...shown.value, ...(access && { access }), ...(lastBackup && { lastBackup }) }
    await session.show('vm-detail', { ...shown, value })
    return 0
  }
  const answered = await session.ask('vm.user-data', { name })
  const { userData } = answered.value
  session.io.keepPrivate?.('out')
  if (!session.isText) await session.show('user-data', answered)
  // A file or pipe gets the user data unchanged. For a terminal it is sanitised, because a terminal would execute
  // control characters.
  else session.io.out(session.io.stdoutTty ? `${userData.split('\n').map(clean).join('\n')}\n` : userData)
  return 0
}

async function remove(session: Session): Promise<number> {
  try {
    return await withAdvice(session, removeOne(session), afterDelete, session.word('vm'))
  } catch (error) {
    const failure = failureOf(error)
    if (failure.code === 'PEER_UNREACHABLE' && failure.effect !== 'unknown')
      session.note(
        `no peer of its site answers. If ${failure.peer} is gone for good: godwit peer remove ${failure.peer} --force`,
      )
    throw error
  }
}

async function removeOne(session: Session): Promise<number> {
  const name = session.word('vm')
  const isDryRun = session.has('dryRun')
  const isForced = session.has('force')
  const purge = session.has('purge') ? { purge: true } : undefined
  const waiting = await queueFor(session, name)
  if (waiting !== undefined && isDryRun) return enqueue(session, waiting, 'vm.delete', { ...purge })
  const plan = isDryRun ? await session.get('vm.delete.plan', { name, force: isForced }) : undefined
  if (isDryRun || isForced) {
    const answered = await session.ask('vm.show', { name })
    if (isDryRun) await session.show('vm-detail', answered)
    const { vm } = answered.value
    const host = `${vm.site}/${vm.host}`
    const hostState = vm.hostState
    const isLost = !['alive', 'suspect', undefined].includes(hostState)
    if (isForced && isLost)
      session.note(`${host} is ${hostState}. ${afterForce(name, host, purge !== undefined)}`)
  }
  if (plan?.waitsFor) {
    const { waitsFor: host } = shownWithSites(plan)
    session.note(
      `${host} does not answer, so the deletion would only be recorded until it is back. If it is gone for good, add --force`,
    )
    return RULES.DEFERRED.exit
  }
  if (isDryRun) {
    session.note(`this VM and its disks would be deleted${purge ? ' for good' : ''}`)
    return 0
  }
  const names = session.names.join(' ')
  const question = (vms: string): string =>
    `Delete ${session.names.length === 1 ? `VM ${vms} and its` : `VMs ${vms} and their`} disks${purge ? ' for good' : ''}?`
  if (!(await confirmedForVms(session, `vm delete ${names}`, session.names, question))) return 1
  if (waiting !== undefined) return enqueue(session, waiting, 'vm.delete', { ...purge })
  const before = purge && (await session.get('vm.show', { name }, ACCESS_MS).catch(() => undefined))
  const goesOn = `godwit vm show ${name}; the deletion goes on if it says so`
  const answered = await session.ask(
    'vm.delete',
    { name, ...(isForced && { force: true }), ...purge },
    undefined,
    goesOn,
  )
  // A peer of release 0.3.0 does not send `waitsFor`.
  const { waitsFor: host } = shownWithSites(answered.value)
  if (host) throw new GodwitError({ code: 'DEFERRED', vm: name, host, wanted: 'deleted' })
  await session.show('vm-deleted', answered)
  if (purge) await (await import('./purge-notes.ts')).noteWhatStays(session, answered.value, before)
  return 0
}

const afterForce = (name: string, host: string, isPurge: boolean): string =>
  `If it still runs somewhere, ${name} runs on there until ${host} reaches the mesh again. ` +
  `Then the guest is stopped, and that host ${isPurge ? 'deletes' : 'keeps'} its disks. If a standby was in sync, its volumes go on from the standby, ` +
  'and later writes to them are lost.'

/** Lists the VMs, with a warning for the sites of which this peer knows none because it has not heard from them. */
async function listVms(session: Session) {
  const [answered, sites] = await Promise.all([
    session.ask('vm.list', {}),
    // An operator of one project may not list the sites.
    session.get('site.list').catch(() => []),
  ])
  const known = new Set(answered.value.map(({ site }) => site))
  const unheard = sites.filter(({ name, peers, reported }) => peers > 0 && !reported && !known.has(name))
  const names = listed(unheard.map(({ name }) => name))
  return {
    ...answered,
    warnings: names === '' ? [] : [`this peer has no report from ${names}, so VMs may be missing`],
  }
}
