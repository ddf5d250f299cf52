/**
 * Tests a driver program against the contract that every driver must meet (node/drivers/contract/). Removes the
 * workloads that the tests create.
 */
import { randomBytes } from 'node:crypto'
import { mkdtemp, rm } from 'node:fs/promises'
import { tmpdir } from 'node:os'
import { join } from 'node:path'
import { firstEpoch } from '../../../protocols/epoch.ts'
import type { VmId } from '../../../protocols/ids.ts'
import { toPromise } from '../../../storage/images/answer-promise.ts'
import type { VmSpec } from '../../vm/spec/spec.ts'
import { answer, waitFor } from '../common/waits.ts'
import { type Case, CASES } from '../contract/cases.ts'
import { type Ability, Host, type Opened } from '../contract/host.ts'
import type { Program } from './calls.ts'
import { openProgram, type ProgramDriver } from './driver.ts'
import { LIMITS_MS, PROTOCOL, type Report, type Subject, subjectOf } from './protocol.ts'

export type Verdict = {
  readonly case: string
  readonly result: 'passed' | 'failed' | 'skipped'
  readonly why: string
}

type CheckOptions = {
  readonly program: Program
  readonly spec: VmSpec
  /** Asks whether the check may use an existing workload. It is called when the settings name such a workload. */
  mayUseExisting(): Promise<boolean>
  /** Ends the check of the driver program once the current call to that program has returned. */
  readonly signal: AbortSignal
  readonly lookMs?: number
}

/** The time that a workload gets to shut down, which is as long as a peer gives a guest. */
const GRACE_MS = 60_000
/**
 * The timeout for a change of state. It is long enough that a call to the program times out first, with an error that
 * names the cause.
 */
const WAIT_MS = LIMITS_MS.create + LIMITS_MS.start + 2 * LIMITS_MS.inspect

const DECLARED = ['pause', 'reset', 'load', 'crash'] as const
const WHY_SKIPPED: { readonly [A in Ability]?: string } = {
  pause: 'describe does not list pause',
  suspend: 'driver programs have no such state',
  'second guest': 'the settings name one workload',
}

const verdict = (title: string, why: string | null | undefined): Verdict => ({
  case: title,
  result: why ? 'failed' : 'passed',
  why: why ?? '',
})
const newId = (): VmId => `check-${randomBytes(8).toString('hex')}`

export async function* checkProgram(terms: CheckOptions): AsyncGenerator<Verdict> {
  const { program, signal, spec } = terms
  const { can, lacks: missing } = await program.describe()
  yield verdict(`speaks protocol ${PROTOCOL}, and lacks nothing on this host`, missing)
  if (missing) return
  const [first] = (await program.inspect([subjectOf(newId(), spec)])) as [Report]
  const unusable = await whyUnusable(first, terms)
  yield verdict('reports a workload that was never started', unusable)
  if (unusable !== undefined) return
  const lacks: Ability[] = ['counter', 'suspend', ...DECLARED.filter((each) => !can.includes(each))]
  if (first.state !== 'absent') lacks.push('second guest')
  let left: string | undefined
  for (const { needs, run, title } of CASES) {
    const skipped = signal.aborted
      ? 'interrupted'
      : left
        ? 'a workload is left'
        : needs && lacks.includes(needs) && WHY_SKIPPED[needs]
    if (skipped) {
      yield { case: title, result: 'skipped', why: skipped }
      continue
    }
    const trial = new Trial(terms, lacks, await mkdtemp(join(tmpdir(), 'godwit-check-')))
    const why = await trial.run(run).then(() => undefined, reasonOf)
    left = await trial.clear()
    yield why && signal.aborted ? { case: title, result: 'skipped', why: 'interrupted' } : verdict(title, why)
  }
  yield verdict('removes what it has made', left)
}

