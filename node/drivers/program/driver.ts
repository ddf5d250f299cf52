/**
 * Adapts an operator's program to the driver interface (node/drivers/driver.ts). A program sends no events, so the
 * driver polls the state of all its workloads.
 *
 * Invariant: a call that also concerns the guests of other drivers is answered from memory. A program that hangs delays
 * only its own workloads.
 */
import { setMaxListeners } from 'node:events'
import { GodwitError } from '../../../protocols/errors.ts'
import type { VmId } from '../../../protocols/ids.ts'
import { ok } from '../../../protocols/outcome.ts'
import { writeSpec } from '../../vm/spec/stored-spec.ts'
import { withDone } from '../common/waits.ts'
import type { Disks } from '../disks.ts'
import type { Driver, Granted } from '../driver.ts'
import type { Guests, MachineConfig, MachineEvent, MachineUsage } from '../guests.ts'
import { type Program, programAt } from './calls.ts'
import { openNotes } from './notes.ts'
import type { Description, Report } from './protocol.ts'
import { Workload } from './workload.ts'
import type { VmSpec } from '../../vm/spec/spec.ts'

/**
 * The interval at which the operator's driver program is polled. It gives two polls for each sample of the load
 * history.
 */
const LOOK_MS = 5_000
/**
 * The number of polls of the driver program between two calls of its `describe` (one minute), as long as the program
 * reports no missing prerequisite.
 */
const DESCRIBE_LOOKS = 12

const PAST = { pause: 'paused', resume: 'resumed', reset: 'reset' } as const

export type ProgramDriver = Driver & {
  /** Polls the operator's driver program at once for the state of its workloads. */
  look(): Promise<void>
  /** Stops polling. The workloads keep running. */
  close(): Promise<void>
}

type Options = {
  readonly runtime: string
  /** The driver program, or the path of its executable. */
  readonly program: string | Program
  /** The folder that holds a record of each workload (notes.ts). */
  readonly folder: string
  readonly lookMs?: number
}

