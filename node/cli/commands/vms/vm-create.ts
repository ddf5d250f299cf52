/** `vm create`: makes a spec from a file or from flags, sends it, and waits until the VM runs. */
import { humanBytes } from '../../../../protocols/wording/amounts.ts'
import { GodwitError } from '../../../../protocols/errors.ts'
import { FRAME_SHARE, SPEC_BYTES_MAX } from '../../../../protocols/limits.ts'
import { isSynchronous } from '../../../vm/protection/protection.ts'
import type { NewSpec } from '../../../vm/spec/spec.ts'
import { type Command, instead } from '../../command.ts'
import { agreed, asksOperator, DRY_RUN, YES } from '../../input/confirmation.ts'
import { FAILOVER_FLAG, untilCopied } from '../../waits/copy.ts'
import { untilSiteFailoverApplies } from '../../waits/site-failover.ts'
import { usage } from '../../failures.ts'
import { withImages } from '../../missing-images.ts'
import { enqueueCreation, QUEUE_FLAGS } from '../../queue.ts'
import type { Session } from '../../session.ts'
import { untilRunning } from '../../waits/start.ts'
import { readBytes } from '../../input/text-input.ts'
import {
  checkLanName,
  checkSizes,
  cpusOf,
  labelsOf,
  MACHINE_FLAGS,
  machineOf,
  NAME_FLAGS,
  namesOf,
  nicsOf,
  OPTION_FLAGS,
  optionsOf,
  userDataOf,
  withForwards,
} from './vm-flags.ts'
import { must } from '../../../../protocols/outcome.ts'
import { HEALTH_FLAGS, healthFlagOf, healthOf } from './vm-health-flags.ts'
import { placementOf, RULE_FLAGS } from './vm-rule-flags.ts'
import type { Answer } from '../../../rpc/operations.ts'
import { tellChoice } from '../../output/choice-text.ts'
import { BUS_FLAG, withBuses } from './vm-disk-flags.ts'
import type { Nic } from './nic-flag.ts'
import { VOLUME_FLAG, volumeOf } from './volume-flag.ts'
import { SETTING_FLAG, settingsOf } from './setting-flag.ts'
import { isOfProgram, QEMU } from '../../../vm/runtimes.ts'
import { ANSWER_MS } from '../../waits/wait.ts'
import { typedKeys, withKeys } from './ssh-key-flag.ts'
import { EARLY, earlyOf, hintAtEarly } from './early-flag.ts'
import { withIsoImages } from '../../iso-files.ts'
import { hostOf } from '../../columns/column.ts'
import { FOLDER_FLAG, foldersIn } from './container-flags.ts'

/** How long the command waits for the host to report the addresses of forwarded ports. */
const ADDRESSES_MS = 4_000

export const VM_CREATED = instead<Answer<'vm.create'>>((vm, session) => {
  if (session.values['start'] === false) return `${vm.name} was created on ${hostOf(vm)}, and is stopped`
  if (session.has('detach')) return `${vm.name} was created, and ${hostOf(vm)} is going to start it`
  return `${vm.name} was created and started on ${hostOf(vm)}`
})

