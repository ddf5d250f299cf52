/** `godwit wait`: polls a VM until its host reports the wanted state. */
import { failureOf, GodwitError } from '../../../../protocols/errors.ts'
import type { VmView } from '../../../rpc/views.ts'
import { type BootTrial, judgeBoot, withChecks } from '../../../vm/boot-trial.ts'
import { isInSync } from '../../../vm/protection/copy-advice.ts'
import { describeIncomplete } from '../../../vm/incomplete.ts'
import { isSynchronous } from '../../../vm/protection/protection.ts'
import type { VmSpec } from '../../../vm/spec/spec.ts'
import { isReportCurrent } from '../../../vm/vm-marks.ts'
import { type Command, instead } from '../../command.ts'
import { unless, usage } from '../../failures.ts'
import { isPeerAway } from '../../waits/job-poller.ts'
import type { Session } from '../../session.ts'
import { ANSWER_MS, Wait } from '../../waits/wait.ts'
import { VMS } from '../arguments.ts'

type Shown = { readonly vm: VmView; readonly spec: VmSpec; readonly protect?: VmSpec['protect'] }

type Goal = {
  /** @param boot The trial of a running guest's boot, if the goal has `watchesBoot`. */
  readonly isReached: (vm: VmView, boot?: BootTrial) => boolean
  readonly watchesBoot?: true
  /** Describes the VM's progress towards the goal. Without such a description, the VM's own state is shown. */
  readonly progress?: (
    vm: VmView,
    boot?: BootTrial,
  ) => { readonly state: string; readonly why: string } | undefined
  /** If the VM lacks a setting that it needs to reach the goal, returns that setting and the command that adds it. */
  readonly lacks?: (shown: Shown, name: string) => readonly [what: string, next: string] | undefined
}

const lacksCopy: Goal['lacks'] = ({ protect, spec, vm }, name) =>
  vm.copy !== undefined || isSynchronous(protect ?? spec.protect ?? {})
    ? undefined
    : ['synchronous copy', `godwit vm protect ${name} --rpo 0`]

const GOALS: Readonly<Record<string, Goal>> = {
  running: { isReached: ({ state }) => state === 'running' },
  stopped: { isReached: ({ state }) => state === 'stopped' },
  booted: {
    isReached: (_, boot) => boot?.state === 'booted',
    watchesBoot: true,
    progress: (_, boot) => boot,
  },
  healthy: {
    isReached: ({ health, state }) => state === 'running' && health?.state === 'healthy',
    progress: ({ health }) => health,
    lacks: ({ spec }, name) =>
      spec.health === undefined ? ['health check', `godwit vm set ${name} --health tcp:22`] : undefined,
  },
  complete: {
    // Before a VM has started, its host may not have begun the download, and then reports nothing missing.
    isReached: ({ incomplete, lacksDisks, state, wanted }) =>
      incomplete === undefined &&
      lacksDisks === undefined &&
      (['running', 'paused', 'asleep'].includes(state) || (state === 'stopped' && wanted === 'stopped')),
    progress: ({ incomplete, state }) => incomplete && { state, why: describeIncomplete(incomplete) },
  },
  'in-sync': {
    isReached: ({ copy }) => isInSync(copy),
    progress: ({ copy }) => copy,
    lacks: lacksCopy,
  },
  armed: {
    isReached: ({ copy, siteFailover }) => (siteFailover ?? copy)?.state === 'armed',
    progress: ({ copy, siteFailover }) => siteFailover ?? copy,
    lacks(shown, name) {
      if (shown.spec.failover === 'site') return undefined
      const isAutomatic = shown.spec.failover === 'automatic'
      return (
        lacksCopy(shown, name) ??
        (isAutomatic ? undefined : ['automatic failover', `godwit vm set ${name} --failover automatic`])
      )
    },
  },
}

export const WAIT: Command = {
  name: 'wait',
  group: 'Watch',
  summary: 'Wait until VMs are running, booted, stopped, healthy, complete, in sync or armed',
  about:
    'Only a current report of the host of a VM counts. The wait goes on while the VM moves or fails over, and while this peer restarts. ' +
    'The exit status is 5 after the timeout, and 2 at once if the VM has no check or no copy to wait for. ' +
    'A guest has booted once it has given a sign of life for 20 s. If its boot has stopped for good, the exit status is 1.',
  arguments: [{ ...VMS, summary: 'name, site/name or id, also with vm/ before it' }],
  options: [{ flags: '--for <state>', summary: 'what to wait for', choices: Object.keys(GOALS) }],
  examples: [
    ['wait vm/web --for running', 'until its guest runs'],
    ['wait vm/web --for booted', 'until its operating system keeps giving a sign of life'],
    ['wait vm/web --for healthy --timeout 10m', 'until its health checks succeed'],
    ['wait vm/web --for complete --timeout 8h', 'until its disks have arrived after an early start'],
    ['wait harbour/web harbour/db --for armed', 'until both would fail over'],
  ],
  // The command says itself that a guest has booted, with its sign.
  ending: instead<VmView>(({ name }, session) =>
    session.text('for') === 'booted' ? undefined : `${name} is ${session.text('for')}`,
  ),
  timeout: '5m',
  run: waitForVm,
}

