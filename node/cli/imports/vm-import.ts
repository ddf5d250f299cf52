/**
 * `vm import` of a VM of another program:
 *
 *   description ─▶ spec ─▶ the site's dry run ─▶ the whole source, checked ─▶ an image of each disk ─▶ the VM
 *
 * Invariant: the peer stores nothing until the source has been read to its end.
 */
import { createReadStream } from 'node:fs'
import { stat } from 'node:fs/promises'
import { resolve } from 'node:path'
import { GodwitError } from '../../../protocols/errors.ts'
import { IMAGE_BYTES_MAX } from '../../../protocols/limits.ts'
import { ByteStream } from '../../../storage/files/import/byte-stream.ts'
import { HEAD_BYTES, inspect, tooLarge } from '../../../storage/images/file-kinds.ts'
import { checksSignatures } from '../../drivers/qemu/firmware/secure-boot.ts'
import { STATE_BYTES_MAX, tpmIn, uefiIn, WITHOUT_STATE } from '../../vm/imports/foreign-state.ts'
import {
  type Choices,
  type ForeignDisk,
  type ForeignVm,
  MIB,
  mibOf,
  refuse,
  specFor,
  type Translated,
  withoutUndefined,
} from '../../vm/imports/foreign-vm.ts'
import { packState } from '../../vm/firmware-state.ts'
import { START_MS } from '../commands/job.ts'
import { nicOf } from '../commands/vms/nic-flag.ts'
import { envelopeOf, INTERRUPTED, Refused, usage } from '../failures.ts'
import { yamlText } from '../output/formats.ts'
import { amountOf } from '../output/progress.ts'
import type { Session } from '../session.ts'
import { untilRunning } from '../waits/start.ts'
import { NewImages } from './new-images.ts'
import { openSource } from './recognition.ts'
import { leftComments, whyOfNameless, withName } from './report.ts'
import { type Paths, type Source, startOf } from './source.ts'
import { WorkFiles } from './work-files.ts'
import { ISO_HEAD_BYTES, isoFault } from '../../../storage/images/iso-size.ts'

const PROGRESS_MS = 5_000

export async function importForeign(session: Session, typed: string): Promise<number> {
  const { cwd, env, stdinTty } = session.io
  if (typed === '-' && stdinTty)
    usage('standard input is a terminal: ssh HOST vzdump ID --stdout | godwit vm import -')
  const choices = { keys: keysOf(session), links: linksOf(session), takenImages: new Set<string>() }
  const path = resolve(cwd, typed)
  const found = typed === '-' ? undefined : await stat(path)
  const bytes = found ? createReadStream(path, { highWaterMark: MIB }) : process.stdin
  const input = new ByteStream(bytes)
  const places = {
    file: found?.isFile() ? path : undefined,
    folders: session.list('disks').map((each) => resolve(cwd, each)),
  }
  // The default is /var/tmp, because /tmp is often in memory.
  const work = new WorkFiles(resolve(cwd, session.text('workDir') ?? (env['TMPDIR'] || '/var/tmp')))
  const amount = (): string => amountOf({ doneBytes: input.position, totalBytes: found?.size ?? 0 })
  try {
    const source = await watched(session, openSource(input, places, work), amount)
    const { vm } = source
    for (const disk of vm.disks) if ((disk.bytes ?? 0) > IMAGE_BYTES_MAX) refuse(tooLarge(disk.bytes ?? 0))
    const planned = specFor(vm, choices)
    if (session.has('dryRun')) return await showPlan(session, source, planned)
    await rehearse(session, source, planned)
    const paths = await watched(session, source.read(), amount)
    const variables = await stateOf(vm, paths)
    for (const { name } of await session.get('image.list')) choices.takenImages.add(name)
    return await create(session, specFor(vm, choices), { paths, variables, work })
  } catch (error) {
    throw withName(error, found ? typed : 'standard input')
  } finally {
    bytes.destroy()
    await work.close()
  }
}