export const vmCreate: Command = {
  name: 'vm create',
  group: 'Create and change',
  summary: 'Create a VM from flags, or from a spec in a file',
  about:
    'Waits until the VM runs. It is placed on the host of this site with the least committed memory, unless it has rules. An image that only another site ' +
    'has is downloaded: at a terminal the command asks first, and scripts find the cost on standard error.',
  arguments: [
    {
      name: 'name',
      summary: 'name of the VM, unique in its site; optional with --file or --template',
      optional: true,
    },
  ],
  options: [
    { flags: '-f, --file <file>', summary: 'spec in YAML or JSON; - reads standard input', file: 'read' },
    {
      flags: '--template <file>',
      summary: "a fleet's file; the VM gets the values of its site's row, and stays outside the fleet",
      file: 'read',
    },
    {
      flags: '--param <column=value>',
      summary: 'a value for --template, instead of that in its table',
      repeat: true,
    },
    {
      flags: '--image <image>',
      summary: 'image of a disk, or one of `image catalog` such as debian:13; the guest boots from the first',
      repeat: true,
      complete: 'image',
    },
    {
      flags: '--disk-size <size>',
      summary: 'size of the disk, in the order of the images: 10GiB; without it, the size of the image',
      repeat: true,
    },
    { flags: '--disk <size>', summary: 'blank disk, after those with an image: 20GiB', repeat: true },
    {
      flags: '--cdrom <image>',
      summary: 'ISO for a CD-ROM drive, such as an installer: a file, a URL or an image',
      repeat: true,
      complete: 'image',
    },
    VOLUME_FLAG,
    FOLDER_FLAG,
    BUS_FLAG,
    ...OPTION_FLAGS,
    SETTING_FLAG,
    MACHINE_FLAGS.memory,
    MACHINE_FLAGS.cpus,
    { ...MACHINE_FLAGS.nic, summary: `${MACHINE_FLAGS.nic.summary}; \`none\` gives it no NIC` },
    MACHINE_FLAGS.forward,
    ...HEALTH_FLAGS,
    ...RULE_FLAGS,
    ...NAME_FLAGS,
    { flags: '--label <key=value>', summary: 'label that its host must have', repeat: true },
    MACHINE_FLAGS.cpuModel,
    MACHINE_FLAGS.machine,
    { flags: '--firmware <firmware>', summary: 'firmware of the guest', choices: ['bios', 'uefi'] },
    {
      flags: '--user-data <file>',
      summary: 'user data for cloud-init, Talos, Ignition or cloudbase-init, as text or gzip',
      file: 'read',
    },
    {
      flags: '--raw-user-data <file>',
      summary: 'user data for another program in the guest: its format is not checked',
      file: 'read',
    },
    {
      flags: '--ssh-key <file>',
      summary: "public keys for the image's default user, added to the user data: ~/.ssh/id_ed25519.pub",
      repeat: true,
      file: 'read',
    },
    {
      flags: '--host <peer>',
      summary: 'host that gets it, as name or site/name; refused if it does not fit there',
      complete: 'peer',
    },
    {
      flags: '--site <site>',
      summary: 'site that gets it, or auto for the best by its rules, free memory and prices',
      complete: 'site',
    },
    {
      flags: '--rpo <zero>',
      summary: '0: keep a synchronous copy on another host of the site',
      choices: ['0', '0s'],
    },
    FAILOVER_FLAG,
    { flags: '--no-autostart', summary: 'leave it off after a reboot of its host' },
    { flags: '--no-start', summary: 'create it without starting it' },
    EARLY,
    { ...YES, summary: 'download an image that only another site has without a question' },
    ...QUEUE_FLAGS,
    DRY_RUN,
    { flags: '--detach', summary: 'return without waiting until it runs' },
  ],
  examples: [
    ['vm create web --image debian:13', 'from the catalog, with a network and a login for `vm ssh web`'],
    ['vm create web --image debian:13 --nic lan', 'on the LAN of its host'],
    ['vm create web --image debian:13 --memory 2GiB --cpus 2', 'from flags'],
    ['vm create web --image debian:13 --forward 8022:22', 'with a way in: ssh -p 8022 to its host'],
    ['vm create web --image debian:13 --host crane', 'on this host'],
    ['vm create web --image debian:13 --site auto', 'at the site that suits it best, saying why'],
    [
      'vm create shop --disk 20GiB --memory 2GiB --nic user --cdrom ./debian.iso',
      'to install a system from an ISO file, on `vm console shop --vnc`',
    ],
    ['vm create -f web.yaml', 'from a file'],
    ['vm create web2 -f web.yaml', 'another one like web, from the output of vm show web -o yaml'],
    ['vm create -f web.yaml --dry-run', 'show on which host it would be placed'],
  ],
  ending: VM_CREATED,
  timeout: '10m',
  async run(session) {
    const spec = await withIsoImages(session, await specOf(session))
    if (typeof spec === 'number') return spec
    const { createFromCatalog } = await import('../../catalog/creation.ts')
    const exit = await createFromCatalog(session, spec, (whole) => create(session, whole))
    return exit ?? create(session, spec, missingAccess(session, spec))
  },
}

