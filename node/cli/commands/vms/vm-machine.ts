/** Commands that change a VM's spec. */
import { type Command, instead } from '../../command.ts'
import { FAILOVER_FLAG, untilCopied } from '../../waits/copy.ts'
import { untilSiteFailoverApplies } from '../../waits/site-failover.ts'
import { DRY_RUN, needsConsent } from '../../input/confirmation.ts'
import { shownWithSites } from '../../../base/text.ts'
import { usage } from '../../failures.ts'
import { exactName } from '../../exact-names.ts'
import type { Session } from '../../session.ts'
import { boundTo, retryOnConflict } from '../../spec-change.ts'
import { VM, VMS } from '../arguments.ts'
import {
  checkLanName,
  cpusOf,
  NONE,
  reserveOf,
  labelsOf,
  MACHINE_FLAGS,
  machineOf,
  NAME_FLAGS,
  namesOf,
  nicsOf,
  OPTION_FLAGS,
  optionsOf,
  withForwards,
} from './vm-flags.ts'
import { withImages } from '../../missing-images.ts'
import { changesDisks, DISK_FLAGS, disksOf } from './vm-disk-flags.ts'
import type { Answered } from '../../../endpoints/control/client.ts'
import type { Answer } from '../../../rpc/operations.ts'
import { HEALTH_FLAGS, healthFlagOf, healthOf } from './vm-health-flags.ts'
import type { Nic } from './nic-flag.ts'
import { placementOf, RULE_FLAGS } from './vm-rule-flags.ts'
import { enqueueChanges, lastSeen, QUEUE_FLAGS, queueFor } from '../../queue.ts'
import { CONTAINER_FLAGS, containerOf, FOLDER_FLAG, foldersIn, SIDECAR_FLAG } from './container-flags.ts'
import { failureOf, GodwitError } from '../../../../protocols/errors.ts'
import { withIsoImages } from '../../iso-files.ts'
import { mayDestroy } from '../../../rpc/exact-names.ts'
import { confirmedChanges } from '../../losses.ts'
import { changesText } from '../../output/changes-text.ts'

const { cpuModel, cpus, forward, machine, memory, nic, reserveCpus, reserveMemory } = MACHINE_FLAGS

export const VM_CHANGED = instead<Answer<'vm.set'>>((answer, { values }) => changesText(answer, values))

export const VM_MACHINE_COMMANDS: readonly Command[] = [
  {
    name: 'vm set',
    group: 'Create and change',
    guessesWith: {
      '--add-disk': ['device add', 'config device'],
      '--nic': ['network attach', 'network connect'],
      '--volume': ['volume attach'],
    },
    summary: 'Change the memory, CPUs, disks, NICs or name of VMs',
    about:
      'The guest gets its new hardware when it starts next, or with --now at once. Disks are numbered from 0, keep their numbers, and never shrink. A VM keeps the layout of its virtual ' +
      'devices until --machine latest, after which a guest may name its disks and NICs differently.',
    arguments: [VMS],
    options: [
      memory,
      cpus,
      reserveMemory,
      reserveCpus,
      cpuModel,
      machine,
      { ...nic, summary: `${nic.summary}; replaces all NICs, and \`none\` removes them` },
      { ...forward, summary: `${forward.summary}; replaces all forwards, and \`none\` removes them` },
      {
        flags: '--remove-nic <number>',
        summary: 'NIC to remove, counted from 0; the other NICs keep their MAC addresses and forwards',
      },
      ...DISK_FLAGS,
      ...CONTAINER_FLAGS,
      FOLDER_FLAG,
      {
        flags: '--ssh-key <file>',
        summary:
          "public keys that replace those in its user data; the guest removes the others at its next start, and '' removes all",
        repeat: true,
        file: 'read',
      },
      {
        flags: '--user-data <file>',
        summary:
          'new user data, with which cloud-init runs again at the next start; for a container, lines of NAME=value',
        file: 'read',
      },
      SIDECAR_FLAG,
      { flags: '--unset-env <name>', summary: 'variable that a container loses', repeat: true },
      ...OPTION_FLAGS,
      ...HEALTH_FLAGS,
      ...RULE_FLAGS,
      ...NAME_FLAGS,
      { flags: '--name <name>', summary: 'new name of the VM' },
      {
        flags: '--label <key=value>',
        summary: 'label that its host must have; `key-` removes one',
        repeat: true,
      },
      { flags: '--autostart', summary: 'start it when its host boots, if it ran before' },
      { flags: '--no-autostart', summary: 'leave it off after a reboot of its host' },
      {
        flags: '--policy <policy>',
        summary: 'pinned: every move of the VM is refused',
        choices: ['autonomous', 'pinned'],
      },
      FAILOVER_FLAG,
      { flags: '--detach', summary: 'with --failover, return without waiting until it is armed' },
      { flags: '--now', summary: 'give it to the running guest, or refuse it; alone, the changes that wait' },
      {
        flags: '--if-digest <digest>',
        summary: 'refuse if the spec has changed since `vm show --json` gave this digest',
      },
      ...QUEUE_FLAGS,
      DRY_RUN,
    ],
    destroys: {
      what: 'with --remove-disk, a disk, which stays only in a snapshot; with --failover, the failover that the VM has',
    },
    examples: [
      ['vm set web --memory 4GiB --cpus 2', 'for its next start'],
      ['vm set web --disk-size 40GiB --add-disk 100GiB', 'a larger first disk, and one more'],
      ['vm set web --add-disk 20GiB --now', 'one more disk, while it runs'],
      ['vm set shop --cdrom ./drivers.iso --now', 'another ISO, while it runs'],
      ['vm set shop --eject', 'take the ISO out, while it runs'],
      ['vm set web --machine latest', 'to have a screen, a guest agent and CD-ROM drives'],
      ['vm set web --forward 8022:22', 'with a way in: ssh -p 8022 to its host'],
    ],
    ending: VM_CHANGED,
    timeout: '30s',
    run: set,
  },
  {
    name: 'vm rename',
    group: 'Create and change',
    summary: 'Give a VM another name',
    about:
      'The name inside the guest stays. VMs of its site that depend on it get its new name in their specs, in the same step. It is refused while one of them moves.',
    arguments: [VM, { name: 'name', summary: 'new name, unique in its site' }],
    examples: [['vm rename web shop', 'at once, also while it runs']],
    ending: instead<{ name: string }>(({ name }, session) => `${session.word('vm')} is now named ${name}`),
    timeout: '30s',
    method: 'vm.set',
    kind: 'vm-changed',
    params: ({ vm, name }) => ({ name: vm, changes: { name } }),
  },
]

