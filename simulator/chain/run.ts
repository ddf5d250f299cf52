/**
 * The scenario `chain`: an office and its shops with every feature at once (docs/internals/testing.md).
 *
 *   the mesh forms ──▶ a week, drawn by the seed (week.ts) or read from a script ──▶ the ending (ending.ts)
 *
 * Each seed plays two plots (plots.ts). In every third seed a fleet of hosts upgrades the shops meanwhile, in half of those
 * after a release that does not start (upgrades.ts). In every fifth seed the only box of a shop is stolen. In another fifth,
 * the log of a shop grows while one of its two hosts is off, and the other host then dies.
 *
 * Seeds with limited shops end with a theft, a fire or a new address of the office, or with the loss and return of one of two
 * trusted sites. Seeds with trusted shops end by making true what users were told (claims/).
 *
 * A seed that fails reports one of these rules:
 *
 *   lost write, blank disk,   a guest finds the last acknowledged stamp on each disk and volume, and its TPM has its keys
 *     data of another
 *   last copy                 data goes only by a command that says so, or with a dead host that alone had it
 *   lost point                a host has every chunk of the points that it lists, and drops no point early
 *   not purged                in the end no host has disks or snapshots of a purged VM, unless a lost volume needs them
 *   log is stuck              in the end every log accepts a write, and hosts without a metered line catch up
 *   unasked change,           a command changes only what it names, and after exit status 0 it has happened
 *     false success
 *   applied change undone     a recovery of a site's log takes back nothing that the VM's host has applied
 *   runs twice                no two guests have one VM id or MAC address, unless an operator has forced that
 *   older log                 a recovered log has each VM that the newest copy on a running peer had
 *   runs barred               no guest starts while its spec bars it
 *   id for a name             no message names a peer by its id
 *   advice crosses trust      no advice sends a site's data to a limited site that the operator has not named
 *   broken revision spreads   a revision that fails its checks stays in the first wave
 *   needs a visit             every upgrade of a host ends on a working release, and every shop finds its new office
 *   bug, exception            no peer logs a bug or ends
 *   status is silent          `status` names each VM that is not as wanted, at the office and at its site
 *   no way out                the commands that `status` advises repair each of those VMs
 *   slow is broken            while a site's leader has a tenth of a core, commands succeed, with 4 elections at most
 *   frozen in reach           one broken path freezes no guest whose site still reaches the mesh's majority
 *   armed in vain             after a takeover the VM runs
 *   false claim               what users are told about a calm mesh comes true
 */
import { mkdtempSync, rmSync, writeFileSync } from 'node:fs'
import { tmpdir } from 'node:os'
import { join } from 'node:path'
import { must } from '../../protocols/outcome.ts'
import { STARVED } from './coverage.ts'
import { mergeMomentsOf } from '../merge-moments.ts'
import { stackOf, Violation } from '../scenario.ts'
import { SIGNING_KEY } from '../upgrades.ts'
import { World } from '../world.ts'
import { Chain, type Finding } from './chain.ts'
import type { Claim, Lie } from './claims/told.ts'
import { ending } from './ending.ts'
import type { Step } from './script.ts'
import { OFFICE, PLACES, sourceOf } from './shops.ts'
import { KEY_FILE } from './upgrades.ts'
import { Week } from './week.ts'

export type ChainOptions = {
  readonly shops: number
  /** A script to replay instead of the random commands and faults that the seed would generate. */
  readonly script?: readonly Step[] | undefined
  readonly isTraced?: boolean
  readonly lie?: Lie
}

export type ChainReport = {
  readonly seed: number
  readonly ok: boolean
  readonly hash: string
  readonly findings: readonly Finding[]
  readonly atMs: number
  readonly cpuMs: number
  readonly counts: {
    readonly commands: number
    readonly succeeded: number
    readonly faults: number
    readonly writes: number
    readonly merges: number
  }
  /** How often each kind of claim was put to the test. */
  readonly claims: Readonly<Record<Claim, number>>
  /** The operations, spec keys and moments of a disk merge that the run has covered (coverage.ts). */
  readonly reached: readonly string[]
  /** The commands and faults of the run if it has failed, and otherwise an empty list. */
  readonly script: readonly Step[]
  readonly trace: readonly string[]
}

/** The virtual time at which commands and faults begin, unless the mesh takes longer to form. */
const OPENING_MS = 20_000
/** The limit on a run's virtual time, far more than its commands and all waits of its final phase need. */
const RUN_MS_MAX = 3_600_000
const TRACE_LINES_MAX = 100_000

