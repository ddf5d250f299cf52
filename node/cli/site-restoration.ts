/**
 * Drives `site restore` (node/features/setups/restore.ts). This command opens what is sealed for the owner, so the owner's
 * key reaches no peer.
 */
import { resolve } from 'node:path'
import { listed } from '../base/text.ts'
import type { Answer } from '../rpc/operations.ts'
import type { RestoreStep } from '../rpc/operations/setups.ts'
import { audienceOf, type SecretValues, unseal } from '../vm/user-data/envelope.ts'
import { openAsOwner, publicHalfOf } from '../vm/user-data/owner-key.ts'
import { openRepository, ownerKeyOf, placeOf } from './commands/backup-access.ts'
import { START_MS } from './commands/job.ts'
import { bridgesOf, pairsOf } from './commands/vms/vm-move.ts'
import { privateFilesOf } from './credentials/private-files.ts'
import { sealFor } from './credentials/secrets.ts'
import { envelopeOf, INTERRUPTED, PARTIAL, usage } from './failures.ts'
import { republish } from './fleet-restoration.ts'
import { agreed } from './input/confirmation.ts'
import { localTime, momentOf } from './input/times.ts'
import { ownSite } from './exact-names.ts'
import type { Session } from './session.ts'
import { follow } from './waits/job.ts'

type Plan = Answer<'setup.plan'>
type Restore = {
  readonly session: Session
  /** The parameters that name the set-up. */
  readonly chosen: {
    readonly path: string
    readonly site: string
    readonly siteId: string
    readonly atMs: number | undefined
  }
  readonly owner: Buffer | undefined
}

export async function restoreSite(session: Session): Promise<number> {
  const path = placeOf(session, session.word('place'))
  const at = session.text('at')
  const atMs = at === undefined ? undefined : momentOf('--at', at, session.io.nowMs())
  const maps = { bridges: bridgesOf(session), pools: pairsOf(session, 'pool') }
  await openRepository(session, path, false)
  const plan = await session.get('setup.plan', { path, site: session.text('fromSite'), atMs })
  const restore = {
    session,
    chosen: { path, site: plan.site, siteId: plan.siteId, atMs },
    owner: await ownerKeyOf(session),
  }
  const isDry = session.has('dryRun')
  session.note(`the set-up of ${plan.site}, as it was last changed at ${localTime(plan.at)}`)
  if (isDry || session.isText) await session.showItem('restore-step', plan.steps)
  adviseJoining(session, plan)
  if (restore.owner === undefined)
    session.warn(["without the owner's key in --key-file, no secret, laptop or configuration comes back"])
  if (isDry) return exitOf(plan.steps)
  if (!(await agreed(session, 'Are the old hosts off, and shall this come back here?'))) return 1

  const { configs, laptopKeys } = await openHosts(restore, plan)
  if (restore.owner !== undefined)
    await session.get('owner-key.set', { key: publicHalfOf(restore.owner), isFirst: true })
  const results: RestoreStep[] = []
  const addResult = (step: RestoreStep): void => {
    const { kind, name, note } = step
    const isKnown = plan.steps.some((each) => each.kind === kind && each.name === name && each.note === note)
    if (note !== '' && !isKnown) session.warn([`${kind} ${name}: ${note}`])
    results.push(step)
  }
  for (const step of await session.get('setup.restore', { ...restore.chosen, phase: 'before' }))
    addResult(step)
  const failed: string[] = []
  const failedFleets: string[] = []
  for (const vm of plan.vms) {
    const step = await restoreVm(restore, vm, maps).catch(failedStep('vm', vm.name))
    if (step === undefined) return INTERRUPTED
    if (step.action === 'failed') failed.push(vm.id)
    addResult(step)
  }
  for (const { name } of plan.steps.filter(({ action, kind }) => kind === 'fleet' && action === 'restore')) {
    const { sealed } = await session.get('setup.sealed', { ...restore.chosen, subject: `fleet-${name}` })
    const step = await republish(session, sealed, (envelope, escrow) =>
      resealed(restore, envelope, escrow),
    ).catch(failedStep('fleet', name))
    if (step === undefined) continue
    failedFleets.push(name)
    addResult(step)
  }
  const isComplete = results.every(({ action }) => action !== 'failed')
  const rest = { ...restore.chosen, phase: 'after', laptopKeys, failed, failedFleets, isComplete }
  for (const step of await session.get('setup.restore', rest)) addResult(step)
  for (const [name, content] of configs) await writeConfig(session, name, content)

  const steps = plan.steps.map((step) => outcomeOf(step, results))
  if (!session.isText) await session.showItem('restore-step', steps)
  const hasFailed = steps.some(({ action }) => action === 'failed')
  session.noteLast(
    hasFailed
      ? 'not everything has come back; repeat the command for the rest, or end the restore: godwit site confirm'
      : `${plan.site} is restored. Its schedules delete no backups until you have checked them: godwit site confirm`,
  )
  return exitOf(steps)
}

export async function releaseSite(session: Session): Promise<number> {
  const planned = await session.get('site.release', { dryRun: true })
  const held = planned.filter(({ action }) => action === 'restore')
  const isDue = held.length > 0 && !session.has('dryRun')
  const question = `Does no other site run ${listed([...new Set(held.map(({ name }) => name))])}?`
  if (isDue && !(await agreed(session, question))) return 1
  const steps = isDue ? await session.get('site.release', { dryRun: false }) : planned
  await session.showItem('restore-step', steps)
  if (planned.length === 0) session.noteLast('no VM of this site waits for its release')
  return steps.some(({ action }) => action === 'by hand') ? PARTIAL : exitOf(steps)
}