/** Returns the warnings for a VM that has no NIC, or that boots an image for which it gets no login. */
function missingAccess(
  session: Session,
  { cloudInit, disks = [], name, nics = [], runtime = QEMU }: Partial<NewSpec>,
): string[] {
  if (runtime !== QEMU) return []
  const warnings = []
  if (nics.length + session.list('nic').length === 0)
    warnings.push(`${name} has no NIC, and so no network; to add one: godwit vm set ${name} --nic user --now`)
  if (cloudInit === undefined && disks[0]?.image !== undefined && disks[0].media !== 'cdrom')
    warnings.push(
      `${name} gets no password or SSH key; if its image has no login of its own, create it with --ssh-key or --user-data`,
    )
  return warnings
}

/** @param cautions The warnings to print once the VM is accepted, unless --quiet is given. */
export async function create(
  session: Session,
  spec: object,
  cautions: readonly string[] = [],
): Promise<number> {
  const startIt = session.values['start'] !== false
  const dryRun = session.has('dryRun')
  let begun = 0
  const extendsRule = session.text('rpo') !== undefined || undefined
  const order = {
    start: startIt,
    dryRun,
    host: session.text('host'),
    site: session.text('site'),
    extendsRule,
    ...earlyOf(session),
  }
  const queued = await enqueueCreation(session, spec, order)
  if (queued !== undefined) return queued
  if (!(await agreesToDownloads(session, { ...order, spec }))) return 1
  const answered = await withImages(
    session,
    spec,
    (wanted, awaited) => {
      begun = session.io.nowMs()
      return session.ask('vm.create', { spec: wanted, ...order, awaited }, ANSWER_MS)
    },
    (wireBytes) => hintAtDownloads(session, spec, [{ dataBytes: wireBytes / FRAME_SHARE }]),
  )
  if (typeof answered === 'number') return answered
  const { choice, host, name, site } = answered.value
  const inSite = (text: string): string => (site === undefined ? text : `${site}/${text}`)
  const id = inSite(answered.value.id)
  tellChoice(session, choice)
  session.warn(answered.value.warnings)
  if (!session.has('quiet')) session.warn(cautions)
  for (const line of downloadsOf(answered.value)) session.note(line)
  if (dryRun || !asksOperator(session)) hintAtDownloads(session, spec, answered.value.downloads)
  if (answered.value.wakes) session.note(`${inSite(host)} would be woken`)
  if (dryRun) session.note(`${name} would be placed on ${inSite(host)}`)
  else if (startIt && !session.has('detach')) {
    await untilRunning(session, id, name, begun + session.wakingMs)
    await tellForwards(session, id, spec)
  }
  const { failover, protect } = spec as Partial<NewSpec>
  if (!dryRun && (failover === 'automatic' || isSynchronous(protect ?? {}))) await untilCopied(session, id)
  if (!dryRun && failover === 'site') await untilSiteFailoverApplies(session, id)
  await session.show('vm-placement', answered)
  return 0
}

/** Tells a person at which address each forwarded port is, because the VM may have been placed on another host. */
async function tellForwards(
  session: Session,
  id: string,
  { name, nics = [] }: Partial<NewSpec>,
): Promise<void> {
  if (!session.io.stdoutTty || !session.isText || !nics.some((nic) => nic.forwards?.length)) return
  // The VM runs, so a host that does not answer in time must not fail the command.
  const found = await session.get('vm.addresses', { name: id }, ADDRESSES_MS).catch(() => undefined)
  if (found === undefined)
    return session.note(`godwit vm show ${name} has the addresses of its forwarded ports`)
  for (const { address, guestPort, port, protocol } of found.forwards) {
    const host = address.includes(':') ? `[${address}]` : address
    session.note(`port ${guestPort}/${protocol} of ${name} is at ${host}:${port}`)
  }
}

