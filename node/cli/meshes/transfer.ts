/**
 * `vm transfer`: moves a stopped VM to another mesh, through the machine where the command is typed. The source VM gets
 * a bar, which forbids it to start.
 *
 *   the destination's dry run ─▶ bar the source ─▶ a point on its host ─▶ each disk, as an image ─▶ the VM there
 *
 * Invariant: the VM is created there only from a point that the source's host has made under the bar
 * (node/vm/barred.ts). No failure lifts the bar, because a creation whose answer was lost may have happened. The bar's
 * text says whether a repeat may follow.
 */
import { once } from 'node:events'
import type { Socket } from 'node:net'
import { pipeline } from 'node:stream/promises'
import { GodwitError } from '../../../protocols/errors.ts'
import { networkConfig } from '../../drivers/network/network-config.ts'
import { macOf } from '../../vm/mac.ts'
import { revivedSpec } from '../../vm/spec/revived-spec.ts'
import { isOfProgram, sharesKernel } from '../../vm/runtimes.ts'
import { splitSealed } from '../../vm/user-data/sealed-user-data.ts'
import { digestOf } from '../../vm/spec/spec-digest.ts'
import type { VmSpec } from '../../vm/spec/spec.ts'
import { runStep, START_MS } from '../commands/job.ts'
import { checkImport } from '../commands/vms/vm-export.ts'
import { bridgesOf } from '../commands/vms/vm-move.ts'
import { envelopeOf, INTERRUPTED, Refused, usage } from '../failures.ts'
import { ofProject } from '../imports/new-images.ts'
import { importDisks } from '../imports/own-disks.ts'
import { confirmed } from '../input/confirmation.ts'
import type { Session } from '../session.ts'
import { withSocket } from '../standard-streams.ts'
import { exitOf, follow, type JobEnd } from '../waits/job.ts'
import { untilRunning } from '../waits/start.ts'
import { Wait } from '../waits/wait.ts'
import { checkExact } from '../exact-names.ts'

/**
 * How long to wait until the VM's host knows that the VM is barred from starting. A host follows its site's log within
 * seconds.
 */
const BAR_MS = 60_000
const UNFINISHED = 'it is being transferred to'
const CLOSED_STREAM = /it ended early|Premature close|EPIPE|ECONNRESET/

type Ends = { readonly here: Session; readonly there: Session }
type Source = { readonly id: string; readonly barred: string }
type Point = { readonly name: string; readonly point: string }

export async function transfer(here: Session): Promise<number> {
  const to = here.text('to') ?? usage('--to is missing: the login of the other mesh', 'godwit mesh list')
  const [login = '', peer] = to.split(/\/(.*)/s)
  if (login === '') usage('--to names no login', 'godwit mesh list')
  const there = await here.inMesh(login, peer)
  try {
    return await between({ here, there }, login)
  } finally {
    there.close()
  }
}

