/**
 * `vm export` and `vm import`: write and read a VM as a folder of files that other programs can read too. Imports from
 * other programs are in ../imports/.
 *
 *   vm.yaml              its spec with the user data; `image` of each disk names a file of the folder. Written last
 *   disk0.qcow2 …        by slot, or .raw; a disc is an .iso
 *   uefi-variables.fd    if the VM has UEFI variables
 *   tpm.state            if the VM has a TPM
 */
import { lstat, mkdir, readdir, readFile, rm, rmdir, stat, writeFile } from 'node:fs/promises'
import { basename, dirname, extname, join, resolve } from 'node:path'
import { GodwitError } from '../../../../protocols/errors.ts'
import { TPM_STATE_BYTES_MAX, UEFI_VARIABLES_BYTES_MAX } from '../../../../protocols/limits.ts'
import { must } from '../../../../protocols/outcome.ts'
import { fileFailure, PARTIAL, writeWhole } from '../../../../storage/files/system/durable.ts'
import { EXPORT_FORMATS } from '../../../../storage/images/image-reader.ts'
import type { NewSpec, VmSpec } from '../../../vm/spec/spec.ts'
import { below, type Command, OWN } from '../../command.ts'
import { envelopeOf, Refused, usage } from '../../failures.ts'
import { yamlText } from '../../output/formats.ts'
import { EXIT_PARTIAL, SKIP_DAMAGED, skipParams, warnOfSkipped } from '../../output/skipped-text.ts'
import { type SkippedPart, skippedIn } from '../../../rpc/skipped-parts.ts'
import { exitOf, type JobEnd } from '../../waits/job.ts'
import { readByPeer, writtenByPeer } from '../../named-files.ts'
import type { Session } from '../../session.ts'
import { untilRunning } from '../../waits/start.ts'
import { readBytes } from '../../input/text-input.ts'
import { VM } from '../arguments.ts'
import { JOB_TIMEOUT, runStep, START_MS } from '../job.ts'
import { withSlots } from './vm-disk-flags.ts'
import { MACHINE_FLAGS } from './vm-flags.ts'
import { CHOICE_OPTIONS, choiceOf } from './vm-restore.ts'
import { whyMisread } from '../../../vm/protection/protection.ts'
import { isContainer, sharesKernel } from '../../../vm/runtimes.ts'
import type { Answer } from '../../../rpc/operations.ts'
import { isWholeTpm } from '../../../vm/firmware-state.ts'
import { hostOf } from '../../columns/column.ts'

const SPEC_FILE = 'vm.yaml'
const VARIABLES_FILE = 'uefi-variables.fd'
const TPM_FILE = 'tpm.state'
/** Only the owner may read an export, because its files hold all secrets of the guest. */
const PRIVATE = { file: 0o600, folder: 0o700 }

export const VM_EXPORT_COMMANDS: readonly Command[] = [
  {
    name: 'vm export',
    group: 'Move',
    summary: 'Write the disks and the spec of a VM to a folder',
    about:
      'All disks are of one moment, and the guest runs on. The folder also gets the user data, the UEFI variables and the state of the TPM. It has to be new or empty.',
    arguments: [VM, { name: 'folder', summary: 'folder to write', file: 'written' }],
    options: [
      {
        flags: '--format <format>',
        summary: 'format of the disks',
        choices: EXPORT_FORMATS,
        otherwise: 'qcow2',
      },
      ...CHOICE_OPTIONS,
      SKIP_DAMAGED,
    ],
    examples: [
      ['vm export web ./web', 'as it is now'],
      ['vm export web ./web --at 10:42 --format raw', 'as it was then'],
      ['vm export web ./web --skip-damaged', 'from a disk with a bad sector'],
    ],
    ending: OWN,
    timeout: JOB_TIMEOUT,
    run: exportVm,
  },
  {
    name: 'vm import',
    group: 'Move',
    summary:
      'Create a VM from a Proxmox backup, a libvirt domain, an OVA, or a folder of VMware or vm export',
    about:
      'Its disks become the images NAME-disk0 and so on. A VM of another program keeps its MAC addresses and stays off, and the command lists ' +
      'what was left behind. A folder under another name is a copy, without the fixed addresses, forwarded ports and dependencies of the spec.',
    arguments: [
      {
        name: 'source',
        summary: `file, - for standard input, or a folder with a ${SPEC_FILE} or a .vmx file`,
        file: 'read',
      },
      { name: 'name', summary: 'of the new VM; that of the source by default', optional: true },
    ],
    options: [
      { flags: '--start', summary: 'start it; the default for a folder' },
      { flags: '--no-start', summary: 'leave it off' },
      { flags: '--dry-run', summary: 'print the spec, and read no disk' },
      {
        flags: '--map-bridge <old=new>',
        summary: 'join another bridge, with the same VLANs: vmbr0=br0',
        repeat: true,
      },
      {
        flags: '--map <old=new>',
        summary: 'put the NICs of a bridge, BRIDGE.VLAN or network elsewhere: as for --nic, or none',
        repeat: true,
      },
      {
        flags: '--disks <folder>',
        summary: 'where the files of a domain or a configuration are, if not beside it',
        repeat: true,
        file: 'read',
      },
      MACHINE_FLAGS.cpus,
      MACHINE_FLAGS.memory,
      { flags: '--project <name>', summary: 'the project that it belongs to' },
      {
        flags: '--work-dir <folder>',
        summary: 'where an archive is unpacked; default: TMPDIR, or /var/tmp',
        file: 'written',
      },
    ],
    examples: [
      ['vm import - --map-bridge vmbr0=br0 < vzdump-qemu-101.vma.zst', 'from Proxmox, onto another bridge'],
      ['vm import web.xml --disks /var/lib/libvirt/images', 'from libvirt'],
      ['vm import ./datastore1/web --map "VM Network=lan"', 'from ESXi, onto the LAN'],
      ['vm import router.ova --dry-run', 'what it would become'],
      ['vm import ./web', 'under its own name'],
      ['vm import ./web web-2', 'beside the original'],
    ],
    ending: below<Answer<'vm.create'>>((vm) => `${vm.name} was imported to ${hostOf(vm)}`),
    timeout: JOB_TIMEOUT,
    run: importVm,
  },
]