const LOOK_MS = 500
/** A look at a guest without a sign of life takes a few seconds. */
const LIFE_MS = 15_000
/** The minimum time to wait for an answer, so that even a short --timeout gets one answer. */
const ANSWER_MS_MIN = 2_000
/**
 * How long NOT_FOUND is tolerated for a VM that was found before. While a VM moves between sites, a peer may find it in
 * neither.
 */
const MISSING_MS = 10_000

async function waitForVm(session: Session): Promise<number> {
  const { io } = session
  const name = session.word('vm').replace(/^vm\//, '')
  const wanted = session.text('for') ?? ''
  const goal =
    GOALS[wanted] ??
    usage(`--for is missing: one of ${Object.keys(GOALS).join(', ')}`, `godwit wait ${name} --for running`)
  const wait = new Wait(session)
  let found: { readonly id: string; readonly atMs: number } | undefined
  let boot: BootTrial | undefined
  do {
    let now: string
    try {
      const answerMs = Math.min(ANSWER_MS, Math.max(ANSWER_MS_MIN, wait.leftMs))
      const answered = await session.ask('vm.show', { name: found?.id ?? name }, answerMs)
      const { vm } = answered.value
      const isCurrent = isReportCurrent(vm)
      boot = isCurrent && goal.watchesBoot ? await watchBoot(session, vm, boot) : undefined
      if (isCurrent && goal.isReached(vm, boot)) {
        await session.show('vm', {
          ...answered,
          value: { ...vm, ...(boot?.sign && { sign: boot.sign.kind }) },
        })
        if (boot !== undefined) session.note(`${name} has booted: ${boot.why}`)
        return 0
      }
      const [what, next] = goal.lacks?.(answered.value, name) ?? []
      if (what !== undefined) usage(`${name} has no ${what}, so it cannot become ${wanted}`, next)
      found = { id: vm.id, atMs: io.nowMs() }
      const { state, why } = goal.progress?.(vm, boot) ?? vm
      now = isCurrent ? `${state}${why && `, ${why}`}` : `its host ${vm.host} does not report`
    } catch (error) {
      const failure = failureOf(error)
      const isMissing = failure.code === 'NOT_FOUND' && io.nowMs() - (found?.atMs ?? -Infinity) < MISSING_MS
      const isAway = found !== undefined && isPeerAway(failure)
      if (!isMissing && !isAway && !PASSING.has(failure.code)) throw error
      if (failure.code === 'STOPPING') session.close()
      if (found !== undefined && !isMissing) found = { ...found, atMs: io.nowMs() }
      now = isAway ? 'this peer does not answer' : 'its site does not answer for it'
    }
    wait.report(`${name}: ${now}`)
  } while (await wait.again(Math.min(LOOK_MS, Math.ceil(wait.leftMs))))
  throw wait.timeout(`the wait for ${name} to be ${wanted}`, `godwit vm show ${name}`)
}

/**
 * Looks at a guest once more. Returns undefined while it does not run.
 * @throws GodwitError BOOT_FAILED
 */
async function watchBoot(session: Session, vm: VmView, before?: BootTrial): Promise<BootTrial | undefined> {
  if (vm.state !== 'running') return undefined
  const life = await unless(['ILLEGAL_STATE'], session.get('vm.life', { name: vm.id }, LIFE_MS))
  if (life === undefined) return undefined
  const isHealthy = vm.health?.state === 'healthy' && life.deadEnd === undefined
  const boot = judgeBoot(before, isHealthy ? withChecks(life, true) : life, session.io.nowMs())
  if (boot.state !== 'failed') return boot
  throw new GodwitError({ code: 'BOOT_FAILED', vm: `${vm.site}/${vm.name}`, why: boot.why })
}

/** Transient failures of a request that was forwarded to the VM's site. They do not end the wait. */
const PASSING: ReadonlySet<string> = new Set(['TIMEOUT', 'PEER_UNREACHABLE', 'NO_QUORUM'])
