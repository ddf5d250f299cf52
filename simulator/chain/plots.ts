/**
 * Plays *plots*: long sequences on one VM that independent random commands seldom produce. The VM is protected, then
 * changed, and then hit by an *upset* that gives it other disks or another host. Every change is combined with every
 * upset, before or after the change has reached the guest, and whether or not the standby has learnt of it.
 */
import { armedIn } from '../../node/state/site-leases.ts'
import { SITE_TAKE_OVERDUE_MS } from '../../protocols/limits.ts'
import type { SimHost } from '../host.ts'
import type { Random } from '../random.ts'
import { OFFICE, PLACES, type Shops, type Vm } from './shops.ts'

/**
 * The helpers with which a plot (a scripted sequence of commands and faults) acts on the simulation. week.ts provides
 * them.
 */
export type Stage = {
  readonly shops: Shops
  readonly dice: Random
  /** Returns the VM as its site's log currently records it. */
  readonly vm: () => Vm
  /** The VM's `site/name` when the scripted sequence began. */
  readonly name: string
  readonly fresh: (prefix: string) => string
  readonly revision: (image: string) => string
  readonly type: (line: string, at?: SimHost) => Promise<void>
  /** Types the command `first`, and types other commands one after another while a peer works on it. */
  readonly race: (first: string, other: (turn: number) => string) => Promise<void>
  /**
   * Injects a fault into a host.
   * @returns A function that ends the fault early.
   */
  readonly strike: (host: SimHost, fault: string, forMs: number) => () => void
  /** Waits for `ms`, or until `isOver` returns true. */
  readonly wait: (ms: number, isOver?: () => boolean) => Promise<void>
}

type Act = (stage: Stage) => Promise<void>
type Protection = 'none' | 'snapshot' | 'replica' | 'far-replica' | 'copy' | 'armed' | 'site-armed'
type Upset = { readonly after: readonly Protection[]; readonly act: Act; readonly mayBeStale?: true }

/** The time by which Godwit considers a silent host lost. */
const LOST_MS = 28_000
const OUTAGE_MS = 45_000
/** The time allowed for a standby copy to get in sync, or for a fleet's revision to arrive. */
const SETTLING_MS = 20_000
const SNAPSHOT = 's0'

/** @param losesSite Whether the VM fails over to the office, in place of an upset that the dice choose. */
export async function playPlot(stage: Stage, losesSite: boolean): Promise<void> {
  const { dice, name, shops, strike, type, vm, wait } = stage
  const { isOfFleet } = vm()
  const [changeName, change] = dice.pick(Object.entries(isOfFleet ? UPDATES : CHANGES))
  const upsets = losesSite ? LOSS_OF_SITE : UPSETS
  const [upsetName, upset] = dice.pick(Object.entries(isOfFleet ? IN_THE_SITE : upsets))
  const protection = dice.pick(upset.after)
  shops.world.record(`plot on ${name}: ${protection}, ${changeName}, ${upsetName}`)

  const isInSync = (): boolean => {
    const state = vm().record.pair?.state
    if (protection === 'armed') return state === 'armed'
    if (protection === 'site-armed')
      return vm().host.node?.context.pairs.siteHost.markOf(vm().id)?.state === 'armed'
    return protection !== 'copy' || (state !== undefined && state !== 'behind')
  }
  if (protection !== 'none') await type(PROTECTIONS[protection](stage))
  await wait(4_000)
  await wait(SETTLING_MS, isInSync)

  const standby = upset.mayBeStale && dice.chance(0.7) ? shops.hostOf(vm().record.pair?.standby) : undefined
  const bringBack = standby && strike(standby, 'power-cut', OUTAGE_MS)
  if (standby !== undefined) await wait(SETTLING_MS, () => !isInSync())
  await change(stage)
  if (!isOfFleet && dice.chance(protection === 'armed' ? 0.3 : 0.6)) await type(`vm restart ${name}`)
  await wait(protection === 'armed' ? dice.pick([1_000, 9_000, 9_000]) : 1_000)
  if (standby === undefined && dice.chance(0.8)) await wait(SETTLING_MS, isInSync)
  bringBack?.()
  await upset.act(stage)
}

/**
 * Lets the log of a site with two hosts grow while one host is off. The other host then dies, and the first returns with
 * its older log. The ending sends a spare or recovers the log.
 */