/** Reads the VM and the spec on which a change is based. */
type Read = () => Promise<Answer<'vm.show'>>

async function set(session: Session): Promise<number> {
  const name = session.word('vm')
  if (session.names.length > 1 && session.text('name') !== undefined) usage('--name is for one VM')
  if (session.has('eject') && session.has('queue')) usage('--eject cannot be queued')
  const waiting = await queueFor(session, name)
  // A command that is queued for a site is based on a cached copy of the spec. Reading that copy again would not
  // resolve a conflict, so there is no retry.
  return waiting === undefined ? retryOnConflict(session, () => setOnce(session)) : setOnce(session, waiting)
}

async function setOnce(session: Session, waiting?: Awaited<ReturnType<typeof queueFor>>): Promise<number> {
  const name = session.word('vm')
  let basis: Answer<'vm.show'> | undefined
  const read: Read = async () =>
    (basis ??= waiting === undefined ? await session.get('vm.show', { name }) : lastSeen(waiting))
  await checkDigest(session, read)
  const nics = await cardsOf(session, read)
  const sidecar = session.text('sidecar')
  const { container, runtime, sidecars } = session.list('folder').length > 0 ? (await read()).spec : {}
  const mounts =
    runtime === undefined ? null : (sidecar === undefined ? container : sidecars?.[sidecar])?.mounts
  const keys = containerOf(session, [], mounts)
  const isSeedChanged = session.list('sshKey').length > 0 || session.text('userData') !== undefined
  if (isSeedChanged && (waiting !== undefined || session.has('now')))
    usage('new user data takes neither --queue nor --now')
  const seed = isSeedChanged
    ? await (await import('./user-data-change.ts')).changeOfUserData(session, await read())
    : undefined
  const changes = Object.fromEntries(
    Object.entries({
      name: session.text('name'),
      machine: await machineOf(session),
      cpus: cpusOf(session),
      cpuModel: session.text('cpuModel'),
      memory: session.text('memory'),
      reserve: await reserveOf(session),
      mounts: mounts === null ? foldersIn(session) : undefined,
      cloudInit: seed?.cloudInit,
      ...optionsOf(session),
      autostart: session.values['autostart'],
      policy: session.text('policy'),
      failover: session.text('failover'),
      // The labels are a merge patch, in which null removes a label.
      labels: session.list('label').length === 0 ? undefined : labelsOf(session, true),
      nics,
      ...(sidecar === undefined ? { container: keys } : { sidecars: keys && { [sidecar]: keys } }),
      ...namesOf(session, null),
      placement: placementOf(session),
      health: await healthFor(session, read, nics),
    }).filter(([, value]) => value !== undefined),
  )
  if (changesDisks(session)) changes['disks'] = await disksOf(session, await read())
  if (Object.keys(changes).length === 0 && !session.has('now'))
    usage('nothing to change', 'godwit vm set --help')
  const complete = await withIsoImages(session, changes)
  if (typeof complete === 'number') return complete
  const params = {
    name,
    changes: { ...complete },
    ...(basis && (await boundTo(basis.spec))),
    ...(session.text('image') !== undefined && { newestImage: true, ...(sidecar && { sidecar }) }),
    ...(session.text('cdrom') !== undefined && basis?.spec.isolation === 'vm' && { newestKernel: true }),
  }
  if (
    needsConsent(session) &&
    mayDestroy(params.changes) &&
    !(await confirmedChanges(session, name, await read(), params.changes))
  )
    return 1
  return waiting === undefined
    ? sendChanges(session, params, seed?.userData)
    : enqueueChanges(session, waiting, params)
}

