/**
 * The final phase of a run, after the faults have ended. `status` must report every remaining problem, and following
 * its advice must solve the problem.
 *
 *   calm ──▶ status names all ──▶ its advice is typed ──▶ a host of armed VMs loses power ──▶ every disk is read
 *
 * In some seeds a host is slow all the while. Every step must succeed all the same.
 */
import { describeFailure } from '../../protocols/errors.ts'
import { decodeToken } from '../../protocols/join/token.ts'
import { must, type Outcome } from '../../protocols/outcome.ts'
import type { ProblemView } from '../../node/rpc/views.ts'
import type { VolumeView } from '../../node/rpc/operations/volumes.ts'
import { DEPENDENCY_MS } from '../../node/reconcile/wanted-state.ts'
import { volumeIn } from '../../node/state/volumes.ts'
import { MESH_GROUP, siteGroupOf } from '../../node/state/genesis.ts'
import { isSameMachine } from '../../node/vm/twins.ts'
import type { SimHost } from '../host.ts'
import type { Chain } from './chain.ts'
import { nameOf } from './checkers/data.ts'
import { type Ailment, ailmentsOf, canBeArmed, names, UNNAMED_MS } from './checkers/health.ts'
import { checkRecovered, findNewestLog } from './checkers/logs.ts'
import { purgedLeftovers } from './checkers/purges.ts'
import { tryArmed } from './claims/armed.ts'
import { tryClaims } from './claims/claims.ts'
import { recoverLog, SLOWNESS } from './faults.ts'
import { loseHomelab } from './homelab.ts'
import { burnOffice, moveOffice } from './office.ts'
import { commandOf, officeOf, POLL_MS, takes, until } from './operator.ts'
import { type Line, lineOf, piped } from './script.ts'
import { checkStrangers, loseOffice } from './trust.ts'
import { OFFICE, type Vm } from './shops.ts'
import { endUpgrades } from './upgrades.ts'

/** The time that peers get to find each other again, and commands to finish. */
const CALM_MS = 25_000
/** The time allowed for one command that `status` advises, and for following all of its advice. */
const ADVICE_MS = { each: 20_000, all: 120_000 }
const CATCH_UP_MS = 90_000
const READ_MS = 90_000
/** The time in which every host hears of a purge, and deletes what it has of the VM. */
const PURGE_MS = 60_000
/** The seeds with limited shops, which are the even seeds, end with these plots in turn. */
const OFFICE_PLOTS = [loseOffice, burnOffice, moveOffice, loseHomelab]
const SLOW_SHARE = 0.3
/** The probability that a dead host is replaced by a spare. */
const SPARE_SHARE = 0.35
/** The time that a spare host gets to start a new generation of the site's log and to finish its downloads. */
const SPARE_MS = 120_000
/**
 * The most Raft terms that a site may use in a minute with a slow host. Two elections raise the election timeout to its
 * maximum, and each may split the votes once.
 */
const SLOW_TERMS_MAX = 4

export async function ending(chain: Chain): Promise<void> {
  const { shops, terminals } = chain
  chain.endFaults()
  for (const host of shops.cluster.hosts) if (!shops.dead.has(host)) host.power.pressButton()
  await endUpgrades(chain)
  await terminals.sleep(CALM_MS)
  if (shops.world.random('slow ending').chance(SLOW_SHARE)) await slowDown(chain)
  await checkNamed(chain)
  for (const host of shops.dead) await bury(chain, host)
  if (await followAdvice(chain)) await tryArmed(chain)
  await reviveEmptySites(chain)
  await readEverything(chain)
  // A host that has joined in place of a dead one has begun its own upgrade.
  await endUpgrades(chain)
  await checkCaughtUp(chain)
  await until(chain, PURGE_MS, () => purgedLeftovers(shops).length === 0)
  for (const finding of purgedLeftovers(shops)) chain.flag(...finding)
  chain.end()
  checkStrangers(chain)
  if (chain.findings.length > 0) return recordLists(chain)
  await tryClaims(chain)
  if (shops.areLimited) await OFFICE_PLOTS[(shops.world.seed / 2) % OFFICE_PLOTS.length]?.(chain)
}

/**
 * Slows the leader of one site down to a tenth of a CPU core. Checks that a command typed at each host of that site still succeeds, and
 * that the site does not keep electing new leaders.
 */