function keysOf(session: Session): Choices['keys'] {
  const memory = session.text('memory')
  const given = { name: session.words['name'], cpus: session.count('cpus'), project: session.text('project') }
  return { ...withoutUndefined(given), ...(memory !== undefined && { memory, memoryMiB: undefined }) }
}

function linksOf(session: Session): Choices['links'] {
  const bridges = session.list('mapBridge').map((text) => text.replace('=', '=bridge='))
  return new Map(
    [...bridges, ...session.list('map')].map((text) => {
      const [, from = '', to = ''] =
        /^([^=]+)=(.+)$/.exec(text) ??
        usage(`--map ${text}: write OLD=lan, OLD=bridge=NAME, OLD=NETWORK, OLD=user or OLD=none`)
      return [from, to === 'none' ? { kind: to } : nicOf(to)]
    }),
  )
}

/** Awaits `reading` while reporting progress. The command's timeout ends the wait for a stalled pipe. */
async function watched<T>(session: Session, reading: Promise<T>, amount: () => string): Promise<T> {
  const { promise: late, reject } = Promise.withResolvers<never>()
  const afterMs = session.timeoutMs
  const limit = setTimeout(
    () => reject(new GodwitError({ code: 'TIMEOUT', what: 'the reading of the source', afterMs })),
    afterMs,
  )
  const progress = setInterval(() => session.isJson || session.note(`reading: ${amount()}`), PROGRESS_MS)
  try {
    return await Promise.race([reading, late])
  } finally {
    clearTimeout(limit)
    clearInterval(progress)
  }
}

/** Prints the spec for --dry-run. It works without a peer, so that it can be run on the VM's old host. */
async function showPlan(session: Session, source: Source, planned: Translated): Promise<number> {
  const { left, spec, written } = planned
  if (spec.cloudInit !== undefined) session.io.keepPrivate?.('out')
  let exit = 0
  const warnings = await rehearse(session, source, planned).then(
    () => [],
    (error: unknown) => {
      // A dry run that has reached no peer exits with 0, because it can only translate the spec.
      if (session.peer !== '') exit = envelopeOf(error, '').exit
      return [`the import would fail: ${whyOfNameless(error) ?? envelopeOf(error, '').message}`]
    },
  )
  if (session.isText) {
    session.io.out((await yamlText(written)) + leftComments(left))
    session.warn(warnings)
  } else {
    const value = { name: spec.name, spec: written, leftBehind: left }
    await session.show('vm-import', { value, warnings, asOf: new Date(session.io.nowMs()).toISOString() })
  }
  return exit
}

/**
 * Does a dry run of the creation, with blank disks in place of images. A container's spec needs its image, so a VM
 * stands in for a container.
 */
async function rehearse(session: Session, { lacks }: Source, { disks, spec }: Translated): Promise<void> {
  if (lacks !== undefined) refuse(lacks)
  const { site } = await session.get('status', {}, START_MS)
  if ((await session.get('vm.list', {}, START_MS)).some((vm) => vm.name === spec.name && vm.site === site))
    throw new GodwitError({ code: 'NAME_TAKEN', what: 'vm', name: spec.name })
  if (spec.runtime) {
    const { abilities } = await session.get('host.abilities', {}, START_MS)
    const why = abilities?.runtimes?.find(({ name }) => name === spec.runtime)?.lacks
    if (why) session.warn([`${session.peer} runs no containers, so another host of its site must: ${why}`])
  }
  const blank = disks.map(({ bytes }, at) => ({ sizeMiB: mibOf(bytes) || 1, bus: spec.disks[at]?.bus }))
  const asVm = spec.runtime && { runtime: undefined, container: undefined, firmware: undefined }
  await session
    .get(
      'vm.create',
      { spec: { ...spec, ...asVm, disks: blank }, start: session.has('start'), dryRun: true },
      START_MS,
    )
    .catch((error: unknown) => {
      const envelope = envelopeOf(error, session.peer)
      throw envelope.code === 'NO_HOST'
        ? new Refused({
            ...envelope,
            next: 'the same with --map-bridge OLD=NEW, --map OLD=user, --memory or --cpus',
          })
        : error
    })
}