export async function outgrowHost(
  site: string,
  stage: Pick<Stage, 'fresh' | 'shops' | 'strike' | 'type' | 'wait'>,
): Promise<void> {
  const { fresh, shops, strike, type, wait } = stage
  await wait(SETTLING_MS)
  const leader = shops.up(site).find(({ node }) => node?.context.agreement.site.role === 'leader')
  const other = shops.up(site).find((host) => host !== leader)
  if (leader === undefined || other === undefined || shops.dead.size > 0) return
  const name = fresh('late')
  const bringBack = strike(other, 'power-cut', 2 * OUTAGE_MS)
  await type(`vm create ${name} --host ${leader.terms.name} --image base`, leader)
  await type(`vm protect ${site}/${name} --replica ${OFFICE} --rpo 2m --failover manual --yes`, leader)
  await wait(SETTLING_MS)
  strike(leader, 'death', OUTAGE_MS)
  bringBack()
}

const PROTECTIONS: Readonly<Record<Exclude<Protection, 'none'>, (stage: Stage) => string>> = {
  snapshot: ({ name }) => `vm snapshot create ${name} ${SNAPSHOT}`,
  replica: ({ name, vm }) =>
    `vm protect ${name} --replica ${vm().site} --rpo 2m --failover manual --no-standby --yes`,
  'far-replica': ({ name }) =>
    `vm protect ${name} --replica ${OFFICE} --rpo 2m --failover manual --no-standby --yes`,
  copy: ({ name }) => `vm protect ${name} --rpo 0 --failover manual --detach --yes`,
  armed: ({ name }) => `vm protect ${name} --rpo 0 --failover automatic --detach --yes`,
  'site-armed': ({ name }) =>
    `vm protect ${name} --replica ${OFFICE} --rpo 30s --failover site --detach --yes`,
}

const attach: Act = ({ fresh, name, type }) => type(`vm set ${name} --volume ${fresh('v')}`)
const detach: Act = ({ name, type, vm }) =>
  type(`vm set ${name} --remove-volume ${vm().spec.disks.find(({ volume }) => volume)?.volume}`)

/** The changes that a scripted sequence can make to a VM, which must have a volume. */
const CHANGES: Readonly<Record<string, Act>> = {
  attach,
  detach,
  async swap(stage) {
    await detach(stage)
    await stage.type(`vm restart ${stage.name}`)
    await attach(stage)
  },
  async 'two backup rules at once'({ dice, name, shops, type }) {
    await Promise.all(
      PLACES.map((place) =>
        type(`vm backup ${name} --to ${place} --plain --every 2m --yes`, dice.pick(shops.cluster.hosts)),
      ),
    )
  },
  async 'image of its host alone'({ dice, fresh, name, type, vm }) {
    const image = fresh('i')
    await type(`image import ${image} /rare`, vm().host)
    await type(`vm set ${name} ${dice.pick(['--cdrom', '--add-disk'])} ${image}`)
  },
  async 'port that the other hosts use'({ fresh, name, shops, type, vm }) {
    for (const host of shops.up(vm().site))
      if (host !== vm().host)
        await type(`vm create ${fresh('web')} --host ${host.terms.name} --image base --forward 8443:443`)
    await type(`vm set ${name} --forward 8443:443`)
  },
}

/** The updates that a scripted sequence can make to the fleet's VM at the pilot site, which is the rollout's first wave. */
const UPDATES: Readonly<Record<string, Act>> = {
  async 'broken revision'({ revision, shops, type, vm, wait }) {
    await type(revision('broken'))
    await wait(SETTLING_MS, () => vm().host.disks.isBroken(vm().id) && shops.guestOf(vm()) !== undefined)
  },
  async 'update that has just begun'({ dice, revision, type, vm, wait }) {
    await type(revision(dice.pick(['system-2', 'broken'])))
    await wait(SETTLING_MS, () => vm().record.renewal !== undefined)
  },
}

/**
 * Returns an action that injects one of the faults into the VM's host, and types the command once the host counts as
 * lost.
 */
const lose =
  (faults: readonly string[], line?: (stage: Stage) => string): Act =>
  async (stage) => {
    stage.strike(stage.vm().host, stage.dice.pick(faults), OUTAGE_MS)
    await stage.wait(LOST_MS)
    if (line !== undefined) await stage.type(line(stage))
  }

const IN_THE_SITE: Readonly<Record<string, Upset>> = {
  restore: {
    after: ['snapshot'],
    act: ({ name, race }) =>
      race(
        `vm snapshot restore ${name} ${SNAPSHOT} --yes`,
        (turn) => `vm protect ${name} --every ${30 + turn}s`,
      ),
  },
  takeover: { after: ['armed'], act: lose(['power-cut', 'death']) },
  'forced failover': {
    after: ['copy', 'copy', 'replica'],
    mayBeStale: true,
    act: lose(['power-cut'], ({ name }) => `vm failover ${name} --force --yes`),
  },
}