async function specOf(session: Session): Promise<object> {
  const template = session.text('template')
  if (template === undefined) {
    if (session.list('param').length > 0) usage('--param needs --template')
    return withKeys(
      session,
      await (session.text('file') === undefined ? fromFlags : fromFile)(session),
      await typedKeys(session),
    )
  }
  if (['file', 'userData', 'rawUserData'].some((flag) => session.text(flag) !== undefined))
    usage('--template takes the whole spec: it goes with neither --file nor --user-data')
  refuseSpecFlags(session, '--template', template)
  return (await import('../../files/template-vm.ts')).fromTemplate(session, template, async (spec) =>
    withKeys(session, spec, await typedKeys(session)),
  )
}

async function mayBeAway(session: Session): Promise<boolean> {
  const name = session.text('host')
  if (session.text('site') !== undefined) return true
  return (
    name !== undefined &&
    (await session.get('peer.show', { name })).site !== (await session.get('status')).site
  )
}

const downloadsOf = ({ downloads = [], site }: Answer<'vm.create'>): string[] =>
  downloads.map(
    (image) =>
      `image ${image.name} is at site ${image.site}: ${site} downloads up to ${humanBytes(image.dataBytes)} of it`,
  )

/**
 * Asks the operator whether another site may download the images of the new VM, and returns whether to go on. The host
 * at that site fetches the images once it has the VM.
 */
async function agreesToDownloads(session: Session, order: { spec: object }): Promise<boolean> {
  if (!asksOperator(session) || session.has('dryRun')) return true
  if (!session.has('early') && !(await mayBeAway(session))) return true
  // An error of this dry run is ignored, because the real request reports the same refusal.
  const planned = await session.get('vm.create', { ...order, dryRun: true }, ANSWER_MS).catch(() => undefined)
  if (!planned?.downloads?.length) return true
  hintAtDownloads(session, order.spec, planned.downloads)
  return agreed(session, `${downloadsOf(planned).join('; ')}. Create the VM?`)
}

function hintAtDownloads(
  session: Session,
  { runtime = QEMU }: Partial<NewSpec>,
  downloads: readonly { readonly dataBytes: number }[] = [],
): void {
  if (runtime === QEMU)
    hintAtEarly(
      session,
      'data',
      downloads.map(({ dataBytes }) => dataBytes),
    )
}

/** Flags that a spec file replaces. */
const SPEC_FLAGS = [
  'image',
  'diskSize',
  'disk',
  'cdrom',
  'bus',
  'volume',
  'folder',
  'memory',
  'cpus',
  'nic',
  'forward',
  'label',
  'tag',
  'device',
  'service',
  'cpuModel',
  'machine',
  'firmware',
  'rpo',
  'failover',
  'setting',
] as const

/**
 * Reads and parses the spec given with --file. If the file is the output of `vm show` for an existing VM, `name` is the
 * name of the new VM.
 */
export async function readSpec(
  session: Session,
  name?: string,
): Promise<{ spec: NewSpec; text: string | Uint8Array }> {
  const file = session.text('file') ?? ''
  const text = file === '-' ? await session.io.readAll(SPEC_BYTES_MAX) : readBytes(session.io, file)
  if (text === undefined)
    throw new GodwitError({ code: 'FRAME_TOO_LARGE', bytes: SPEC_BYTES_MAX + 1, bytesMax: SPEC_BYTES_MAX })
  const { parseSpec } = await import('../../../vm/spec/spec-text.ts')
  const spec = must(parseSpec(text, file === '-' ? 'stdin' : file, name))
  return { spec, text }
}