async function exportVm(session: Session): Promise<number> {
  const folder = resolve(session.io.cwd, session.word('folder'))
  const choice = choiceOf(session)
  const isNew = await onFile(folder, async () => {
    if ((await stat(folder).catch(() => undefined))?.isDirectory() === false)
      usage(`${session.word('folder')} is a file: name a new folder`)
    const made = await mkdir(folder, { recursive: true, mode: PRIVATE.folder })
    if ((await readdir(folder)).length > 0) usage(`${session.word('folder')} is not empty: name a new folder`)
    return made !== undefined
  })
  const files: string[] = []
  let exit = 1
  try {
    exit = await writeFiles(session, choice, (name) => {
      files.push(name)
      return join(folder, name)
    })
    return exit
  } catch (error) {
    throw inFolder(error, folder)
  } finally {
    const isWritten = exit === 0 || exit === EXIT_PARTIAL
    if (!isWritten) await removeFiles(folder, files)
    if (!isWritten && isNew) await rmdir(folder).catch(() => {})
  }
}

/**
 * Replaces the advice of a DISK_FULL error about the export folder. The usual advice frees space in the data folder,
 * which would not help.
 */
function inFolder(error: unknown, folder: string): unknown {
  const envelope = envelopeOf(error, '')
  if (envelope.code !== 'DISK_FULL' || !envelope.message.includes(`${folder}/`)) return error
  return new Refused({ ...envelope, next: 'the same command with a folder that has more room' })
}

/**
 * Deletes the files of a failed export, including partial files that a killed peer left. Otherwise the next export
 * would refuse the folder as not empty.
 */
async function removeFiles(folder: string, names: readonly string[]): Promise<void> {
  const isOwn = (file: string): boolean =>
    names.some((name) => file === name || (file.startsWith(`${name}.`) && file.endsWith(PARTIAL)))
  for (const file of (await readdir(folder).catch(() => [])).filter(isOwn))
    await rm(join(folder, file), { force: true })
}

/**
 * Writes the files of an export, and returns the exit status.
 * @param place Returns the path of a file that is about to be written.
 */
