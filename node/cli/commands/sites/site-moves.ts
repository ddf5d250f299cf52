/** `site evacuate` and `site return`: move all VMs of a site away, and bring them back. */
import { listed } from '../../../base/text.ts'
import { many } from '../../../base/phrases.ts'
import type { Answer } from '../../../rpc/operations.ts'
import type { SiteMove } from '../../columns/points.ts'
import { type Command, type OptionRow, OWN } from '../../command.ts'
import { INTERRUPTED, PARTIAL, usage } from '../../failures.ts'
import { bwlimitFlag, bwlimitOf } from '../../input/bwlimit.ts'
import { agreed, asksOperator, DRY_RUN, YES_AT_TERMINAL } from '../../input/confirmation.ts'
import { followMoves } from '../../move-batch.ts'
import { forecast } from '../../move-start.ts'
import { Rehearsal } from '../../rehearsal.ts'
import type { Session } from '../../session.ts'
import { Wait } from '../../waits/wait.ts'
import { DETACH, JOB_TIMEOUT, showStarted, START_MS } from '../job.ts'
import { bridgesOf, MAP_BRIDGE } from '../vms/vm-move.ts'

type SiteMoves = Answer<'site.return'>

/** The timeout for the forecast of one move, which reads the VM's disks. */
const FORECAST_MS = 60_000
/** How long this peer may take to learn of a move that has just begun or ended. */
const LAG_MS = 10_000

const OPTIONS: readonly OptionRow[] = [
  MAP_BRIDGE,
  bwlimitFlag('limit what the destination receives for each VM: 40Mbit, 5MB'),
  DRY_RUN,
  YES_AT_TERMINAL,
  DETACH,
]

export const SITE_MOVE_COMMANDS: readonly Command[] = [
  {
    name: 'site evacuate',
    guesses: ['site drain'],
    summary: 'Move all VMs of a site to another site, until `site return`',
    about:
      'The moves are one job, in the order of dependsOn. A VM whose name is taken there gets the name of its site as a suffix. Pinned VMs ' +
      'and the VMs of fleets stay. Repeating the command goes on with the VMs that are left.',
    arguments: [{ name: 'site', summary: 'name of the site to empty', complete: 'site' }],
    options: [
      { flags: '--to <site|peer>', summary: 'where its VMs are to run', complete: 'target' },
      ...OPTIONS,
    ],
    examples: [
      ['site evacuate harbour --to hill --dry-run', 'show what would move, and what would stay'],
      ['site evacuate harbour --to hill --map-bridge br1=lan', 'before a storm'],
    ],
    ending: OWN,
    timeout: JOB_TIMEOUT,
    run: evacuate,
  },
  {
    name: 'site return',
    guesses: ['failback', 'site failback'],
    summary: 'Move the VMs back that were evacuated or recovered from a site',
    about:
      'The VMs get their old names and bridges again, and their old hosts if possible. A VM that an operator has since moved to another ' +
      'site stays there. A limited site also gets replicas again, so be sure that its hosts are still yours. Repeating the command goes on ' +
      'with the VMs that are left.',
    arguments: [{ name: 'site', summary: 'name of the site that is back', complete: 'site' }],
    options: OPTIONS,
    examples: [
      ['site return harbour --dry-run', 'show what would come back'],
      ['site return harbour', 'after the storm, or when a lost site is back'],
    ],
    ending: OWN,
    timeout: JOB_TIMEOUT,
    run: bringBack,
  },
]

function evacuate(session: Session): Promise<number> {
  const site = session.word('site')
  const to =
    session.text('to') ?? usage('say where the VMs are to run', `godwit site evacuate ${site} --to SITE`)
  const order = { ...termsOf(session), to }
  return moveAll(session, {
    ask: (dryRun) => session.get('site.evacuate', { ...order, dryRun }, START_MS),
    where: `from ${site} to ${to}`,
    none: `${site} has no VMs`,
    done: `${site} is evacuated to ${to}; to bring its VMs back: godwit site return ${site}`,
  })
}

function bringBack(session: Session): Promise<number> {
  const site = session.word('site')
  const order = termsOf(session)
  return moveAll(session, {
    ask: (dryRun) => session.get('site.return', { ...order, dryRun }, START_MS),
    where: `back to ${site}`,
    none: `no VM is to be moved back to ${site}`,
    done: `all VMs that were evacuated or recovered from ${site} are back`,
  })
}