function refuseSpecFlags(session: Session, option: string, file: string): void {
  const health = healthFlagOf(session)
  if (health !== undefined)
    usage(`${option} takes the whole spec: instead of ${health}, write health into ${file}`)
  const both =
    SPEC_FLAGS.find((flag) => session.values[flag] !== undefined) ?? Object.keys(optionsOf(session))[0]
  if (both !== undefined || session.values['autostart'] === false) {
    usage(`${option} takes the whole spec: write ${both ?? 'autostart'} into ${file}`)
  }
  if (placementOf(session) !== undefined)
    usage(`${option} takes the whole spec: write placement into ${file}`)
}

async function fromFile(session: Session): Promise<object> {
  const file = session.text('file') ?? ''
  refuseSpecFlags(session, '--file', file)
  const { name } = session.words
  const { spec, text } = await readSpec(session, name)
  const { shownVm } = await import('../../../vm/spec/spec-text.ts')
  if (name !== undefined && name !== spec.name) usage(`${file} is the spec of ${spec.name}, not of ${name}`)
  const userData = await userDataOf(session)
  const { isWithheld } = await import('../../../vm/user-data/withheld-user-data.ts')
  if (userData === undefined) return isWithheld(spec) ? withUserDataOf(session, spec, shownVm(text)) : spec
  if (spec.cloudInit !== undefined && !isWithheld(spec))
    usage(`--user-data: ${file} has user data of its own`)
  return { ...spec, cloudInit: { ...spec.cloudInit, userData } }
}

/**
 * Returns the spec with the user data of the VM `shown`. The output of `vm show` omits user data, so it is fetched from
 * that VM's host.
 */
async function withUserDataOf(session: Session, spec: NewSpec, shown: string | undefined): Promise<object> {
  if (shown === undefined) return spec
  try {
    const { userData } = await session.get('vm.user-data', { name: shown })
    return { ...spec, cloudInit: { ...spec.cloudInit, userData } }
  } catch (error) {
    if (!(error instanceof GodwitError)) throw error
    // The peer will refuse the incomplete spec, and its error says where to get the user data.
    session.note(`its user data cannot be read: ${error.message}`)
    return spec
  }
}

async function fromFlags(session: Session): Promise<object> {
  const name = session.words['name'] ?? usage('a VM needs a name, or --file', 'godwit vm create --help')
  const images = session.list('image')
  const blank = session.list('disk')
  const discs = session.list('cdrom')
  if (
    images.length + blank.length + session.list('volume').length === 0 &&
    !isOfProgram({ runtime: session.text('runtime') })
  )
    usage('--image is missing: a VM needs a disk, or --disk 20GiB for a blank one', 'godwit image list')
  const sizes = session.list('diskSize')
  if (sizes.length > images.length)
    usage('there are more --disk-size than --image: each size is for one image')
  const userData = await userDataOf(session)
  const written = session.list('nic').join() === 'none' ? [] : nicsOf(session)
  const nics = withForwards(written ?? [], session.list('forward'))
  return {
    ...(await commonKeys(session, nics)),
    name,
    machine: await machineOf(session),
    cpuModel: session.text('cpuModel'),
    firmware: session.text('firmware'),
    settings: settingsOf(session),
    mounts: foldersIn(session),
    cloudInit: userData === undefined ? undefined : { userData },
    disks: withBuses<object>(session, [
      ...images.map((image, at) => ({ image, size: sizes[at] })),
      ...blank.map((size) => ({ size })),
      ...session.list('volume').map(volumeOf),
      ...discs.map((image) => ({ image, media: 'cdrom' })),
    ]),
  }
}

/** Builds the spec keys for the flags that `vm create` and `run` share. */
export async function commonKeys(session: Session, nics: readonly Nic[]): Promise<object> {
  await checkSizes(session)
  await checkLanName(session)
  return {
    memory: session.text('memory'),
    cpus: cpusOf(session),
    failover: session.text('failover'),
    protect: session.text('rpo') === undefined ? undefined : { rpo: '0' },
    ...optionsOf(session),
    autostart: session.values['autostart'] === false ? false : undefined,
    nics,
    health: healthOf(session, { nics, hasChecks: false }) ?? undefined,
    ...namesOf(session, undefined),
    labels: labelsOf(session),
    placement: placementOf(session, true),
  }
}