export async function runChain(
  { isTraced = false, lie, script, shops }: ChainOptions,
  seed: number,
  cpuMs: () => number,
): Promise<ChainReport> {
  const before = cpuMs()
  const world = new World(seed, TRACE_LINES_MAX)
  const folder = mkdtempSync(join(tmpdir(), 'godwit-chain-'))
  writeFileSync(join(folder, KEY_FILE), SIGNING_KEY)
  const chain = new Chain(world, shops, folder, lie)
  let week = chain.script
  const play = async (): Promise<void> => {
    await prepare(chain)
    await (script === undefined ? new Week(chain).live() : replay(chain, script))
    week = [...week]
    world.record('the week is over')
    await ending(chain)
  }
  try {
    await chain.terminals.drive(play(), RUN_MS_MAX, () => chain.check())
  } catch (error) {
    if (error instanceof Violation) chain.flag(error.rule, 'mesh', error.message)
    else chain.flag('exception', 'mesh', stackOf(error))
  }
  rmSync(folder, { recursive: true })
  const ok = chain.findings.length === 0
  const faults = week.filter((step) => 'fault' in step).length
  const commands = week.length - faults
  const succeeded = chain.orders.all.slice(0, commands).filter(({ end }) => end === 'done').length
  const { hosts } = chain.shops.cluster
  const merges = hosts
    .map(({ disks }) => disks.shelf.merges)
    .reduce((sum, { copies, vms }) => sum + copies + vms, 0)
  return {
    seed,
    ok,
    hash: world.hash(),
    findings: chain.findings,
    atMs: Math.round(world.nowMs),
    cpuMs: Math.round(cpuMs() - before),
    counts: { commands, succeeded, faults, writes: chain.data.writes, merges },
    claims: chain.told.tried,
    reached: [
      ...chain.coverage.reached,
      ...mergeMomentsOf(hosts),
      ...(hosts.some(({ hypervisor }) => hypervisor.host.starved > 0) ? [STARVED] : []),
    ],
    script: ok ? [] : week,
    trace: isTraced ? world.trace.filter((line) => !line.includes(' net ')) : [],
  }
}

/** Forms the mesh, and sets up the images, labels, project, network and repositories on which every script can rely. */
async function prepare({
  coverage,
  shops: { areLimited, cluster, sites, world },
  terminals,
}: Chain): Promise<void> {
  const type = async (site: string, line: string): Promise<void> => {
    const { code, err, exchanges } = await terminals.type(cluster.host(`${site}-1`), line.split(' '))
    coverage.typed(exchanges, code)
    if (code !== 0) throw new Error(`${line}: ${err}`)
  }
  const imported = (site: string, names: readonly string[]): Promise<void>[] =>
    names.map((name) => type(site, `image import ${name} ${sourceOf(name)}`))
  await terminals.wait((done) => cluster.form(done))
  await terminals.sleep(OPENING_MS / 2)
  await Promise.all([
    ...sites.flatMap((site) =>
      imported(site, ['base', 'disc', 'system-1', 'kernel-x86-64', 'app-1', 'app-2']),
    ),
    ...imported(OFFICE, ['system-2', 'system-3', 'broken']),
    ...cluster.hosts.map(({ terms }) => type(terms.site, `peer label ${terms.name} floor=shop`)),
    type(OFFICE, 'project create retail --cpus 1000'),
    type(OFFICE, 'network create shop --subnet 10.177.0.0/16'),
  ])
  if (areLimited)
    for (const line of ['site limit --all --yes', 'site grant --all --network shop']) await type(OFFICE, line)
  for (const path of PLACES)
    cluster.ask(
      cluster.host(`${OFFICE}-1`),
      'backup.open',
      { path, plain: true, allowsSecrets: true, writes: true, isNew: true },
      must,
    )
  await terminals.sleep(OPENING_MS - world.nowMs)
}

async function replay(chain: Chain, script: readonly Step[]): Promise<void> {
  const { cluster, world } = chain.shops
  for (const step of script) {
    if (step.atMs > world.nowMs) await chain.terminals.sleep(step.atMs - world.nowMs)
    if ('fault' in step) chain.strike(cluster.host(step.host), step.fault, step.forMs)
    else void chain.type(cluster.host(step.host), step)
  }
  const endMs = Math.max(0, ...script.map((step) => step.atMs + ('fault' in step ? step.forMs : 0)))
  await chain.terminals.sleep(endMs - world.nowMs)
}