/** Refuses a change that was prepared from an older spec. The request is then bound to the spec that was read here. */
async function checkDigest(session: Session, read: Read): Promise<void> {
  const given = session.text('ifDigest')
  if (given === undefined) return
  const { spec } = await read()
  if ((await import('../../../vm/spec/spec-digest.ts')).shortDigestOf(spec) !== given)
    usage(
      `somebody has changed ${spec.name} since this change was prepared, so nothing was changed`,
      `godwit vm show ${session.word('vm')}, and prepare the change again`,
    )
}

/**
 * Sends changes of a spec to the peer, and prints when they take effect. Images that only other sites have are
 * downloaded first.
 * @param userData New user data. It is stored after the change of the spec, which has to know the keys that it revokes.
 */
export async function sendChanges(
  session: Session,
  params: { readonly name: string; readonly changes: object; readonly ifDigest?: string },
  userData?: string,
): Promise<number> {
  const dryRun = session.has('dryRun')
  const isAtOnce = session.has('now') || session.has('eject')
  const changed = await withImages(session, params.changes, (changes, awaited) =>
    session
      .ask('vm.set', {
        ...params,
        changes,
        dryRun,
        awaited,
        ...(isAtOnce && { ifPluggable: true }),
      })
      .catch((error: unknown) => unlessPullable(session, params.name, error)),
  )
  if (typeof changed === 'number') return changed
  if (userData !== undefined) {
    if (!dryRun) await session.get('vm.set-user-data', { name: changed.value.id, userData })
    changed.value.atNextStart = [
      ...changed.value.atNextStart.filter((key) => key !== 'cloudInit'),
      'user data',
    ]
  }
  const answered = isAtOnce && !dryRun ? await plugged(session, changed, params.changes) : changed
  const name = params.name === answered.value.id ? answered.value.name : params.name
  const { atNextStart, atOnce, state } = answered.value
  const isOn = state !== 'stopped' && state !== 'failed'
  if (atNextStart.length + atOnce.length === 0) session.note(`${name} has these values already`)
  else if (dryRun) session.note(`${name} would be changed`)
  else if (isOn && atNextStart.length > 0)
    session.note(
      `${name} gets its new ${atNextStart.join(', ').replaceAll('MiB', '')} with \`godwit vm restart ${await exactName(session, name, answered.value.site)}\`; a reboot inside the guest is not enough`,
    )
  if (
    atNextStart.includes('nics') &&
    session.list('nic').some((text, at) => at > 0 || text.includes(',address='))
  )
    session.note(
      `with machine layout 1 or 2 cloud-init sets up NICs at the first boot alone: then change them inside ${name} as well`,
    )
  if (atNextStart.includes('disks') && session.text('image') !== undefined)
    session.note(
      'what it has written outside its volumes, and outside those that the new image declares, then stays only in a snapshot',
    )
  session.warn(answered.value.warnings)
  const { waitsFor } = shownWithSites(answered.value)
  if (waitsFor !== undefined && !dryRun)
    session.note(
      `warning: its host ${waitsFor} does not answer, and goes by the old spec until it has reached its site again`,
    )
  if (!dryRun && (session.text('failover') !== undefined || atOnce.includes('failover'))) {
    await untilCopied(session, answered.value.id)
    await untilSiteFailoverApplies(session, answered.value.id)
  }
  await session.show('vm-changed', answered)
  return 0
}