const failedStep =
  (kind: string, name: string) =>
  (error: unknown): RestoreStep => {
    const { code, message, next } = envelopeOf(error, '')
    if (code === 'DAEMON_UNREACHABLE') throw error
    return { kind, name, action: 'failed', note: next === '' ? message : `${message}; next: ${next}` }
  }

const exitOf = (steps: readonly RestoreStep[]): number =>
  steps.some(({ action }) => action === 'failed' || action === 'lost') ? PARTIAL : 0

/** Joins what has happened to a planned step. A VM has two results, of its creation and of its start. */
function outcomeOf(step: RestoreStep, results: readonly RestoreStep[]): RestoreStep {
  const own = results.filter(({ kind, name }) => kind === step.kind && name === step.name)
  if (step.action !== 'restore' || own.length === 0) return step
  const notes = new Set([step, ...own].map(({ note }) => note).filter(Boolean))
  const action = own.some((each) => each.action === 'failed') ? 'failed' : 'restored'
  return { ...step, action, note: [...notes].join('; ') }
}

function adviseJoining(session: Session, { otherSites, site }: Plan): void {
  if (otherSites.length === 0) return
  session.warn([
    `${site} was in another mesh, with ${listed(otherSites)}. If one of those sites is left, join it first, so that no VM runs twice: ` +
      `there, godwit status names the steps that remove the lost hosts and recover the mesh, and godwit token create --site ${site} --trusted admits this host`,
  ])
}

/** Opens the records of the former hosts. Returns their configuration files, and their keys for laptops. */
async function openHosts({ chosen, owner, session }: Restore, { hosts }: Plan) {
  const configs = new Map<string, string>()
  const laptopKeys: Record<string, string> = {}
  if (owner === undefined) return { configs, laptopKeys }
  for (const { id, name } of hosts) {
    const { sealed } = await session.get('setup.sealed', { ...chosen, subject: `host-${id}` })
    const values = sealed === undefined ? {} : openAsOwner(sealed, owner)
    if (values === undefined) session.warn([`the record of host ${name} is sealed for another owner's key`])
    const { config, ...keys } = values ?? {}
    if (config !== undefined) configs.set(name, Buffer.from(config, 'base64').toString())
    for (const [network, key] of Object.entries(keys)) laptopKeys[`${id} ${network}`] = key
  }
  return { configs, laptopKeys }
}

/** Creates a VM that is missing, and seals its secrets for the hosts of this site. Returns undefined after Ctrl-C. */
async function restoreVm(
  restore: Restore,
  vm: Plan['vms'][number],
  maps: object,
): Promise<RestoreStep | undefined> {
  const { chosen, session } = restore
  const step = { kind: 'vm', name: vm.name, action: 'restored' } as const
  let result: Record<string, string> = {}
  if (vm.isMissing) {
    session.note(`restoring ${vm.name}`)
    const order = { ...chosen, ...maps, vm: vm.id, force: session.has('force') }
    const end = await follow(session, (await session.get('setup.restore-vm', order, 10 * START_MS)).job)
    if ('exit' in end) return undefined
    result = end.job.result
  }
  const { barred, leftAlone, misfit, renamed, without } = result
  if (leftAlone !== undefined) return { ...step, note: `the mesh has it as ${leftAlone}` }
  if (vm.hasSecrets) await sealAnew(restore, vm)
  const stays = misfit && `${barred}. ${misfit}. Mend it with godwit vm set, and add --no-barred`
  return { ...step, note: [without && `without ${without}`, renamed, stays].filter(Boolean).join('; ') }
}

async function sealAnew(restore: Restore, { id, name }: Plan['vms'][number]): Promise<void> {
  const { chosen, owner, session } = restore
  if (owner === undefined)
    return usage(
      "its secrets need the owner's key, so it stays off",
      `the same command with that key; or godwit vm seal ${name}, and godwit vm set ${name} --no-barred`,
    )
  const { sealed = '' } = await session.get('setup.sealed', { ...chosen, subject: `vm-${id}` })
  const secrets = [...opened(restore, sealed).keys()]
  const envelope = await resealed(restore, sealed)
  await session.get('vm.seal', { name: `${await ownSite(session)}/${name}`, envelope, secrets })
}

const opened = ({ owner }: Restore, envelope: string): SecretValues =>
  (owner && unseal(envelope, owner)) ??
  usage(
    owner ? "its secrets are not sealed for this owner's key" : "its secrets need the owner's key",
    'the same command with the key that the site had; or seal them anew with godwit apply, and then the same command',
  )

/** Seals the values of an envelope that the owner can open for this site, and for the escrow site if the mesh has it. */
async function resealed(restore: Restore, envelope: string, escrow?: unknown): Promise<string> {
  const { session } = restore
  const to = { site: await ownSite(session), project: audienceOf(envelope).project }
  const peers = await session.get('peer.list', { fresh: false })
  return sealFor(
    peers,
    { ...to, escrow: peers.find(({ site }) => site === escrow)?.site },
    opened(restore, envelope),
    session.io.newKey,
  )
}

/** Leaves a former host's configuration for review. It is never applied, because it names that host's disks and addresses. */
async function writeConfig(session: Session, host: string, content: string): Promise<void> {
  const files = privateFilesOf(session.io)
  const path = resolve(session.io.cwd, `${host.replaceAll(/[^\w-]/g, '')}.restored.yaml`)
  try {
    if ((await files.read(path)) === undefined) await files.write(path, content)
    session.noteLast(`the configuration of ${host} is in ${path}; copy what this host needs into its own`)
  } catch (error) {
    session.warn([`the configuration of ${host} was not written: ${envelopeOf(error, '').message}`])
  }
}