async function slowDown(chain: Chain): Promise<void> {
  const { shops, terminals } = chain
  const leaders = shops.up().filter(({ node, terms }) => {
    const isWhole = shops.cluster.hostsOf(terms.site).every((host) => !shops.dead.has(host))
    return isWhole && node?.context.agreement.site.role === 'leader'
  })
  if (leaders.length === 0) return
  const slow = shops.world.random('slow host').pick(leaders)
  const { site } = slow.terms
  const termOf = (): number => slow.node?.context.agreement.site.status().term ?? 0
  const firstTerm = termOf()
  slow.slow(SLOWNESS)
  await terminals.sleep(CALM_MS)
  for (const at of shops.up(site)) {
    const { code, err } = await chain.type(
      at,
      `peer label ${site}/${slow.terms.name} pace=${at.terms.name} --timeout 1m`,
    )
    if (code !== 0) chain.flag('slow is broken', site, `at ${at.terms.name}: ${err}`)
  }
  await terminals.sleep(CALM_MS)
  const terms = termOf() - firstTerm
  if (terms > SLOW_TERMS_MAX) chain.flag('slow is broken', site, `it has elected ${terms} times`)
}

/**
 * Checks that the logs of the mesh and of each site accept a write, and that all hosts then reach the same entry of the
 * mesh's log. A host on a metered line may lag to save traffic.
 */
async function checkCaughtUp(chain: Chain): Promise<void> {
  const write = async (at: SimHost, line: string): Promise<void> => {
    const { code, err } = await chain.type(at, `${line} --timeout 1m`)
    if (code !== 0) chain.flag('log is stuck', at.terms.name, `${line}: ${err}`)
  }
  await write(officeOf(chain), 'token create')
  for (const at of chain.shops.up()) await write(at, `peer label ${at.terms.name} week=over`)
  const indexOf = ({ node }: SimHost): number | undefined => node?.context.agreement.mesh.appliedIndex
  const lagging = (): SimHost[] =>
    chain.shops
      .up()
      .filter((host) => host.terms.metered !== true && indexOf(host) !== indexOf(officeOf(chain)))
  await until(chain, CATCH_UP_MS, () => lagging().length === 0)
  for (const host of lagging())
    chain.flag(
      'log is stuck',
      host.terms.name,
      `it is at entry ${indexOf(host)}, and the office at ${indexOf(officeOf(chain))}`,
    )
}

/** Writes the output of `status` and of some list commands into the trace of a failed seed. */
async function recordLists(chain: Chain): Promise<void> {
  for (const line of ['status', 'vm list -o wide', 'volume list', 'fleet status till']) {
    const { out } = await chain.terminals.type(officeOf(chain), line.split(' '))
    chain.shops.world.record(`${line} shows:\n${out}`)
  }
}

/**
 * Checks that each problem of a VM either goes away or is reported by `status`, both at the office and at the VM's own
 * site.
 */
async function checkNamed(chain: Chain): Promise<void> {
  const { shops } = chain
  let unnamed = ailmentsOf(chain).flatMap((ailment) =>
    [officeOf(chain), ...shops.up(ailment.vm.site).slice(-1)].map((at) => ({ ...ailment, at })),
  )
  await until(chain, UNNAMED_MS, async () => {
    const lasting = new Set(ailmentsOf(chain).map(({ vm, what }) => vm.id + what))
    unnamed = unnamed.filter(({ vm, what }) => lasting.has(vm.id + what))
    for (const host of new Set(unnamed.map(({ at }) => at))) {
      const problems = await chain.problemsAt(host)
      unnamed = unnamed.filter(({ at, vm }) => at !== host || !problems.some((problem) => names(problem, vm)))
    }
    return unnamed.length === 0
  })
  for (const { at, ...ailment } of unnamed)
    chain.flag(
      'status is silent',
      ailment.vm.address,
      `at ${at.terms.name}, although it ${explained(ailment)}`,
    )
}

/**
 * Follows the manual's steps for a host that is lost for good. They are not automatic, because only an operator can
 * know that a host will never return.
 */