/**
 * Rethrows `error`. If a VM of another site lacks an image, the error is rewritten to advise a pull at that site,
 * because a pull at this site would not help.
 */
async function unlessPullable(session: Session, name: string, error: unknown): Promise<never> {
  const failure = failureOf(error)
  if (failure.code !== 'NOT_FOUND' || failure.what !== 'image') throw error
  const { site } = (await session.get('vm.show', { name })).vm
  if (site === (await session.get('status')).site) throw error
  throw new GodwitError({
    ...failure,
    what: `image of site ${site}`,
    check: `godwit image pull ${failure.name}, on a peer of ${site}`,
  })
}

/** The timeout for hot-plugging. The host may first wait a minute for a recovery point in progress. */
const PLUG_MS = 120_000

/**
 * Applies the changes to the running guest. This includes keys whose values the spec already had, because those may
 * still be waiting for the next start.
 */
export async function plugged(
  session: Session,
  changed: Answered<Answer<'vm.set'>>,
  changes: object,
): Promise<typeof changed> {
  const { atNextStart, atOnce, id, name } = changed.value
  const asked = Object.keys(changes).map((key) => (key === 'memory' ? 'memoryMiB' : key))
  const { keys } = await session
    .get('vm.plug', { name: id, keys: asked }, session.timeoutOr(PLUG_MS))
    .catch((error: unknown) => {
      if (atNextStart.length === 0) throw error
      session.note(
        `the spec is changed, and ${name} gets it at its next start; \`godwit vm set ${name} --now\` tries again`,
      )
      const failure = failureOf(error)
      if (failure.code !== 'PEER_UNREACHABLE' || failure.effect !== 'none') throw error
      // The failure would say that nothing was changed, which is true only of this second request.
      const { effect: _, ...unreachable } = failure
      throw new GodwitError(unreachable)
    })
  const waiting = atNextStart.filter((key) => !keys.includes(key))
  return { ...changed, value: { ...changed.value, atOnce: [...atOnce, ...keys], atNextStart: waiting } }
}

/** Returns the merge patch for the health flags. `nics` are the VM's new NICs, if this command sets any. */
async function healthFor(session: Session, read: Read, nics: readonly Nic[] | undefined): Promise<unknown> {
  if (healthFlagOf(session) === undefined) return undefined
  const { spec } = await read()
  return healthOf(session, { nics: nics ?? spec.nics, hasChecks: spec.health !== undefined })
}

/**
 * Returns the NICs that --nic, --remove-nic and --forward ask for. Forwards belong to a NIC, so the VM's current NICs
 * are read if only --forward is given.
 */
async function cardsOf(session: Session, read: Read): Promise<readonly Nic[] | undefined> {
  const forwards = session.list('forward')
  const isWithout = session.list('nic').join() === NONE
  const removed = session.text('removeNic')
  if (removed !== undefined && session.list('nic').length > 0)
    usage('--nic and --remove-nic exclude each other')
  await checkLanName(session)
  const typed = isWithout ? [] : nicsOf(session)
  const listed = typed && keepingRules(typed, (await read()).spec.nics)
  const written = removed === undefined ? listed : await cardsWithout(removed, await read())
  if (forwards.length === 0) return written
  const nics = written ?? (await read()).spec.nics
  if (forwards.join() !== NONE) return withForwards(nics, forwards)
  return nics.map((card) => ({ ...card, forwards: undefined }))
}

/** `--nic` cannot name firewall rules, so a NIC on a bridge or the LAN keeps those of the NIC that it replaces. */
function keepingRules(nics: readonly Nic[], before: Answer<'vm.show'>['spec']['nics']): Nic[] {
  const isOnLink = ({ kind }: Nic): boolean => kind === 'bridge' || kind === 'lan'
  const old = before.filter(isOnLink)
  return nics.map((card) => {
    const { default: otherwise, rules } = (isOnLink(card) && old.shift()) || {}
    return { ...card, ...(rules && { rules }), ...(otherwise && { default: otherwise }) }
  })
}

async function cardsWithout(typed: string, { spec: { nics }, vm }: Answer<'vm.show'>): Promise<Nic[]> {
  if (!/^\d+$/.test(typed) || Number(typed) >= nics.length)
    usage(
      `--remove-nic ${typed}: ${vm.name} has no such NIC; NICs are counted from 0`,
      `godwit vm show ${vm.name}`,
    )
  // This is loaded on demand, because node:crypto would add 6 ms to the start of every command.
  const { withoutNic } = await import('../../../vm/mac.ts')
  return withoutNic(vm.id, nics, Number(typed))
}
