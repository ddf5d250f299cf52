/** `site recover`: says what each VM of a lost site loses, brings them back at another site, and reports what became of each. */
import { listed } from '../../../base/text.ts'
import type {
  MeshRecovery,
  RecoveryPlan,
  RecoveryResult,
  VmRecovery,
} from '../../../rpc/operations/lost-site.ts'
import { describeAssets } from '../../../rpc/asset-text.ts'
import { hopelessVms } from '../../../features/failover/lost-site/hopeless-vms.ts'
import type { JobView } from '../../../rpc/views.ts'
import { below, type Command } from '../../command.ts'
import { confirmed, asksOperator, DRY_RUN, isYes, noteAssumedForce } from '../../input/confirmation.ts'
import { usage } from '../../failures.ts'
import { humanDuration } from '../../output/human.ts'
import { exitOf, follow } from '../../waits/job.ts'
import { Wait } from '../../waits/wait.ts'
import { afterSiteRecover, withAdvice } from '../../right-command.ts'
import type { Session } from '../../session.ts'
import { localTime } from '../../input/times.ts'
import { EARLY, earlyOf, hintAtEarly } from '../vms/early-flag.ts'
import { DETACH, showStarted } from '../job.ts'
import { bridgesOf, MAP_BRIDGE } from '../vms/vm-move.ts'
import { many } from '../../../base/phrases.ts'
import { GodwitError } from '../../../../protocols/errors.ts'
import { RULES } from '../../../../protocols/error-rules.ts'

/** The longest wait for a silent site to count as lost. That takes 30 s at most after the start of a peer. */
const LOST_MS = 90_000
const PLAN_AGAIN_MS = 2_000

export const SITE_RECOVER_COMMAND: Command = {
  name: 'site recover',
  summary: 'Start the protected VMs of a lost site at another one, from their replicas',
  about:
    'It says first what each VM loses. A lost site looks like one that is cut off, so this needs --force, and is refused while the ' +
    "site answers. If the site held the mesh's majority, the command also recovers the mesh. The VMs keep their ids, and start in the order of dependsOn. " +
    'Repeating the command goes on with those that are left. ' +
    'When the site returns, it ends its guests and keeps their disks as recovery points.',
  arguments: [{ name: 'site', summary: 'name of the lost site', complete: 'site' }],
  options: [
    { flags: '--to <site|peer>', summary: 'where its VMs are to run', complete: 'target' },
    {
      flags: '--force',
      summary: 'take the VMs from the site, which you know to be off or to reach no client',
    },
    {
      flags: '--recover-mesh',
      summary: 'also recover the mesh if the site held its majority; needed in scripts and with --yes',
    },
    {
      flags: '--publish-ports',
      summary: "open the lost site's published ports at the new site, until its VMs return; --yes does not",
    },
    {
      flags: '--drill',
      summary: 'start copies without a network, check them, and delete them; the site may be up',
    },
    EARLY,
    MAP_BRIDGE,
    DRY_RUN,
    DETACH,
  ],
  destroys: { what: 'with --force, what the VMs have written since their newest replicas' },
  examples: [
    ['site recover hill --to harbour --drill', 'whether it would work, and how long it takes'],
    ['site recover hill --to harbour --force', 'after a question'],
    [
      'site recover hill --to harbour --force --recover-mesh --yes',
      'in a script, also if hill held the majority',
    ],
  ],
  ending: below<RecoveryResult[]>((vms, session) => {
    const byOutcome = [...Map.groupBy(vms, ({ outcome }) => outcome)]
    const counts = byOutcome.map(([outcome, { length }]) => `${many(length, 'VM')} ${outcome}`)
    return `the ${session.has('drill') ? 'drill' : 'recovery'} has ended: ${counts.join(', ') || 'it found no VM'}`
  }),
  timeout: '12h',
  run: recover,
}