async function writeFiles(
  session: Session,
  choice: object | undefined,
  place: (name: string) => string,
): Promise<number> {
  const name = session.word('vm')
  const made = choice === undefined ? await runStep(session, 'vm.export', { name }) : undefined
  if (made && 'exit' in made) return made.exit
  const shown = await session.ask('point.show', {
    name,
    ...(choice ?? { point: made?.job.result?.['point'] }),
  })
  const of = { name: shown.value.vm, point: shown.value.id }
  const contents = await session.get('point.contents', of)
  const spec = JSON.parse(contents.spec) as VmSpec
  const disks = []
  const damaged: (SkippedPart & { disk: number })[] = []
  for (const [index, { media, slot }] of withSlots(spec).entries()) {
    const format = media === 'cdrom' ? 'raw' : (session.text('format') ?? 'qcow2')
    const image = `disk${slot}.${media === 'cdrom' ? 'iso' : format}`
    const write = async (path: string): Promise<number> => {
      const end = await runStep(session, 'point.export', {
        ...of,
        slot,
        path,
        format,
        ...skipParams(session),
      })
      if ('job' in end) damaged.push(...skippedIn(end.job).map((part) => ({ disk: slot ?? index, ...part })))
      return exitOf(end)
    }
    const exit = await writtenByPeer(session, place(image), write, PRIVATE.file)
    if (exit !== 0) return exit
    const { image: _, ...rest } = spec.disks[index] ?? {}
    disks.push({ image, ...rest })
  }
  if (contents.variables !== '') {
    const { unpackState } = await import('../../../vm/firmware-state.ts')
    const { tpm, uefi } = unpackState(Buffer.from(contents.variables, 'base64'))
    for (const [name, bytes] of Object.entries({ [VARIABLES_FILE]: uefi, [TPM_FILE]: tpm })) {
      if (bytes.length === 0) continue
      const path = place(name)
      await onFile(path, () => writeFile(path, bytes, { mode: PRIVATE.file, flush: true }))
    }
  }
  const { stringify } = await import('yaml')
  // `machine` is always written, because importing a spec without it would select the newest machine layout.
  const text = stringify({ ...spec, machine: spec.machine ?? 1, disks }, { lineWidth: 0 })
  const path = place(SPEC_FILE)
  await onFile(path, () => writeWhole(path, (file) => file.writeFile(text), PRIVATE.file))
  if (session.isText) session.io.out(`exported ${spec.name} to ${session.word('folder')}\n`)
  else
    await session.show('point', {
      ...shown,
      value: { ...shown.value, ...(damaged.length > 0 && { damaged }) },
    })
  warnOfSkipped(session, damaged)
  return damaged.length > 0 ? EXIT_PARTIAL : 0
}

async function importVm(session: Session): Promise<number> {
  const typed = resolve(session.io.cwd, session.word('source'))
  const folder = basename(typed) === SPEC_FILE ? dirname(typed) : typed
  const isFolder = session.word('source') !== '-' && (await onFile(folder, () => stat(folder))).isDirectory()
  const foreign = isFolder
    ? await (await import('../../imports/vmx-folder.ts')).vmxIn(folder)
    : session.word('source')
  if (foreign !== undefined)
    return (await import('../../imports/vm-import.ts')).importForeign(session, foreign)
  for (const flag of ['map', 'mapBridge', 'disks', 'cpus', 'memory', 'project'])
    if (session.text(flag) ?? session.list(flag)[0])
      usage(`no flag changes the VM of a folder: edit its ${SPEC_FILE}`)
  const written = await specIn(session, folder)
  const spec = sharesKernel(written) ? { ...written, isolation: 'vm' as const } : written
  if (spec !== written) session.note(`${spec.name} gets isolation vm: a host does not mount imported disks`)
  const variables = await variablesIn(folder, spec)
  const start = session.values['start'] !== false
  // An ambiguous retention rule gets only a warning, because the exported VM already had it. `vm.create` would refuse
  // it as a new rule, but `vm.import` accepts it.
  const misread = whyMisread(spec.protect)
  if (misread !== undefined) session.warn([misread])
  // All checks that can refuse the import run first, because reading the disks can take hours.
  const files = await Promise.all(spec.disks.map(({ image }) => diskFile(folder, image)))
  await checkImport(session, spec, start)
  if (session.has('dryRun')) {
    if (session.isText) session.io.out(await yamlText(spec))
    else await session.showItem('vm-import', { name: spec.name, spec, leftBehind: [] })
    return 0
  }
  const { importDisks } = await import('../../imports/own-disks.ts')
  const imported = await importDisks(spec, async (index, image) => {
    const file = files[index]
    return file === undefined ? undefined : importFile(session, file, image, spec)
  })
  if ('exit' in imported) return imported.exit
  const terms = { spec: { ...spec, ...imported }, start }
  const answered = await (variables === undefined && misread === undefined && !isContainer(spec)
    ? session.ask('vm.create', terms, START_MS)
    : session.ask('vm.import', { ...terms, variables: variables ?? '' }, START_MS))
  if (start) await untilRunning(session, answered.value.id, spec.name)
  await session.show('vm-placement', answered)
  return 0
}

async function importFile(session: Session, file: string, image: object, vm: NewSpec): Promise<JobEnd> {
  const { ofProject } = await import('../../imports/new-images.ts')
  // A guest may have written anything to the start of a raw disk, also what looks like another format.
  const format = /^\.(raw|iso)$/i.test(extname(file)) ? 'raw' : 'auto'
  let end: JobEnd = { exit: 1 }
  const exit = await readByPeer(session, file, async (path) => {
    end = await ofProject(vm, (project) =>
      runStep(session, 'image.import', { ...image, path, format, project }),
    )
    return exitOf(end)
  })
  return exit === 0 ? end : { exit }
}

