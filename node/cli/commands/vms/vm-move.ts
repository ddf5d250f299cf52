/** `vm move`: starts the job and follows it, or shows the plan with --dry-run. */
import type { MoveForecast, VmView } from '../../../rpc/views.ts'
import { isOfProgram } from '../../../vm/runtimes.ts'
import { GodwitError } from '../../../../protocols/errors.ts'
import { HOW_TO_CHECK, isCheck } from '../../../vm/check-text.ts'
import { bwlimitFlag, bwlimitOf } from '../../input/bwlimit.ts'
import { camel, type Command, OWN } from '../../command.ts'
import { DRY_RUN, YES } from '../../input/confirmation.ts'
import { usage } from '../../failures.ts'
import type { Moves } from '../../../features/moves/plans/move-steps.ts'
import { moveSeveral } from '../../move-batch.ts'
import { Rehearsal } from '../../rehearsal.ts'
import { runEach } from '../../several.ts'
import { forecast, startMove, WHOLE_FORECAST_MS } from '../../move-start.ts'
import { parseHours } from '../../../../protocols/rate/schedule.ts'
import { durationOf, type Session } from '../../session.ts'
import { unlessAsleep } from '../../sleeping-hosts.ts'
import { DETACH, JOB_TIMEOUT } from '../job.ts'
import { VM } from '../arguments.ts'
import { tellChoice } from '../../output/choice-text.ts'

export const MAP_BRIDGE = {
  flags: '--map-bridge <here=there>',
  summary: 'join another bridge at the destination: br1=lan',
  repeat: true,
}

export const vmMove: Command = {
  name: 'vm move',
  aliases: ['mv', 'migrate'],
  group: 'Move',
  guesses: ['vm set --host', 'vm set --site'],
  summary: 'Move a VM to another peer or site',
  about:
    'The guest runs meanwhile where both hosts can do that; else it is powered off, and starts at the destination. It arrives as it is: ' +
    'paused, asleep or off, and with a change of `vm set` still waiting. A mode that is named is kept or refused. Only data that ' +
    'the destination site lacks is sent. If the move fails, the VM stays where it was. Several VMs are one job, which goes on ' +
    'without this command.',
  arguments: [{ ...VM, several: 'at once' }],
  runSeveral: several,
  options: [
    {
      flags: '--to <target>',
      summary:
        'a peer, a site, or auto: another peer of its site, or of any site if its spec has placement.otherSites',
      complete: 'target',
    },
    {
      flags: '--mode <mode>',
      summary:
        'live keeps the guest running, warm pauses it after one pass over its memory, cold powers it off; auto is live where both hosts can do that',
      choices: ['auto', 'live', 'warm', 'cold'],
      otherwise: 'auto',
    },
    MAP_BRIDGE,
    {
      flags: '--cutover-window <from-until>',
      summary:
        "send the data now, and change hosts in these hours, by the time zone of the VM's host: 02:00-04:00; or by its site's prices: cheapest, cheapest:4h",
    },
    {
      flags: '--max-downtime <duration>',
      summary:
        'give up an attempt that pauses the guest for longer: 2s. A link that is cut during the hand-over can exceed it',
    },
    {
      flags: '--on-nonconverge <what>',
      summary:
        'if the guest writes faster than the link carries: wait, throttle or pause (warm) it, or abort',
      choices: ['wait', 'throttle', 'warm', 'abort'],
      otherwise: 'throttle',
    },
    {
      flags: '--check <what>',
      summary:
        'move the VM back unless this works there for a minute: tcp:5432, http:80/healthz, or a command for the shell of the guest',
      repeat: true,
    },
    {
      flags: '--on-failed-check <what>',
      summary: 'move the VM back (return), or only report the failure (stay)',
      choices: ['return', 'stay'],
      otherwise: 'return',
    },
    bwlimitFlag('limit what the destination receives: 40Mbit, 5MB'),
    { ...YES, summary: 'do not ask at a terminal before a move that has a warning' },
    DRY_RUN,
    DETACH,
  ],
  examples: [
    ['vm move web --to hill', 'to another site, showing progress'],
    ['vm move web db --to hill', 'each after those that it depends on, side by side where the link has room'],
    ['vm move web --to heron --mode cold --detach', 'to a peer, returning the id of the job at once'],
    ['vm move web --to hill --bwlimit 40Mbit', 'leaving the rest of the link to others'],
    ['vm move db --to hill --check tcp:5432', 'and back again if PostgreSQL cannot be reached there'],
    ['vm move web --to hill --cutover-window 02:00-04:00', 'data now, the change of hosts at night'],
    ['vm move web --to hill --dry-run', 'show what would be sent, and how long that would take'],
  ],
  ending: OWN,
  timeout: JOB_TIMEOUT,
  run: (session) => move(session),
}

function termsOf(session: Session): Omit<Moves, 'names' | 'isEager'> {
  const to = session.text('to') ?? usage('--to is missing: a peer, a site, or auto', 'godwit peer list')
  const bwlimit = bwlimitOf(session)
  const bridges = bridgesOf(session)
  const mapped = Object.keys(bridges).length > 0 && { bridges }
  const mode = (session.text('mode') ?? 'auto') as Moves['mode']
  if (mode === 'cold' && session.text('maxDowntime') !== undefined)
    usage('--max-downtime limits the pause of a guest that runs on: it does not go with --mode cold')
  return { to, mode, bwlimit, ...mapped, ...typedOptionsOf(session) }
}