async function whyUnusable({ state, why }: Report, terms: CheckOptions): Promise<string | undefined> {
  if (state === 'absent') return undefined
  if (state === 'unknown') return why || 'inspect reports it as unknown'
  if (state === 'running' || state === 'paused')
    return `inspect reports it as ${state}, and the check would kill it`
  return (await terms.mayUseExisting()) ? undefined : 'it exists, and is not to be used'
}

function reasonOf(
  error: Error & { generatedMessage?: boolean; actual?: unknown; expected?: unknown },
): string {
  const short = (value: unknown): string =>
    JSON.stringify(value, (key, each: unknown) => (key === 'spec' ? undefined : each))
  return error.generatedMessage
    ? `expected ${short(error.expected)}, found ${short(error.actual)}`
    : error.message
}

/** Runs one test case of the contract, with its own folder for the driver's records (notes.ts). */
class Trial {
  readonly #terms: CheckOptions
  readonly #lacks: readonly Ability[]
  readonly #folder: string
  readonly #subjects = new Map<VmId, Subject>()
  #driver: ProgramDriver | undefined

  constructor(terms: CheckOptions, lacks: readonly Ability[], folder: string) {
    this.#terms = terms
    this.#lacks = lacks
    this.#folder = folder
  }

  async run(run: Case['run']): Promise<void> {
    await run(new Host(await this.#open()))
  }

  /**
   * Kills and removes the workloads of this test case.
   * @returns A message that names the workloads that could not be removed, with the reasons.
   */
  async clear(): Promise<string | undefined> {
    const driver = await this.#opened()
    const left: string[] = []
    await driver.look()
    for (const vm of this.#subjects.keys())
      await toPromise<void>((done) => driver.guests.kill(vm, done))
        .then(() => remove(driver, vm))
        .catch((error: Error) => left.push(`${vm} is left: ${error.message}`))
    await driver.close()
    await rm(this.#folder, { recursive: true })
    return left.join('; ') || undefined
  }

  async #opened(): Promise<ProgramDriver> {
    const { lookMs = 1_000, program, spec } = this.#terms
    return (this.#driver ??= await openProgram({
      runtime: spec.runtime ?? '',
      program,
      folder: this.#folder,
      lookMs,
    }))
  }

  async #open(): Promise<Opened> {
    const { program, signal, spec } = this.#terms
    const driver = await this.#opened()
    const { guests } = driver
    // This contract test polls the driver program before each `inspect`. A peer does not wait for that poll, and
    // reports the workloads as unknown meanwhile.
    const inspect = async () => {
      await driver.look()
      return toPromise(guests.inspect.bind(guests))
    }
    return {
      hypervisor: {
        ...guests,
        inspect: (done) => answer(inspect(), done),
        forget: (vm, done) => answer(remove(driver, vm), done),
      },
      lacks: this.#lacks,
      graceMs: GRACE_MS,
      until: (condition) =>
        waitFor('the report of a change', WAIT_MS, async () => {
          signal.throwIfAborted()
          return condition()
        }),
      machine: async () => {
        const vm = newId()
        this.#subjects.set(vm, subjectOf(vm, spec))
        // The first `inspect` starts the driver's periodic polling.
        await inspect()
        return { vm, name: spec.name, epoch: firstEpoch(0), spec, disks: [] }
      },
      serialLog: (_, done) => answer(Promise.resolve([]), done),
      crashGuest: async (vm) => {
        const subject = this.#subjects.get(vm) as Subject
        await program.order('kill', subject)
        if ((await program.inspect([subject]))[0]?.state === 'running')
          throw new Error('after kill, inspect reports it as running')
      },
      end: async () => {
        this.#driver = undefined
        await driver.close()
      },
      reopen: () => this.#open(),
    }
  }
}

/** Removes a workload with the same calls as `vm delete`. */
async function remove({ disks, guests }: ProgramDriver, vm: VmId): Promise<void> {
  await toPromise<void>((done) => disks.remove(vm, done))
  await toPromise<void>((done) => guests.forget(vm, done))
}