function termsOf(session: Session): object {
  const bridges = bridgesOf(session)
  const mapped = Object.keys(bridges).length > 0 && { bridges }
  return { name: session.word('site'), bwlimit: bwlimitOf(session), ...mapped }
}

/** What the two commands differ in. The texts are parts of the question and of the last line. */
type Batch = Record<'done' | 'none' | 'where', string> & {
  readonly ask: (dryRun: boolean) => Promise<SiteMoves>
}

async function moveAll(session: Session, { ask, done, none, where }: Batch): Promise<number> {
  if (session.has('dryRun')) return rehearse(session, await ask(true), where)
  if (asksOperator(session)) {
    const { clears, site, vms } = await ask(true)
    const moving = vms.length > 0 && `Move ${listed(vms.map(({ name }) => name))} ${where}?`
    const trusting = clears.length > 0 && `Are the hosts of the limited site ${site} still yours?`
    const question = [trusting, moving].filter(Boolean).join(' ')
    if (question !== '' && !(await agreed(session, question))) return 1
  }
  const { clears, job, moves, site, vms } = await ask(false)
  if (clears.length > 0) session.note(`${site} may hold replicas of ${listed(clears)} again`)
  for (const { as, name } of vms) if (as !== name) session.note(`${name} gets the name ${as}`)
  if (moves === undefined) {
    if (!session.isText) await session.showItem('site-move', [])
    session.noteLast(none)
    return 0
  }
  const isDetached = session.has('detach')
  if (job !== undefined && isDetached && !(await isRefusedWhole(session, job)))
    return showStarted(session, { job })
  const exit = await followMoves(session, job ?? { ...moves, isEager: isDetached }, session.timeoutMs)
  if (isDetached || exit === INTERRUPTED) return exit
  const isDone = exit === 0 && (await isNoneLeft(session, ask))
  session.conclude(isDone ? done : `not all VMs have moved ${where}; repeat the command for the rest`)
  return isDone ? 0 : exit || PARTIAL
}

/** Waits until the job has begun a move or has to wait for a peer. Returns true if each move was refused instead. */
async function isRefusedWhole(session: Session, job: string): Promise<boolean> {
  const wait = new Wait(session, LAG_MS)
  do {
    const shown = await session.get('job.show', { name: job }, START_MS).catch(() => undefined)
    const steps = shown?.steps ?? []
    if (shown?.waitsFor || steps.some(({ state }) => state === 'done' || state === 'running')) return false
    if (shown?.state === 'failed') return steps.every((step) => step.job === '')
  } while (await wait.again())
  return false
}

/** Checks that no VM is left to move. The moves were chosen from a list that may be stale, and a VM may be new. */
async function isNoneLeft(session: Session, ask: Batch['ask']): Promise<boolean> {
  const wait = new Wait(session, LAG_MS)
  do {
    if ((await ask(true)).vms.length === 0) return true
  } while (await wait.again())
  return false
}

/**
 * Asks about each move as `vm move --dry-run` does.
 * @returns The exit status that the moves would have.
 */
async function rehearse(
  session: Session,
  { clears, moves, site, vms }: SiteMoves,
  where: string,
): Promise<number> {
  const { isEager: _, names: along, ...terms } = moves ?? {}
  const rows: SiteMove[] = []
  const rehearsal = new Rehearsal()
  const addRow = async (vm: SiteMoves['vms'][number]): Promise<void> => {
    const made = await forecast(session, { ...terms, name: vm.id, along }, FORECAST_MS, rehearsal)
    if (made?.whyCold) session.warn([`${vm.name} would be powered off for its move: ${made.whyCold}`])
    rows.push({ ...vm, to: made?.host ?? '', wireBytes: made?.wireBytes ?? null, why: '' })
  }
  for (const vm of vms) {
    const why = await rehearsal.whyRefused(addRow(vm))
    if (why !== undefined) rows.push({ ...vm, to: '', wireBytes: null, why })
  }
  await session.showItem('site-move', rows)
  const count = rows.filter(({ why }) => why === '').length
  if (clears.length > 0) session.note(`${site} could hold replicas of ${listed(clears)} again`)
  session.note(`${many(count, 'VM')} would be moved ${where}`)
  return rehearsal.exit
}
