/** Implements the commands `plan` and `rebalance`. */
import { clean } from '../base/text.ts'
import { parseBytes } from '../base/config/quota.ts'
import type { Answered } from '../endpoints/control/client.ts'
import type { AddedHost, BalanceView } from '../rpc/operations/balance.ts'
import type { JobView } from '../rpc/views.ts'
import { showStarted } from './commands/job.ts'
import { usage } from './failures.ts'
import { follow } from './waits/job.ts'
import type { Session } from './session.ts'
import { summary } from './output/job-summary.ts'

const HAS_STEPS = 20
const PLANNING_MS = 60_000

const wishesOf = (session: Session): object => ({
  site: session.text('site'),
  even: session.has('even'),
  cold: session.has('cold'),
  movesMax: session.count('maxMoves'),
})

export async function plan(session: Session): Promise<number> {
  const without = session.list('without')
  const added = session.list('addHost').map(addedHost)
  const answered = await session.ask('balance.plan', { ...wishesOf(session), without, added })
  await print(session, answered)
  if (without.length + added.length === 0) offer(session, answered.value)
  return session.has('detailedExitcode') && answered.value.steps.length > 0 ? HAS_STEPS : 0
}

export async function rebalance(session: Session): Promise<number> {
  const accept = session.text('accept')
  const timeoutMs = Math.min(session.timeoutMs, PLANNING_MS)
  if (session.has('dryRun')) {
    if (accept !== undefined) usage('--dry-run accepts nothing: leave out one of the two')
    const planned = await session.ask('balance.plan', { ...wishesOf(session), spreads: true }, timeoutMs)
    await print(session, planned)
    offer(session, planned.value)
    return 0
  }
  const answered = await session.ask('balance.start', { ...wishesOf(session), accept }, timeoutMs)
  const { job } = answered.value
  if (job !== undefined && session.has('detach')) return showStarted(session, { job })
  if (job === undefined && session.has('detach') && session.isText) session.note(noSteps(answered.value))
  else if (job === undefined || session.isText) await print(session, answered)
  if (job === undefined) return 0
  session.note(`The steps are job ${job}, which goes on without this command.`)
  const told: string[] = []
  const see = ({ steps = [] }: JobView): void => {
    for (const [at, { error, name, state }] of steps.entries()) {
      if (state !== (told[at] ?? 'pending'))
        session.note(`step ${at + 1} of ${steps.length}, ${name}: ${state}${error && `: ${error}`}`)
      told[at] = state
    }
  }
  const end = await follow(session, job, { begun: { kind: 'rebalance' }, isSilent: true, see })
  if ('exit' in end) return end.exit
  if (session.isText) session.io.out(summary(end.job, session.output.isBrief))
  else await print(session, answered)
  return 0
}

const noSteps = ({ site, unmet }: BalanceView): string =>
  unmet.length === 0 ? `Nothing to do at site ${site}.` : `No step helps at site ${site}.`

async function print(session: Session, answered: Answered<BalanceView>): Promise<void> {
  const { io, isJson, isText, output } = session
  const { notes, steps, unmet } = answered.value
  if (isJson || output.format === 'yaml') return session.show('plan', answered)
  if (isText && steps.length === 0) io.out(clean(`${noSteps(answered.value)}\n`))
  // The table ignores the terminal's width, so that the reasons for the plan's steps are not truncated.
  else await session.show('plan-step', { ...answered, value: steps }, { ...output, width: undefined })
  const left = ['Not mended:', ...unmet.map(({ reason }) => reason)].join('\n  ')
  if (unmet.length > 0 && isText) io.out(clean(`${left}\n`))
  else if (unmet.length > 0) session.note(left)
  for (const note of notes) session.note(`note: ${note}`)
}

function offer(session: Session, { id, site }: BalanceView): void {
  const moves = session.text('maxMoves')
  const flags = [
    session.text('site') && `--site ${site}`,
    session.has('even') && '--even',
    session.has('cold') && '--cold',
    moves && `--max-moves ${moves}`,
    `--accept ${id}`,
  ]
  if (id !== '' && session.isText)
    session.note(`To carry out these steps: godwit rebalance ${flags.filter(Boolean).join(' ')}`)
}

/**
 * Parses --add-host: the name of a similar host such as `quay`, or `cpus=8,memory=32GiB,rack=b`, or both. `disk=ssd` is
 * a label, and `disk=1TiB` is a size.
 */
function addedHost(text: string): AddedHost {
  const host: AddedHost = {}
  const wrong = (): never =>
    usage(`--add-host ${text}: write the name of a host that it is like, or cpus=8,memory=32GiB,disk=1TiB`)
  for (const part of text.split(',')) {
    const [key = '', value, ...more] = part.split('=').map((each) => each.trim())
    if (key === '' || value === '' || more.length > 0) wrong()
    if (value === undefined || key === 'like') host.like = value ?? key
    else if (key === 'name') host.name = value
    else if (/^(cpus?|cores)$/i.test(key)) host.cpus = /^[1-9]\d{0,3}$/.test(value) ? Number(value) : wrong()
    else if (/^(mem(ory)?|ram)$/i.test(key))
      host.memoryMiB = Math.ceil((parseBytes(value) || wrong()) / 1024 ** 2)
    else if (key === 'disk' && /^\d/.test(value)) host.diskBytes = parseBytes(value) || wrong()
    else if (/^(memory|disk).iB$/.test(key)) wrong()
    else host.labels = { ...host.labels, [key]: value }
  }
  return host
}