const LOSS_OF_SITE: Readonly<Record<string, Upset>> = {
  'takeover by another site, and return': {
    after: ['site-armed'],
    async act({ dice, shops, strike, type, vm, wait }) {
      const { host, site } = vm()
      const forMs = dice.pick([LOST_MS + 7_000, OUTAGE_MS + 15_000, OUTAGE_MS + 15_000])
      strike(host, dice.pick(['blackout', 'line-down']), forMs)
      await wait(forMs + SETTLING_MS)
      await type(`site return ${site}`, shops.cluster.host(`${OFFICE}-1`))
    },
  },
  'broken path to the holder, which may lead the mesh': {
    after: ['site-armed'],
    async act({ dice, shops, strike, type, vm, wait }) {
      const { host, site } = vm()
      if (dice.chance(0.7)) await type(`raft transfer --to ${OFFICE}-1`, shops.cluster.host(`${OFFICE}-1`))
      strike(host, 'broken-path', OUTAGE_MS)
      await wait(OUTAGE_MS + SETTLING_MS)
      // Another fault may have led to a takeover meanwhile.
      if (vm().site !== site) await type(`site return ${site}`, shops.cluster.host(`${OFFICE}-1`))
    },
  },
  'loss of its site and of the holder, which returns first': {
    after: ['site-armed'],
    async act({ shops, strike, type, vm, wait }) {
      const { host, id, site } = vm()
      const mesh = host.node?.context.agreement.mesh.state
      const holder = shops.hostOf(mesh && armedIn(mesh, id)?.holder)
      const overdueMs = SITE_TAKE_OVERDUE_MS + LOST_MS
      strike(host, 'blackout', overdueMs + OUTAGE_MS + SETTLING_MS)
      if (holder !== undefined) strike(holder, 'power-cut', overdueMs + 5_000)
      await wait(overdueMs)
      await type(
        'status',
        shops.up().find((each) => !shops.away.has(each)),
      )
      await wait(OUTAGE_MS + 2 * SETTLING_MS)
      await type(`site return ${site}`, shops.cluster.host(`${OFFICE}-1`))
    },
  },
}

const UPSETS: Readonly<Record<string, Upset>> = {
  ...IN_THE_SITE,
  'short outage': { after: ['armed'], act: lose(['power-cut', 'cable']) },
  'move to another site': {
    after: ['none', 'snapshot', 'copy'],
    act: ({ dice, name, type }) =>
      type(`vm move ${name} --to ${OFFICE} --mode ${dice.pick(['cold', 'cold', 'auto'])} --yes`),
  },
  'evacuation of its site, and return': {
    after: ['none', 'far-replica', 'far-replica', 'copy'],
    async act({ dice, shops, strike, type, vm, wait }) {
      const { host, site } = vm()
      const office = shops.cluster.host(`${OFFICE}-1`)
      await type(`site evacuate ${site} --to ${OFFICE}`, office)
      if (dice.chance(0.5)) strike(host, dice.pick(['blackout', 'line-down']), LOST_MS)
      await wait(OUTAGE_MS)
      await type(`site return ${site}`, office)
    },
  },
  'deletion without its host': {
    after: ['copy'],
    act: lose(
      ['death', 'death', 'power-cut'],
      ({ dice, name }) => `vm delete ${name} --force ${dice.pick(['', '--purge'])} --yes`,
    ),
  },
  'deletion, and undelete': {
    after: ['snapshot', 'far-replica', 'armed'],
    async act({ dice, name, strike, type, vm, wait }) {
      const { host } = vm()
      await type(`vm delete ${name} --yes`)
      if (dice.chance(0.5)) strike(host, 'power-cut', 5_000)
      await wait(dice.pick([0, LOST_MS]))
      await type(`vm undelete ${name}`)
      await type(`vm start ${name}`)
    },
  },
  'recovery of its site': {
    after: ['far-replica'],
    async act({ dice, name, shops, strike, type, vm, wait }) {
      const { host, site } = vm()
      strike(host, dice.pick(['blackout', 'line-down']), OUTAGE_MS + 5_000)
      await wait(OUTAGE_MS)
      if (dice.chance(0.4))
        await type(`vm failover ${name} ${dice.pick(['--force', `--as ${name}-fork`])} --yes`)
      // An operator behind the cut believes that the office is lost.
      if (shops.up(site).includes(host))
        await type(`site recover ${OFFICE} --to ${site} --force --recover-mesh --yes`, host)
      await type(`site recover ${site} --to ${OFFICE} --force --yes`)
    },
  },
}