async function bury(chain: Chain, host: SimHost): Promise<void> {
  const { shops, terminals } = chain
  const { id, name, site } = host.terms
  const office = officeOf(chain)
  const [survivor] = shops.up(site)
  const stranded = (): Vm[] => [...shops.vms().values()].filter((vm) => vm.host === host)
  if (shops.cluster.leader('mesh') === undefined) recoverLog(shops, office, MESH_GROUP)
  if (shops.stolen.has(host)) return replaceStolen(chain, host)
  const newest = findNewestLog(shops, site)
  if (shops.world.random('spare box').chance(SPARE_SHARE) && (await plugSpare(chain, host)))
    return checkRecovered(shops, chain.flag, site, newest)
  if (
    survivor !== undefined &&
    shops.up(site).every(({ node }) => node?.context.agreement.site.role !== 'leader')
  )
    recoverLog(shops, findNewestLog(shops, site)?.holder ?? survivor, siteGroupOf({ siteName: site }))
  await terminals.sleep(CALM_MS)
  checkRecovered(shops, chain.flag, site, newest)
  await endDrains(chain)
  if (shops.world.random('spare').chance(survivor === undefined ? 0.5 : 0.3)) return replace(chain, host)
  if (survivor === undefined) await type(chain, office, `site recover ${site} --to ${OFFICE} --force --yes`)
  else {
    for (const { address } of stranded()) await type(chain, survivor, `vm failover ${address} --force --yes`)
    for (const { address } of stranded()) await type(chain, survivor, `vm delete ${address} --force --yes`)
  }
  if (office.node?.context.agreement.mesh.state.peers[id] !== undefined)
    await type(chain, office, `peer remove ${site}/${name} --force --yes`)
  if (survivor !== undefined) return
  await type(chain, office, `site remove ${site} --force --yes`)
  shops.close(site)
}

/** Replaces a stolen host with two commands at the office. The owner declares the theft before or after sending the spare. */
async function replaceStolen(chain: Chain, host: SimHost): Promise<void> {
  const { flag, shops } = chain
  const { id, name, site } = host.terms
  const office = officeOf(chain)
  const declare = async (): Promise<void> => {
    const { code, err } = await chain.type(office, `peer remove ${site}/${name} --stolen --yes`)
    if (code !== 0) flag('no way out', name, `cannot be declared stolen: ${err}`)
  }
  if (shops.stolen.get(host) === 'noticed') await declare()
  if (!(await plugSpare(chain, host))) flag('no way out', name, 'gets no spare')
  if (shops.stolen.get(host) === 'unnoticed') await declare()
  await chain.terminals.sleep(POLL_MS)
  const { peers = {}, removed = {} } = office.node?.context.agreement.mesh.state ?? {}
  if (removed[id]?.isStolen !== true) flag('false success', name, 'is not recorded as stolen')
  for (const { terms } of shops.up(site))
    if (!(terms.id in peers)) flag('unasked change', terms.name, `was removed with ${name}`)
}

/**
 * Replaces a dead host with a spare, which takes one command at the office and switching the spare on.
 * @returns False if that command is refused.
 */
async function plugSpare(chain: Chain, dead: SimHost): Promise<boolean> {
  const { shops, terminals } = chain
  const office = officeOf(chain)
  await terminals.sleep(CALM_MS)
  await endDrains(chain)
  const early = shops.world.seed % 3 === 0 ? '--early' : ''
  const { code, out } = await chain.type(
    office,
    `token create --replaces ${dead.terms.site}/${dead.terms.name} --force ${early} --yes`,
  )
  if (code !== 0) return false
  const box = shops.unbox(dead)
  shops.world.record(`${box.terms.name} is its spare`)
  // The spare joins under a name of its own, because the scenario identifies hosts by name.
  const token = { ...must(decodeToken(out)), name: box.terms.name }
  const joined = await terminals.wait<Outcome<undefined>>((done) =>
    shops.cluster.joinWith(box, token, { unanswered: [] }, done),
  )
  const isOver = (): boolean =>
    Object.keys(office.node?.context.agreement.mesh.state.spares ?? {}).length === 0
  await until(chain, SPARE_MS, isOver)
  // A VM that depends on a stopped VM starts only after a fixed wait, and the replacement ends after that.
  const vms = box.node?.context.vms
  if (vms?.grants().some(({ vm }) => vms.view(vm)?.cause?.code === 'awaits-vm'))
    await until(chain, DEPENDENCY_MS, isOver)
  if (!joined.ok || !isOver())
    chain.flag(
      'no way out',
      box.terms.name,
      joined.ok ? 'does not get the VMs' : describeFailure(joined.failure),
    )
  await checkNamed(chain)
  return true
}

/**
 * Joins a new host and removes the dead host. The dead host's VMs are recovered later, by following the advice of
 * `status`.
 */