export async function openProgram({
  folder,
  lookMs = LOOK_MS,
  runtime,
  ...given
}: Options): Promise<ProgramDriver> {
  const closed = new AbortController()
  // Each call in progress adds an abort listener, so the number of listeners must not be limited.
  setMaxListeners(0, closed.signal)
  const program = typeof given.program === 'string' ? programAt(given.program, closed.signal) : given.program
  const notes = await openNotes(folder)
  const handlers: ((event: MachineEvent) => void)[] = []
  const ports = {
    runtime,
    program,
    notes,
    emit: (event: MachineEvent) => handlers.forEach((each) => each(event)),
  }
  const workloads = new Map([...notes.found].map(([vm, note]) => [vm, new Workload(vm, note, ports)]))
  let granted: Granted | undefined
  let description: Description | undefined
  let looks = 0

  function workloadOf(vm: VmId, { epoch, spec }: Pick<Workload['note'], 'epoch' | 'spec'>): Workload {
    const workload =
      workloads.get(vm) ?? new Workload(vm, { epoch, spec, isMade: false, isAlive: false }, ports)
    workloads.set(vm, workload)
    return workload
  }

  /**
   * Returns whether Godwit controls a workload. A workload that Godwit did not create is left alone once its VM is
   * deleted.
   */
  const isManaged = ({ note, vm }: Workload): boolean =>
    note.isMade || granted === undefined || granted.of(vm) !== undefined

  /**
   * Returns the workloads that Godwit controls. This includes workloads that this host has never started, because they
   * may run anyway.
   */
  function managed(): Workload[] {
    for (const vm of granted?.vms() ?? []) {
      const grant = granted?.of(vm)
      if (grant === undefined) continue
      const workload = workloadOf(vm, grant)
      // A stopped workload takes on the ownership epoch of its grant. Under an older epoch it would be killed if it
      // were started outside Godwit.
      if (!workload.note.isAlive) workload.note = { ...workload.note, epoch: grant.epoch }
    }
    return [...workloads.values()].filter(isManaged)
  }

  async function look(): Promise<void> {
    const asked = managed()
    const atMs = performance.now()
    if (asked.length === 0) return
    const reports = await program.inspect(asked.map(({ subject }) => subject))
    const isCurrent = (each: Workload): boolean =>
      !closed.signal.aborted && workloads.get(each.vm) === each && isManaged(each)
    await Promise.all(asked.map(async (each, at) => isCurrent(each) && each.see(reports[at] as Report, atMs)))
  }

  let round: Promise<unknown> | undefined
  function lookUnlessBusy(): void {
    if (round !== undefined) return
    const isDue = looks++ % DESCRIBE_LOOKS === 0 || Boolean(description?.lacks)
    const describe = async (): Promise<unknown> => isDue && (description = await program.describe())
    round = Promise.all([look(), describe()]).finally(() => (round = undefined))
  }
  let timer: NodeJS.Timeout | undefined

  const change = (verb: keyof typeof PAST): Guests['pause'] =>
    withDone(async (vm: VmId) => {
      const workload = workloads.get(vm)
      if (workload?.machine === undefined)
        throw new GodwitError({ code: 'ILLEGAL_STATE', vm, state: 'stopped', wanted: PAST[verb] })
      if (verb !== 'resume' && description && !description.lacks && !description.can.includes(verb))
        throw new GodwitError({ code: 'UNSUPPORTED', what: `${verb} with runtime ${runtime}` })
      await workload.change(verb)
    })

  const guests: Guests = {
    accelerator: 'none',
    // After a restart of the peer, the state of each workload is unknown. The first poll reports the states as events.
    inspect: withDone(async () => {
      if (timer === undefined) {
        for (const each of managed())
          each.report ??= { id: each.vm, state: 'unknown', why: 'it has not answered yet' }
        timer = setInterval(lookUnlessBusy, lookMs).unref()
        lookUnlessBusy()
      }
      return [...workloads.values()].flatMap(({ machine }) => machine ?? [])
    }),
    whyUnknown(vm) {
      const workload = workloads.get(vm)
      if (workload?.report?.state !== 'unknown' || !isManaged(workload)) return undefined
      return `runtime ${runtime}: ${workload.report.why || 'it does not know the state'}`
    },
    usage: withDone(async () => [...workloads.values()].flatMap(usageOf)),
    onEvent: (handler) => void handlers.push(handler),
    start: withDone((config: MachineConfig) =>
      workloadOf(config.vm, { ...config, spec: writeSpec(config.spec) }).start(config),
    ),
    powerOff: withDone(async (vm: VmId, graceMs: number) => workloads.get(vm)?.powerOff(graceMs)),
    kill: withDone(async (vm: VmId) => {
      const workload = workloads.get(vm)
      return workload && isManaged(workload) ? workload.kill() : workload?.release()
    }),
    pause: change('pause'),
    resume: change('resume'),
    reset: change('reset'),
    wake: (_vm, _epoch, done) => unsupported(done),
    forget: withDone(async (vm: VmId) => {
      workloads.get(vm)?.refuseIfAlive('deleted')
      if (workloads.delete(vm)) await notes.write(vm, undefined)
    }),
  }
  return {
    guests,
    disks: { ...NO_DISKS, remove: withDone(async (vm: VmId) => workloads.get(vm)?.remove()) },
    migrate: withDone(async (vm: VmId, spec: VmSpec, host: string) => {
      const workload = managed().find((each) => each.vm === vm)
      if (workload === undefined) throw new GodwitError({ code: 'BUSY', vm: spec.name, by: 'its next grant' })
      return workload.migrate(spec, host)
    }),
    lacks: () => description?.lacks ?? undefined,
    follow: (vms) => void (granted = vms),
    look,
    async close() {
      clearInterval(timer)
      closed.abort()
      await round
    },
  }
}

function usageOf({ machine, report, vm }: Workload): MachineUsage[] {
  if (machine === undefined || machine.state !== report?.state) return []
  return [
    {
      vm,
      cpuSeconds: report.cpuSeconds ?? 0,
      memoryBytes: report.memoryBytes ?? 0,
      diskReadBytes: report.diskReadBytes ?? 0,
      diskWrittenBytes: report.diskWrittenBytes ?? 0,
    },
  ]
}

const unsupported = withDone((..._args: unknown[]) =>
  Promise.reject(new GodwitError({ code: 'UNSUPPORTED', what: 'that with a driver program' })),
)
const nothing = withDone(async (..._args: unknown[]) => undefined)

/** The disk operations for driver programs. Their specs have no disks, so no disk is ever missing. */
const NO_DISKS: Omit<Disks, 'remove'> = {
  prepare: (_vm, _state, done) => withDone(async () => [])(done),
  madeFrom: () => [],
  has: () => false,
  neededImages: () => [],
  keptCopies: () => [],
  stateOf: () => undefined,
  originOf: () => undefined,
  renewalOf: () => undefined,
  labelsOf: () => [],
  label: (_vm, _labels, done) => done(ok(undefined)),
  variables: nothing,
  unstage: nothing,
  dropKeptCopy: nothing,
  change: (_vm, _changes, done) => unsupported(done),
  stage: (_vm, _state, done) => unsupported(done),
  archive: unsupported,
  captureKept: unsupported,
  keptCopyBytes: unsupported,
}