async function recover(session: Session): Promise<number> {
  const name = session.word('site')
  const drill = session.has('drill')
  const force = session.has('force')
  const to =
    session.text('to') ?? usage('say where the VMs are to run', `godwit site recover ${name} --to SITE`)
  if (drill && force) usage('--drill takes nothing from the site, so it goes without --force')
  if (drill && session.has('recoverMesh')) usage('--drill changes nothing, so it goes without --recover-mesh')
  if (drill && session.has('early')) usage('--drill tests whole disks, so it goes without --early')
  if (drill && session.has('publishPorts'))
    usage('--drill changes nothing, so it goes without --publish-ports')
  const order = { name, to, drill, bridges: bridgesOf(session) }
  const plan = await withAdvice(session, planOnceLost(session, order), afterSiteRecover, name)
  // An operator's answer to the question counts as the flag.
  const recoversMesh =
    plan.first !== '' && (session.has('recoverMesh') || (plan.mesh !== undefined && asksOperator(session)))
  const mesh = recoversMesh ? plan.mesh : undefined
  const notes = [...leftLines(session, plan), ...caveats(plan, drill), ...(mesh ? meshLines(plan, mesh) : [])]
  if (!drill)
    hintAtEarly(
      session,
      'disks',
      plan.vms.map(({ remoteBytes }) => remoteBytes),
    )
  if (session.has('dryRun')) {
    await session.showItem('recovery-step', plan.vms)
    for (const line of notes) session.note(line)
    if (!drill) noteAssumedForce(session)
    return foreseeEnd(session, plan, mesh !== undefined)
  }
  const fates = plan.vms.map((vm) => explained(vm, plan.heardAt !== null))
  if (!drill) for (const line of [...fates, ...notes]) session.note(line)
  const count = plan.vms.filter(({ state }) => state === 'ready').length
  // Only a forced recovery that can start and has something to recover needs confirmation. In every other case the peer
  // refuses the command or recovers no VM.
  const isAsked = force && (mesh !== undefined || (plan.first === '' && count > 0))
  if (
    isAsked &&
    !(await confirmed(session, 'site recover --force', questionOf(plan, count, mesh !== undefined)))
  )
    return 1
  const ports = force && (await opensPorts(session, plan)) && { publishPorts: true }
  if (force && recoversMesh) {
    const { on } = await session.get('site.recover.mesh', { name, to })
    session.note(
      `the mesh ${on === '' ? 'needed no recovery' : 'was recovered'}, and works without ${plan.site}`,
    )
    if (hasNoReplicas(plan)) {
      await session.showItem('recovery-result', plan.vms.map(leftBehind))
      return endWithMeshOnly(session, plan)
    }
  }
  const started = await session.get('site.recover', { ...order, force, ...ports, ...earlyOf(session) })
  if (session.has('detach')) return showStarted(session, started)
  let last: JobView | undefined
  try {
    const end = await follow(session, started.job, { see: (job) => void (last = job) })
    return exitOf(end)
  } finally {
    if (last !== undefined && last.state !== 'running')
      await session.showItem('recovery-result', resultsOf(last))
  }
}

const portsOf = ({ left = [] }: RecoveryPlan) => left.filter(({ kind }) => kind === 'port')

/** Whether the operator wants the ports at the new site, where other clients can reach them than at the lost one. */
async function opensPorts(session: Session, plan: RecoveryPlan): Promise<boolean> {
  if (portsOf(plan).length === 0) return false
  const question = `Open ${describeAssets(portsOf(plan))} to the LAN of ${plan.to}, until the VMs return?`
  return session.has('publishPorts') || (asksOperator(session) && isYes(session, question))
}

const leftLines = (session: Session, { left = [], to }: RecoveryPlan): string[] =>
  left.map((asset) => {
    const what = describeAssets([asset])
    if (asset.kind !== 'port') return `left behind: ${what}`
    return session.has('publishPorts')
      ? `${to} opens ${what}`
      : `left behind: ${what}; --publish-ports opens it at ${to}`
  })

/** Says why the recovery would fail, if it would, and returns its exit status. */
function foreseeEnd(session: Session, plan: RecoveryPlan, recoversMesh: boolean): number {
  if (recoversMesh && hasNoReplicas(plan)) return endWithMeshOnly(session, plan)
  if (!recoversMesh && plan.first !== '') {
    session.note(plan.first)
    return RULES.MESH_LOST.exit
  }
  if (plan.vms.length === 0) {
    session.note(`no VM or replica of site ${plan.site} was found`)
    return RULES.NOT_FOUND.exit
  }
  const hopeless = hopelessVms(plan.vms).map(({ name }) => name)
  if (hopeless.length === 0) return 0
  session.note(`the command would fail, because ${listed(hopeless)} cannot come back`)
  return RULES.RECOVERY_INCOMPLETE.exit
}

const hasNoReplicas = ({ vms }: RecoveryPlan): boolean =>
  vms.every(({ point, state }) => state === 'impossible' && point === null)