async function replace(chain: Chain, dead: SimHost): Promise<void> {
  const { shops, terminals } = chain
  const office = officeOf(chain)
  const box = shops.unbox(dead)
  shops.world.record(`${box.terms.name} joins`)
  await terminals.wait((done) => shops.cluster.join(box, office, done))
  await terminals.sleep(POLL_MS)
  await type(chain, office, `peer label ${box.terms.name} floor=shop`)
  await type(chain, office, `peer remove ${dead.terms.site}/${dead.terms.name} --force --yes`)
  await terminals.sleep(CALM_MS)
  await checkNamed(chain)
}

/**
 * Types the commands that `status` advises until no VM has a problem or time runs out.
 * @returns Whether all VMs are healthy.
 */
async function followAdvice(chain: Chain): Promise<boolean> {
  const { shops } = chain
  const office = officeOf(chain)
  const endMs = shops.world.nowMs + ADVICE_MS.all
  while (ailmentsOf(chain).length > 0 && shops.world.nowMs < endMs) {
    const ailing = ailmentsOf(chain)
    const problems = (await chain.problemsAt(office)).filter((problem) =>
      ailing.some(({ vm }) => names(problem, vm)),
    )
    await Promise.all(problems.map((problem) => takeAdvice(chain, problem)))
    await until(chain, ADVICE_MS.each, () => ailmentsOf(chain).length < ailing.length)
  }
  const left = ailmentsOf(chain)
  const problems = await chain.problemsAt(office)
  for (const ailment of left) {
    const said = problems
      .filter((problem) => names(problem, ailment.vm))
      .map(({ kind, next, text }) => `${kind}: ${text} (${next.join(' ')})`)
    chain.flag(
      said.length === 0 ? 'status is silent' : 'no way out',
      ailment.vm.address,
      `it ${explained(ailment)}; ${said.join('; ')}`,
    )
  }
  return left.length === 0
}

/**
 * Follows the advice of `status` for a site whose new host has found no leader. If all VMs of that site run elsewhere,
 * `followAdvice` has had no reason to.
 */
async function reviveEmptySites(chain: Chain): Promise<void> {
  const isUnrecorded = ({ node, terms }: SimHost): boolean =>
    node?.context.agreement.site.state.hosts[terms.id] === undefined
  if (!chain.shops.up().some(isUnrecorded)) return
  for (const problem of await chain.problemsAt(officeOf(chain)))
    if (problem.kind === 'lost-group') await takeAdvice(chain, problem)
  await until(chain, ADVICE_MS.all, () => !chain.shops.up().some(isUnrecorded))
}

async function takeAdvice(chain: Chain, { next: [program, ...words], on, text }: ProblemView): Promise<void> {
  const at = chain.shops.up().find(({ terms }) => terms.name === on.split('/').at(-1)) ?? officeOf(chain)
  const command = commandOf(words)
  if (command?.name === 'raft recover')
    return recoverLog(
      chain.shops,
      at,
      words.includes('--group') ? (words[words.indexOf('--group') + 1] ?? '') : MESH_GROUP,
    )
  // Other commands that act directly on a host are skipped, because they would act on the real machine that runs the
  // simulation.
  if (program !== 'godwit' || command?.worksOn !== undefined) return
  const vm = chain.shops.vmAt(words[2] ?? '')
  if (vm !== undefined && /--rpo [^0]|--failover manual/.test(words.join(' ')) && canBeArmed(chain.shops, vm))
    chain.flag('no way out', vm.address, `status advises to give up protection that it can have: ${text}`)
  const filled = words.map((word) => word.replace('NAME=file:PATH', 'pay=env:PAY'))
  await type(chain, at, { words: takes(words, '--yes') ? [...filled, '--yes'] : filled })
}