async function stateOf(vm: ForeignVm, paths: Paths): Promise<string | undefined> {
  const read = async (
    part: 'tpm' | 'uefi',
    find: (volume: Buffer) => Buffer | undefined,
  ): Promise<Buffer> => {
    const named = vm.state[part]
    const path = named && paths.get(named.file)
    const state = path === undefined ? undefined : find(await startOf(path, STATE_BYTES_MAX))
    if (named && !state)
      vm.leave(
        named.key,
        `${WITHOUT_STATE[part]} (${named.file} ${path ? 'has another format' : 'was not found'})`,
      )
    return state ?? Buffer.alloc(0)
  }
  const uefi = await read('uefi', (volume) => uefiIn(volume, vm.keys['arch'] as string | undefined))
  if (vm.keys['secureBoot'] === true && uefi.length > 0 && !checksSignatures(uefi))
    vm.keys['secureBoot'] = vm.leave(
      vm.state.uefi?.key ?? '',
      'Secure Boot was off in its firmware, and stays off',
    )
  return packState({ uefi, tpm: await read('tpm', tpmIn) })?.toString('base64')
}

type Read = { readonly paths: Paths; readonly variables: string | undefined; readonly work: WorkFiles }

async function create(
  session: Session,
  { disks, left, spec, written }: Translated,
  { paths, variables, work }: Read,
): Promise<number> {
  const imports = []
  for (const disk of disks) {
    const path = paths.get(disk.file ?? '') ?? ''
    if (disk.image === undefined) continue
    const terms = spec.runtime
      ? { container: { arch: spec.arch ?? 'x86-64' } }
      : { format: await formatOf(disk, path) }
    imports.push({ image: disk.image, key: disk.key, path, terms })
  }
  const order = { spec, start: session.has('start') }
  const images = new NewImages(session)
  let isInterrupted = false
  let answered
  // Ctrl-C is recorded here too, because a job may finish before its cancellation arrives.
  const ignore = session.io.onInterrupt(() => (isInterrupted = true))
  try {
    for (const [at, { image, key, path, terms }] of imports.entries()) {
      const exit = await images
        .add(image, path, terms, spec)
        .catch((error: unknown) => Promise.reject(withName(error, key)))
      if (exit !== 0 || isInterrupted) return INTERRUPTED
      if (imports.findLastIndex((each) => each.path === path) === at) await work.release(path)
    }
    answered = await session.ask(
      variables === undefined ? 'vm.create' : 'vm.import',
      { ...order, variables },
      START_MS,
    )
  } finally {
    ignore()
    await images.end(answered !== undefined)
  }
  if (order.start) await untilRunning(session, answered.value.id, spec.name)
  await session.show('vm-import', {
    ...answered,
    value: { ...answered.value, spec: written, leftBehind: left },
  })
  if (session.isText && !spec.runtime && spec.nics.length > 0)
    session.note('Its NICs are at other PCI addresses, so the guest may give them other names.')
  if (session.isText && !order.start)
    session.note(`It is off. Once the original is off too: godwit vm start ${spec.name}`)
  return 0
}

/** Returns the format for `image.import`. It refuses a disk that refers to other files, before any disk is stored. */
async function formatOf({ format, isDisc, key }: ForeignDisk, path: string): Promise<string> {
  const kind = inspect(format ?? 'auto', await startOf(path, HEAD_BYTES))
  if (kind.kind !== 'disk')
    refuse(`${key}: ${kind.kind === 'refused' ? kind.why : 'it is an archive, and no disk'}`)
  const cut =
    isDisc && kind.format === 'raw' && isoFault(await startOf(path, ISO_HEAD_BYTES), (await stat(path)).size)
  if (cut) refuse(`${key}: ${cut}`)
  return format ?? 'auto'
}