/** Returns the exit status if the mesh is all that can be recovered. A VM without a replica then does not fail the command. */
function endWithMeshOnly(session: Session, { missing, vms }: RecoveryPlan): number {
  if (vms.length === 0 || missing.length === 0) return 0
  session.note(`replicas may be on ${listed(missing)}; repeat the command when they answer`)
  return RULES.PEER_UNREACHABLE.exit
}

/** Asks for the plan, and waits while the site is silent but does not count as lost yet. */
async function planOnceLost(session: Session, order: { readonly name: string }): Promise<RecoveryPlan> {
  const wait = new Wait(session, Math.min(LOST_MS, session.timeoutMs))
  for (;;) {
    try {
      return await session.get('site.recover.plan', order)
    } catch (error) {
      if (!(error instanceof GodwitError) || error.failure.code !== 'SITE_JUST_SILENT') throw error
      wait.report(`${order.name} does not answer; waiting until it counts as lost`)
      if (!(await wait.pause(PLAN_AGAIN_MS))) throw error
    }
  }
}

function questionOf({ site, to }: RecoveryPlan, count: number, recoversMesh: boolean): string {
  if (count === 0) return `Continue the mesh without ${site}?`
  const question = `Take ${many(count, 'VM')} from ${site} to ${to}`
  return recoversMesh ? `${question}, and continue the mesh without ${site}?` : `${question}?`
}

function meshLines({ site }: RecoveryPlan, { on, toConfirm, unheard }: MeshRecovery): string[] {
  return [
    `${site} held the mesh's majority, so the mesh continues from what ${on} knows`,
    `joins, moves and grants that only ${listed([site, ...unheard])} knew of are lost, and unused join tokens are revoked`,
    ...(toConfirm.length > 0
      ? [`hosts with signers follow only after \`godwit raft confirm\` there: those of ${listed(toConfirm)}`]
      : []),
  ]
}

const leftBehind = ({ name, why }: VmRecovery): RecoveryResult => ({
  name,
  outcome: 'left',
  as: '',
  on: '',
  detail: why,
  time: null,
  lostMs: null,
  tookMs: null,
})

/** @param isHeard Whether the loss is counted until the site was last heard, which is known only to some seconds. */
function explained({ as, lostMs, name, point, start, state, to, why }: VmRecovery, isHeard: boolean): string {
  if (state === 'recovered') return `${name} is on ${to} already`
  if (state === 'impossible' || point === null) return `${name} cannot come back: ${why}`
  const how = `on ${to}${as === name ? '' : ` as ${as}`}${start ? '' : ', stopped'}`
  const known = lostMs ? `, ${isHeard ? 'about' : 'at most'} ${humanDuration(lostMs)}` : ''
  return `${name} comes back ${how}, as it was at ${localTime(point.at)}; it loses all later writes${known}${why && `; ${why}`}`
}

function caveats({ heardAt, isListed, missing, site }: RecoveryPlan, drill: boolean): string[] {
  return [
    heardAt === null
      ? `losses count until now${drill ? '' : `: no peer that runs has heard ${site}, so they are less if it has failed earlier`}`
      : `losses count until ${site} was last heard, at ${localTime(heardAt)}; its guests may have written for longer`,
    ...(isListed
      ? []
      : [
          `no peer has a list of the VMs of ${site}: those without a replica are missing here, and deleted or stopped ones may start`,
        ]),
    ...(missing.length > 0 ? [`newer points may be on ${listed(missing)}, which did not answer`] : []),
    ...(drill
      ? []
      : [
          `if ${site} is only cut off, its VMs run twice until it is back; then it ends its guests, and keeps their disks`,
        ]),
  ]
}

/**
 * Converts a recovery job's flat result to one row for each VM. node/features/failover/lost-site/report.ts defines the
 * keys.
 */
function resultsOf({ result }: JobView): RecoveryResult[] {
  const names = Object.keys(result).flatMap((key) => /^(.+)\.outcome$/.exec(key)?.[1] ?? [])
  return names.map((name) => {
    const text = (key: string): string => result[`${name}.${key}`] ?? ''
    const number = (key: string): number | null => (text(key) === '' ? null : Number(text(key)))
    const words = { name, outcome: text('outcome'), as: text('as'), on: text('on'), detail: text('detail') }
    return { ...words, time: text('time') || null, lostMs: number('lostMs'), tookMs: number('tookMs') }
  })
}