async function several(session: Session): Promise<number> {
  const moves = { ...termsOf(session), names: [...session.names], isEager: session.has('detach') }
  if (!session.has('dryRun')) return moveSeveral(session, moves, session.timeoutMs)
  const { steps } = await (await import('../../own-plan.ts')).draft(session, moves)
  const rehearsal = new Rehearsal()
  return runEach(
    session,
    { ...VM, several: 'in turn' },
    (each) => move(each, rehearsal).catch((error: unknown) => unlessAsleep(each, error)),
    steps.map(({ typed }) => typed),
  )
}

function move(session: Session, rehearsal?: Rehearsal): Promise<number> {
  const params = { name: session.word('vm'), ...termsOf(session) }
  return session.has('dryRun') ? plan(session, params, rehearsal) : startMove(session, params)
}

/** Returns the move options that the operator typed. */
function typedOptionsOf(session: Session): object {
  const [hours, pause, ifBusy] = ['cutoverWindow', 'maxDowntime', 'onNonconverge'].map((flag) =>
    session.text(flag),
  )
  return {
    ...(hours !== undefined && (cheapestOf(hours) ?? { window: windowOf(hours) })),
    ...(pause !== undefined && { pauseMsMax: durationOf('--max-downtime', pause) }),
    ...(ifBusy !== undefined && { ifBusy }),
    ...checksOf(session),
  }
}

function checksOf(session: Session): object {
  const checks = session.list('check')
  const ifCheckFails = session.text('onFailedCheck')
  const wrong = checks.find((text) => !isCheck(text))
  if (wrong !== undefined) return usage(`--check '${wrong}': ${HOW_TO_CHECK}`)
  if (checks.length === 0) return {}
  return { checks, ...(ifCheckFails === 'stay' && { ifCheckFails }) }
}

/** The default length of `--cutover-window cheapest`, which allows a few attempts over a slow link. */
const CHEAPEST_HOURS = '2'

function cheapestOf(text: string): { cheapestHours: number } | undefined {
  if (!text.startsWith('cheapest')) return undefined
  const [, hours = CHEAPEST_HOURS] =
    /^cheapest(?:[: ]([1-9]|1\d|2[0-3])h?)?$/.exec(text) ??
    usage(`--cutover-window ${text}: write cheapest, or with 1 to 23 hours: cheapest:4h`)
  return { cheapestHours: Number(hours) }
}

function windowOf(text: string): { from: number; until: number } {
  return parseHours(text) ?? usage(`--cutover-window ${text}: write two times of the day: 02:00-04:00`)
}

export const bridgesOf = (session: Session): Record<string, string> => pairsOf(session, 'bridge')

/** Reads an option such as --map-bridge, whose values give new names to things of one kind. */
export function pairsOf(session: Session, kind: 'bridge' | 'pool'): Record<string, string> {
  const pairs = session.list(camel(`map-${kind}`)).map((text) => text.split('='))
  const wrong = pairs.find(([here, there, ...more]) => !here || !there || more.length > 0)
  if (wrong !== undefined) usage(`--map-${kind} ${wrong.join('=')}: write the ${kind} here=the ${kind} there`)
  return Object.fromEntries(pairs) as Record<string, string>
}

function whatHappens({ state }: VmView, { mode, whyCold = '' }: Partial<MoveForecast> = {}): string {
  if (state === 'paused' || state === 'asleep')
    return mode === 'cold'
      ? `powered off, then started there${state === 'paused' ? ' and paused' : ''}`
      : `${state}; keeps its memory, and stays so`
  if (state !== 'running') return `${state}; is not started there`
  if (mode === 'live') return 'runs on, with a short pause'
  if (mode === 'warm') return 'runs on, with a pause for what it has changed meanwhile'
  return `powered off, then started there${whyCold === '' ? '' : `: ${whyCold}`}`
}

/** The timeout of each lookup in a dry run, enough for one answer over a slow link. */
const PLAN_MS = 10_000

/** Prints the plan of a move for --dry-run. It changes nothing, and fails where the real move would be refused. */
async function plan(
  session: Session,
  params: { mode: string; name: string; to: string; bwlimit?: number | undefined },
  rehearsal?: Rehearsal,
): Promise<number> {
  const { mode, name, to, bwlimit } = params
  const { spec, vm } = await session.get('vm.show', { name }, PLAN_MS)
  const site = (await session.get('site.list', {}, PLAN_MS)).find((each) => each.name === to)
  const peer =
    site === undefined && to !== 'auto' ? await session.get('peer.show', { name: to }, PLAN_MS) : undefined
  if (peer !== undefined && peer.id === vm.hostId) {
    throw new GodwitError({ code: 'MOVE_REFUSED', vm: name, why: `it already runs on ${peer.name}` })
  }
  const along = spec.placement?.together && session.names
  const expected = await forecast(session, { ...params, along }, WHOLE_FORECAST_MS, rehearsal)
  const choice = expected?.choice
  tellChoice(session, choice)
  await session.showItem('move-plan', {
    vm: `${vm.site}/${vm.name}`,
    from: `${vm.site}/${vm.host}`,
    to: peer === undefined ? (site?.name ?? choice?.offers[0]?.site ?? vm.site) : `${peer.site}/${peer.name}`,
    host: peer?.name ?? expected?.host ?? 'chosen by the site',
    mode: expected?.mode ?? (mode === 'auto' && !isOfProgram(spec) ? 'cold' : mode),
    limit: bwlimit ?? null,
    guest: isOfProgram(spec) ? 'its driver program moves it' : whatHappens(vm, expected),
    ...(expected?.window !== undefined && { window: expected.window }),
    wireBytes: expected?.wireBytes ?? null,
    bytesPerSecond: expected?.bytesPerSecond ?? null,
    rounds: expected?.rounds ?? null,
    seconds: expected?.seconds ?? null,
    downtimeSeconds: expected?.downtimeSeconds ?? null,
    ranges: expected?.ranges ?? null,
    ...(choice && { choice }),
  })
  return 0
}