async function between(ends: Ends, login: string): Promise<number> {
  const { here, there } = ends
  const { spec: shown, vm } = await here.get('vm.show', { name: here.word('vm') }, START_MS)
  await checkExact(here, 'vm', here.word('vm'), vm)
  const from = await here.get('status', {}, START_MS)
  const to = await there.get('status', {}, START_MS)
  const name = `${vm.site}/${vm.name}`
  if (from.mesh === to.mesh) usage(`${login} is the mesh of ${name}`, `godwit vm move ${name} --to SITE`)
  if (isOfProgram(shown)) usage(`${name} is run by a driver program, which keeps its data`)
  if (vm.state !== 'stopped' || vm.wanted !== 'stopped')
    usage(`${name} is ${vm.state}, and only a stopped VM is transferred`, `godwit vm stop ${name}`)
  const target = `${login} (mesh ${to.mesh})`
  const { barred = `${UNFINISHED} ${target}` } = shown
  // Only an unfinished transfer to the same mesh may be repeated. If the VM is barred from starting for any other
  // reason, it has arrived already, or may run in a third mesh.
  if (!barred.startsWith(UNFINISHED) || !barred.includes(to.mesh))
    throw new GodwitError({ code: 'VM_BARRED', vm: name, why: barred })
  const bar = (changes: object, dryRun: boolean, ifDigest?: string) =>
    here.get('vm.set', { name: vm.id, changes, dryRun, ifDigest }, START_MS)
  await bar({ barred }, true)

  const { cloudInit: _, ...withoutUserData } = shown
  const planned = await specThere(ends, vm.id, withoutUserData)
  if (shown.barred !== undefined) await atDestination(there, checkNotArrived(there, vm.name))
  await atDestination(there, checkImport(there, planned.spec, here.has('start')))
  here.warn(planned.dropped.map((what) => `at ${login} it lacks ${what}`))
  if (here.has('dryRun')) {
    here.note(`${name} would be barred here, and created at ${to.site} of ${login}`)
    return 0
  }
  const question = `Bar ${name} from starting here, and create it at ${to.site} of ${login}?`
  if (!(await confirmed(here, `vm transfer ${name}`, question))) return 1

  // The request that bars the VM from starting carries the hash of its spec, so that one of two concurrent transfers
  // finds the spec changed and fails.
  await bar({ barred }, false, digestOf(shown))
  let exit = 1
  try {
    exit = await send(ends, { id: vm.id, barred })
    if (exit === 0)
      await bar({ barred: `it was transferred to ${target}` }, false).catch((error: unknown) =>
        here.warn([`the bar still says that ${UNFINISHED} ${login}: ${envelopeOf(error, '').message}`]),
      )
    return exit
  } finally {
    here.note(
      exit === 0
        ? `${name} stays barred here, with its disks. To free them: ${here.program} vm delete ${vm.id}`
        : `${name} did not finish its transfer. Repeat the command, or if ${login} has no such VM: ${here.program} vm set ${vm.id} --no-barred`,
    )
  }
}

/** Rewrites the advice in an error from the destination, so that the suggested command goes to the destination mesh. */
const atDestination = <T>(there: Session, step: Promise<T>): Promise<T> =>
  step.catch((error: unknown) => {
    const envelope = envelopeOf(error, '')
    throw new Refused({ ...envelope, next: envelope.next.replace(/^godwit (?!--)/, `${there.program} `) })
  })

/**
 * Throws if any site of the destination has a VM of this name. An earlier attempt may have created the VM through a
 * peer of another site.
 */
async function checkNotArrived(there: Session, name: string): Promise<void> {
  if ((await there.get('vm.list', {}, START_MS)).some((vm) => vm.name === name))
    throw new GodwitError({ code: 'NAME_TAKEN', what: 'vm', name })
}

async function send(ends: Ends, source: Source): Promise<number> {
  const { here, there } = ends
  const made = await pointUnderBar(here, source)
  if (made === undefined) return INTERRUPTED
  const { spec } = await specThere(ends, source.id, made.spec)
  const imported = await importDisks(spec, (index, image) => {
    const { media, slot = index } = made.spec.disks[index] ?? {}
    const format = media === 'cdrom' ? 'raw' : 'qcow2'
    return sendDisk(ends, { ...made.point, slot, format }, { ...image, format }, spec)
  })
  if ('exit' in imported) return imported.exit
  // Checks again that the source VM is barred from starting, because sending the disks may have taken hours.
  await checkStillBarred(here, source)
  const order = { spec: { ...spec, ...imported }, start: here.has('start'), variables: made.variables }
  const answered = await atDestination(there, there.ask('vm.import', order, START_MS))
  if (splitSealed(spec.cloudInit?.userData ?? '').envelopes.length > 0)
    here.warn([`its secrets are sealed for the old mesh: ${there.program} vm seal ${spec.name}`])
  if (order.start) await atDestination(there, untilRunning(there, answered.value.id, spec.name))
  await here.show('vm-placement', answered)
  return 0
}

/**
 * Throws unless the source VM is still stopped and barred from starting. Another operator may have started it just
 * before it was barred, or may have lifted the bar.
 */
async function checkStillBarred(here: Session, { barred, id }: Source): Promise<void> {
  const { spec, vm } = await here.get('vm.show', { name: id }, START_MS)
  if (vm.state !== 'stopped' || vm.wanted !== 'stopped')
    usage(`${vm.name} was started meanwhile`, `godwit vm stop ${vm.site}/${vm.name}`)
  if (spec.barred !== barred) usage(`the bar of ${vm.name} was changed meanwhile`)
}