/**
 * Checks that the site would accept the VM, before its images are imported.
 * @throws GodwitError with the reason why the site would refuse the VM.
 */
export async function checkImport(session: Session, spec: NewSpec, start: boolean): Promise<void> {
  // A container skips the dry run, because its spec is invalid without its image.
  if (!isContainer(spec)) await session.get('vm.create', { spec: forDryRun(spec), start, dryRun: true })
  const { site } = await session.get('status')
  if ((await session.get('vm.list')).some((vm) => vm.name === spec.name && vm.site === site))
    throw new GodwitError({ code: 'NAME_TAKEN', what: 'vm', name: spec.name })
  // Refuses volume names that are taken, because the existing volume would be attached instead of the imported file.
  for (const name of spec.disks.flatMap(({ volume }) => volume ?? []))
    if ((await session.get('volume.list', { site })).volumes.some((each) => each.name === name))
      throw new GodwitError({ code: 'NAME_TAKEN', what: 'volume', name })
}

async function specIn(session: Session, folder: string): Promise<NewSpec> {
  const file = join(folder, SPEC_FILE)
  if ((await stat(file).catch(() => undefined)) === undefined)
    usage(
      `${session.word('source')} has no ${SPEC_FILE}: it is no export of a VM, or one that was interrupted`,
    )
  const [{ parseExportedSpec }, { copiedSpec }] = await Promise.all([
    import('../../../vm/spec/spec-text.ts'),
    import('../../../vm/spec/copied-spec.ts'),
  ])
  const spec = must(parseExportedSpec(readBytes(session.io, file), file))
  const { name = spec.name } = session.words
  return name === spec.name ? spec : copiedSpec(spec as VmSpec, name, false)
}

/** Returns the spec without its images, which are not imported yet, and without its `keep` rules. */
function forDryRun(spec: NewSpec): NewSpec {
  const tried = structuredClone(spec)
  delete tried.protect?.keep
  for (const rule of tried.protect?.backups ?? []) delete rule.keep
  return { ...tried, disks: spec.disks.map(({ sizeMiB = 1 }) => ({ sizeMiB })) }
}

/**
 * Returns the path of a disk's file, or undefined for a blank disk. The spec comes from elsewhere, so it must not name
 * a file outside its folder.
 */
async function diskFile(folder: string, image: string | undefined): Promise<string | undefined> {
  if (image === undefined) return undefined
  if (basename(image) !== image)
    usage(`${SPEC_FILE}: image ${image} must be the name of a file in the same folder`)
  const file = join(folder, image)
  if (!(await onFile(file, () => lstat(file))).isFile()) usage(`${file} is not a plain file`)
  return file
}

async function variablesIn(folder: string, spec: NewSpec): Promise<string | undefined> {
  const read = async (
    name: string,
    what: string,
    bytesMax: number,
    isWhole: (bytes: Buffer) => boolean,
  ): Promise<Buffer> => {
    const file = join(folder, name)
    const found = await lstat(file).catch(() => undefined)
    if (found === undefined) return Buffer.alloc(0)
    const bytes = found.isFile() && found.size <= bytesMax && (await onFile(file, () => readFile(file)))
    return bytes && isWhole(bytes)
      ? bytes
      : usage(`${file} is not a whole file of ${what}; without it the guest gets new ones`)
  }
  const { packState } = await import('../../../vm/firmware-state.ts')
  return packState({
    uefi:
      spec.firmware === 'uefi'
        ? await read(VARIABLES_FILE, 'UEFI variables', UEFI_VARIABLES_BYTES_MAX, isWholeFlash)
        : Buffer.alloc(0),
    tpm:
      spec.tpm === true
        ? await read(TPM_FILE, "a TPM's keys", TPM_STATE_BYTES_MAX, isWholeTpm)
        : Buffer.alloc(0),
  })?.toString('base64')
}

/**
 * Checks that a file of UEFI variables is complete, by the signature and the length in the header of its firmware
 * volume. On arm64 the file is all zeros until the firmware has run.
 */
const isWholeFlash = (bytes: Buffer): boolean =>
  bytes.toString('latin1', 40, 44) === '_FVH'
    ? bytes.readBigUInt64LE(32) <= bytes.length
    : bytes.equals(Buffer.alloc(UEFI_VARIABLES_BYTES_MAX))

async function onFile<T>(path: string, run: () => Promise<T>): Promise<T> {
  try {
    return await run()
  } catch (error) {
    throw (error as NodeJS.ErrnoException).syscall === undefined
      ? error
      : new GodwitError(fileFailure(error, path))
  }
}
