/**
 * `diff` and `apply`: read all documents, plan each against the mesh, then print the plans or carry them out.
 *
 * Invariant: nothing changes before every document has been planned, and every loss confirmed. No plan deletes a
 * disk, and only the plan of a stack deletes a VM.
 */
import { mapAtOnce } from '../../../storage/files/system/at-once.ts'
import { digestOf } from '../../vm/spec/spec-digest.ts'
import { envelopeOf, PARTIAL, printError, Refused, usage } from '../failures.ts'
import { secretSealer } from '../credentials/secrets.ts'
import { Rehearsal } from '../rehearsal.ts'
import type { Session } from '../session.ts'
import { mistake, placeOf, readDocuments, type Source } from './documents.ts'
import type { Entry } from './entry.ts'
import { ANSWER_MS, isAway, type Plan, type Wanted, type World } from './kind.ts'
import { Wait } from '../waits/wait.ts'
import { KIND_NAMES, type KindName, kindOf, KINDS } from './kinds.ts'
import { printEntries } from './report.ts'
import { errorEnvelope } from '../../endpoints/control/envelope.ts'
import { needsConsent } from '../input/confirmation.ts'
import { confirmedLosses } from '../losses.ts'

type Described = Wanted & { readonly kind: KindName; readonly source: Source }
type Planned = { readonly entry: Entry; readonly plan: Plan }

const DIFFERS = 20

export async function diff(session: Session): Promise<number> {
  const entries = (await planAll(session, false)).map(({ entry }) => entry)
  await printEntries(session, entries, false)
  const differs = entries.some(({ action, differences }) => action === 'create' || differences.length > 0)
  if (differs && session.has('detailedExitcode')) return DIFFERS
  return entries.some(({ action }) => action === 'unreachable') ? PARTIAL : 0
}

export async function apply(session: Session): Promise<number> {
  if (!/^\d+$/.test(session.text('checkIndex') ?? '0'))
    usage('--check-index takes the number that godwit diff prints')
  if (session.has('wait') && session.has('detach')) usage('--wait and --detach exclude each other')
  const planned = await planAll(session, true)
  const entries = planned.map(({ entry }) => entry)
  if (needsConsent(session) && !(await confirmedPlans(session, planned))) return 1
  const isDry = session.has('dryRun')
  const failures: number[] = []
  const rehearsal = new Rehearsal()
  const perform = async (step: 'apply' | 'rehearse' | 'settle'): Promise<void> => {
    for (const { entry, plan } of planned.filter((each) => each.entry.error === null))
      await (step === 'rehearse' ? plan.rehearse?.(rehearsal) : plan[step]?.())?.catch((error: unknown) => {
        entry.error = envelopeOf(error, session.peer)
        failures.push(entry.error.exit)
        if (step !== 'settle') entry.action = 'failed'
        else if (session.isText) session.io.err(printError(entry.error, false))
      })
  }
  await perform(isDry ? 'rehearse' : 'apply')
  // Text output is printed before the wait, which may take hours. Structured output is printed once, after the wait,
  // with the outcome.
  if (session.isText) await printEntries(session, entries, !isDry)
  if (!isDry && !session.has('detach')) await perform('settle')
  if (!session.isText) await printEntries(session, entries, !isDry)
  if (failures.length > 0)
    return planned.some(({ entry, plan }) => plan.apply && entry.error === null)
      ? PARTIAL
      : (failures[0] ?? 1)
  if (entries.some(isLeftUndone)) return PARTIAL
  const changed = entries.filter(({ action }) => action !== 'none')
  const fleets = changed.filter(({ kind }) => kind === 'fleet')
  const command = fleets.length === 1 ? `fleet status ${fleets[0]?.name}` : 'fleet list'
  const rollsOut = fleets.length > 0 && !session.has('wait')
  const applied = `the files were applied${rollsOut ? `; to follow the rollout: ${session.program} ${command}` : ''}`
  if (!isDry) session.conclude(changed.length === 0 ? 'nothing was changed' : applied)
  return 0
}

/** Asks once for all plans that take something away. */
async function confirmedPlans(session: Session, planned: readonly Planned[]): Promise<boolean> {
  const losses = await mapAtOnce(planned, async ({ entry, plan }) =>
    ((await plan.losses?.()) ?? []).map((loss) => `${loss} (${entry.kind} ${entry.name})`),
  )
  return confirmedLosses(session, 'the mesh', losses.flat())
}

/**
 * Returns whether a part of the document was not applied. A conflict at a fleet's sites does not count, because the
 * revision is published regardless.
 */
const isLeftUndone = ({ action, differences }: Entry): boolean =>
  action === 'unreachable' ||
  differences.some(({ kind, sites }) => kind === 'skipped' || (kind === 'conflict' && sites === undefined))