/**
 * Makes recovery points until one contains the spec key `barred`, which forbids the source VM to start. A recovery
 * point records the spec that the VM's host has stored, so this proves that the key is on the host's disk. Returns
 * undefined after Ctrl-C.
 */
async function pointUnderBar(
  here: Session,
  source: Source,
): Promise<{ point: Point; spec: VmSpec; variables: string } | undefined> {
  let wait: Wait | undefined
  do {
    const made = await runStep(here, 'vm.export', { name: source.id })
    if ('exit' in made) return undefined
    const point = { name: source.id, point: made.job.result['point'] ?? '' }
    const contents = await here.get('point.contents', point, START_MS)
    const spec = JSON.parse(contents.spec) as VmSpec
    await checkStillBarred(here, source)
    if (spec.barred === source.barred) return { point, spec, variables: contents.variables }
    // The timeout starts after the first recovery point, which has to read whole disks.
    wait ??= new Wait(here, BAR_MS)
  } while (await wait.pause())
  throw wait.timeout('the bar on the host of the VM', 'godwit status')
}

/** Returns the spec for the destination: the same machine, without references to peers, sites and VMs of the old mesh. */
async function specThere({ here, there }: Ends, id: string, source: VmSpec) {
  const { barred: _, ...before } = source
  const { site } = await there.get('status', {}, START_MS)
  const vms = await there.get('vm.list', {}, START_MS)
  const bridges = bridgesOf(here)
  const { dropped, spec } = revivedSpec(id, before, {
    macOf: (index) => macOf(id, index),
    hadSeed: before.cloudInit !== undefined || networkConfig(id, before) !== undefined,
    hasVm: (name) => vms.some((vm) => vm.name === name && vm.site === site),
    // A peer or site with the same name in the destination mesh is unrelated, so none counts as present.
    hasHolder: () => false,
    hasPeer: () => false,
    hasSite: () => false,
  })
  spec.nics = spec.nics.map((nic) =>
    nic.bridge ? { ...nic, bridge: bridges[nic.bridge] ?? nic.bridge } : nic,
  )
  if (sharesKernel(spec)) {
    spec.isolation = 'vm'
    dropped.push("the host's kernel: a host does not mount imported disks, so it gets isolation vm")
  }
  return { spec: { ...spec, machine: spec.machine ?? 1 }, dropped }
}

/**
 * Pipes the export of a disk into an import at the destination. Both peers use the same framing, so a truncated export
 * makes the import fail.
 */
async function sendDisk(
  { here, there }: Ends,
  exported: object,
  imported: object,
  vm: VmSpec,
): Promise<JobEnd> {
  let end: JobEnd = { exit: 1 }
  let arrival: Promise<number> = Promise.resolve(1)
  const relay = async (source: Socket): Promise<void> => {
    await once(source, 'readable')
    arrival = withSocket(
      there,
      (destination) => pipeline(source, destination),
      async (path) => {
        const begin = (project?: string) =>
          there.get('image.import', { ...imported, path, project }, START_MS)
        end = await follow(there, (await ofProject(vm, begin)).job, { needsCommand: true, isSilent: true })
        return exitOf(end)
      },
    )
    await arrival
  }
  const [departure] = await Promise.allSettled([
    withSocket(here, relay, (path) => runStep(here, 'point.export', { ...exported, path }).then(exitOf)),
  ])
  const ends = [...(await Promise.allSettled([atDestination(there, arrival)])), departure]
  if (ends.some((each) => each.status === 'fulfilled' && each.value === INTERRUPTED))
    return { exit: INTERRUPTED }
  const failures = ends.flatMap((each) => (each.status === 'rejected' ? [each.reason as Error] : []))
  if (failures.length === 0) return end
  // The side that fails first reports the cause, and the other side reports only a closed stream. After a cut link,
  // both report a closed stream.
  const cause = failures.find(({ message }) => !CLOSED_STREAM.test(message))
  const why = `its connection to ${here.peer} or ${there.peer} broke off`
  throw cause ?? new GodwitError({ code: 'IO', path: `the transfer of ${vm.name}`, why })
}