/** Starts a guest on each disk and volume that no guest is using, so that the data checker sees them all. */
async function readEverything(chain: Chain): Promise<void> {
  const { data, shops } = chain
  const sinceMs = shops.world.nowMs
  // The disks of a VM for which a violation was already reported are skipped, because that VM may not start at all.
  const unseen = () =>
    data
      .unseenSince(sinceMs)
      .filter(({ vm }) => chain.findings.every(({ subject }) => subject !== shops.vms().get(vm)?.address))
  await endDrains(chain)
  await chain.terminals.sleep(POLL_MS)
  const sites = [...new Set(shops.up().map(({ terms }) => terms.site))]
  let round = 0
  await until(chain, READ_MS, async () => {
    // Each round tries another site, because the VM's placement rules may make a site refuse the fork, the new VM that
    // replaces the lost one.
    const forkSite = sites[round++ % sites.length]
    const others = round > 1 ? await otherNames(chain) : undefined
    const lines = unseen().flatMap(({ vm, ...last }) => {
      const places = placesOf(chain, vm, last)
      const { site, volume: own } = places[(round - 1) % places.length] ?? last
      const volume = others?.get(`${site}/${own}`) ?? own
      const free = shops.stateOf(site)?.volumes?.find(({ name }) => name === volume)
      const named = shops
        .vms()
        .values()
        .find((each) => each.site === site && volume !== undefined && volumeIn(each.record, volume))
      // A volume that its site no longer knows has left with its VM, perhaps under another name.
      const holder = named ?? (free === undefined ? shops.vms().get(vm) : undefined)
      // A VM and its fork cannot run at the same time, so the other of the two is stopped first if it runs.
      const reader = holder?.id ?? free?.lostWith?.vm
      const twin = shops
        .guests()
        .find((guest) => reader && guest.vm !== reader && isSameMachine(guest.vm, reader))
      if (twin !== undefined) return `vm stop ${twin.vm} --kill`
      if (holder?.spec.barred !== undefined) return `vm set ${holder.address} --no-barred`
      if (holder !== undefined) return `vm restart ${holder.address} --kill`
      // The manual says to use a fork to reach a volume that only the standby of a dead host has.
      if (free?.lostWith !== undefined && shops.dead.has(shops.hostOf(free.host) as SimHost))
        return `vm failover ${free.lostWith.vm} --as read-${volume} --to ${forkSite} --force --yes`
      const disks = [{ image: 'base' }, { volume, sizeMiB: 1 }]
      return free === undefined
        ? []
        : `vm create --site ${site} ${piped({ name: `read-${volume}`, disks, project: free.project || undefined })}`
    })
    await Promise.all([...new Set(lines)].map((line) => type(chain, officeOf(chain), line)))
    if (unseen().length > 0 && chain.findings.length === 0) await followAdvice(chain)
    return unseen().length === 0
  })
  for (const disk of unseen())
    chain.flag('last copy', `${disk.site}/${disk.name}`, `no guest can read its ${nameOf(disk)}`)
}

/** Maps the `site/name` of each lost volume to the volume in which `volume list` says to look for its data. */
async function otherNames(chain: Chain): Promise<Map<string, string | undefined>> {
  const { out } = await chain.terminals.type(officeOf(chain), ['volume', 'list', '--json'])
  const { items = [] } = JSON.parse(out || '{}') as { items?: VolumeView[] }
  return new Map(
    items.map(({ name, site, why }) => [`${site}/${name}`, /in the volume ([\w-]+)/.exec(why)?.[1]]),
  )
}

type VolumeLocation = { readonly site: string; readonly volume: string | undefined }

/**
 * Returns the sites and names under which a volume may be now, the most likely first. It may have moved to another site
 * with its VM, been renamed, and been detached there before any guest used it. The VM may have moved on since.
 */
function placesOf({ data, shops }: Chain, vm: string, last: VolumeLocation): VolumeLocation[] {
  const home = data.siteOf(vm) ?? last.site
  const { volume } = last
  const namesAt = (at: string): string[] => shops.stateOf(at)?.volumes?.map(({ name }) => name) ?? []
  if (volume === undefined || namesAt(last.site).includes(volume)) return [last]
  const foundAt = (site: string): VolumeLocation[] =>
    namesAt(site)
      .filter((name) => site !== last.site && `${name}-`.startsWith(`${volume}-`))
      .map((name) => ({ site, volume: name }))
  const [first = last, ...more] = foundAt(home)
  return [first, ...more, ...shops.sites.filter((site) => site !== home).flatMap(foundAt)]
}

async function endDrains(chain: Chain): Promise<void> {
  const office = officeOf(chain)
  for (const { draining, name } of Object.values(office.node?.context.agreement.mesh.state.peers ?? {}))
    if (draining) await type(chain, office, `peer drain ${name} --undo`)
}

function explained({ vm: { host, id }, what }: Ailment): string {
  const view = host.node?.context.vms.view(id)
  return `${what} (${host.terms.name}: ${view?.state} ${view?.why})`
}

async function type(chain: Chain, at: SimHost, line: Line | string): Promise<void> {
  const [, verb, name = ''] = (typeof line === 'string' ? lineOf(line) : line).words
  // The refusal of a locked VM's deletion names this command.
  if (verb === 'delete' && chain.shops.vmAt(name)?.spec.deletionLock)
    await type(chain, at, `vm set ${name} --no-deletion-lock`)
  await Promise.race([chain.type(at, line), chain.terminals.sleep(ADVICE_MS.each)])
}