async function planAll(session: Session, isApply: boolean): Promise<Planned[]> {
  const described = await readAll(session)
  const world = await worldOf(session, described, isApply)
  const planned: Planned[] = []
  for (const kind of KIND_NAMES) {
    const own = inOrder(described.filter((each) => each.kind === kind))
    // Fleets are planned one at a time, because planning a single fleet already queries many sites concurrently. So are
    // stacks, which may fetch the same image.
    for (const batch of kind === 'fleet' || kind === 'stack' ? own.map((each) => [each]) : [own])
      planned.push(...(await mapAtOnce(batch, (each) => planOne(world, each))))
  }
  const read = Object.fromEntries(
    planned.map(({ entry, plan }) => [`${entry.kind} ${entry.name}`, plan.read ?? null]),
  )
  const checkIndex = Number.parseInt(digestOf(read).slice(0, 10), 16)
  const expected = session.text('checkIndex')
  if (Number(expected ?? checkIndex) !== checkIndex) {
    const stale = errorEnvelope(
      { code: 'STALE', what: 'the check index', expected: `${expected}`, found: `${checkIndex}` },
      '',
    )
    const message = 'what these files describe has changed in the mesh since the diff, so nothing was applied'
    throw new Refused({ ...stale, message, next: `godwit diff -f ${session.list('file').join(' -f ')}` })
  }
  if (session.has('prune'))
    for (const { name } of await session.get('fleet.list'))
      if (!world.declares('fleet', name))
        session.note(
          `fleet ${name} is not in these files, and stays; to stop it, prune its document with sites: []`,
        )
  return planned.map(({ entry, plan }) => ({ plan, entry: { ...entry, checkIndex } }))
}

async function readAll(session: Session): Promise<Described[]> {
  const paths = session.list('file')
  if (paths.length === 0) usage('-f is missing: name a folder or a file')
  const all = new Map<string, Described>()
  for (const source of await readDocuments(session.io, paths)) {
    const kind = kindOf(source)
    const wanted = KINDS[kind].read(source, session.io)
    const earlier = all.get(`${kind} ${wanted.name}`)
    if (earlier !== undefined)
      mistake(source, [kind], `${wanted.name} is described at ${placeOf(earlier.source)} already`)
    all.set(`${kind} ${wanted.name}`, { ...wanted, kind, source })
  }
  return [...all.values()]
}

/** A peer that starts for the first time knows no site until it has founded or joined its mesh. */
async function sitesOf(session: Session): Promise<World['sites']> {
  const wait = new Wait(session, Math.min(session.timeoutMs, ANSWER_MS))
  do {
    const sites = await session.get('site.list', {}, ANSWER_MS)
    if (sites.length > 0) return sites
  } while (await wait.again())
  throw wait.timeout('the start of this peer', 'godwit status')
}

async function worldOf(session: Session, described: readonly Described[], isApply: boolean): Promise<World> {
  const names = new Set(described.map(({ kind, name }) => `${kind} ${name}`))
  const lists = new Map<string, Promise<unknown>>()
  const vms = new Map<string, ReturnType<World['show']>>()
  return {
    session,
    isApply,
    sites: await sitesOf(session),
    seal: isApply ? secretSealer(session) : () => Promise.resolve(undefined),
    declares: (kind, name) => names.has(`${kind} ${name}`),
    list(method) {
      if (!lists.has(method)) lists.set(method, session.get(method, {}, ANSWER_MS))
      return lists.get(method) as never
    },
    show(name) {
      const shown = vms.get(name) ?? session.get('vm.show', { name }, ANSWER_MS)
      vms.set(name, shown)
      return shown
    },
    rehearsed: new Map(),
    quotas: new Map(),
    subnets: new Map(),
  }
}

/** Sorts documents so that each comes after its dependencies. A cycle is an error. */
function inOrder(described: readonly Described[]): Described[] {
  const byName = new Map(described.map((each) => [each.name, each]))
  const ordered = new Set<Described>()
  const add = (each: Described, chain: readonly Described[]): void => {
    if (chain.includes(each))
      mistake(
        each.source,
        ['dependsOn'],
        `makes a circle: ${[...chain, each].map(({ name }) => name).join(', ')}`,
      )
    if (ordered.has(each)) return
    for (const other of each.after?.flatMap((name) => byName.get(name) ?? []) ?? [])
      add(other, [...chain, each])
    ordered.add(each)
  }
  for (const each of described) add(each, [])
  return [...ordered]
}

async function planOne(world: World, described: Described): Promise<Planned> {
  const { kind, name, source } = described
  const entry = {
    kind,
    name,
    source: placeOf(source),
    differences: [],
    notes: [],
    error: null,
    checkIndex: 0,
  }
  try {
    const plan = await described.plan(world)
    const action = plan.apply === undefined ? 'none' : plan.isNew === true ? 'create' : 'update'
    const { differences, leftOut, notes = [] } = plan
    return { plan, entry: { ...entry, action, differences, notes, ...(leftOut && { leftOut }) } }
  } catch (thrown) {
    const error = envelopeOf(thrown, '')
    if (isAway(thrown))
      return {
        plan: { read: 'unreachable', differences: [], apply: undefined },
        entry: { ...entry, action: 'unreachable', error },
      }
    if (error.code === 'INTERNAL') throw thrown
    throw new Refused(
      error.code === 'SPEC_INVALID'
        ? error
        : { ...error, message: `${entry.source}: ${kind} ${name}: ${error.message}` },
    )
  }
}
