/** The days of a week. Each begins with a healthy chain, and repairs the hardware that it breaks. What is left is for `status` to advise. */
import assert from 'node:assert/strict'
import { writeFileSync } from 'node:fs'
import { join } from 'node:path'
import type { Random } from '../../../simulator/random.ts'
import { checkBulk, writePastMerge } from './bulk.ts'
import { type Chain, RPO_MS, SHOPS } from './chain.ts'
import { sparing } from './checks.ts'
import { PILOT, publish, untilRolledOut, update } from './fleet.ts'
import type { Host, Shop } from './hosts.ts'
import type { Moment } from './ledger.ts'
import { followAdvice, harmsOf, untilWarned } from './status.ts'
import { untilUpgraded, upgradeHosts } from './upgrades.ts'

type Day = (chain: Chain, dice: Random) => Promise<void>
type Replace = (chain: Chain, lost: Host) => Promise<void>
type ShopDay = (chain: Chain, shop: Shop, dice: Random) => Promise<void>

const ARMED: readonly Shop[] = ['harbour']
/** The time of a point is read a moment before or after its disks are fixed. */
const POINT_MS = 3_000

export const DAYS: Readonly<Record<string, Day>> = {
  'broken update': atOneOf([PILOT], breakUpdate),
  'power cut, takeover and update': inTurn(atOneOf(ARMED, cutPower), update),
  'cut link, and a pulled cable': inTurn(cutLink, followAdvice, atOneOf(ARMED, pullCable)),
  'drain and move': atOneOf(ARMED, drain),
  'snapshot and restore': atOneOf(SHOPS, restoreSnapshot),
  'restore of a backup, and prune': inTurn(atOneOf(SHOPS, restoreBackup), atOneOf(SHOPS, prune)),
  'upgrade of the hosts': (chain, dice) => sparing(chain, SHOPS, () => upgradeHosts(chain, dice)),
  'lost boxes': loseBoxes,
}

function inTurn(...parts: Day[]): Day {
  return async (chain, dice) => {
    for (const part of parts) await part(chain, dice)
  }
}

/** Draws a shop. The others must stay as they are. */
function atOneOf(shops: readonly Shop[], day: ShopDay): Day {
  return (chain, dice) => {
    const shop = dice.pick(shops)
    chain.note(`${day.name} at ${shop}`)
    return sparing(chain, othersOf(shop), () => day(chain, shop, dice))
  }
}

async function breakUpdate(chain: Chain, pilot: Shop): Promise<void> {
  const { boot, release: good } = chain.lastSale(pilot)
  const broken = await publish(chain, 'broken')
  const { code } = await chain.attempt(['fleet', 'status', 'till', '--wait'])
  assert.equal(code, 1, `${broken} was not withdrawn`)
  await chain.untilSale(pilot, `with ${good} again`, (sale) => sale.release === good && sale.boot !== boot)
  await followAdvice(chain)
}

/** Kills the peers of the office and of one till, as that till shuts down for its update. */
export async function killDuringUpdate(chain: Chain, dice: Random): Promise<void> {
  const { mesh, office } = chain.hosts
  const shop = dice.pick(SHOPS)
  const release = await publish(chain, 'good')
  await chain.until(() => {
    const sale = chain.lastSale(shop)
    const hasBegun = sale.release === release || Date.now() - sale.acknowledgedMs > 3_000
    return hasBegun ? [] : [`${shop} does not begin its update`]
  })
  for (const { name, peer } of [chain.hostOf(shop), office]) {
    chain.note(`kill -9 of the peer on ${name}`)
    await mesh.kill(peer)
    await mesh.up(peer)
  }
  await untilRolledOut(chain, release)
}

async function cutPower(chain: Chain, shop: Shop): Promise<void> {
  const host = await mergedHost(chain, shop)
  await chain.hosts.cutPower(host)
  await untilTakenFrom(chain, shop, host)
  await chain.hosts.boot(host)
  await chain.until(() => harmsOf(chain, shop))
}

/** The cashier of that host goes on, so its guest has to be frozen before the standby starts. */
async function pullCable(chain: Chain, shop: Shop): Promise<void> {
  const host = await mergedHost(chain, shop)
  await chain.hosts.cable(host, 'down')
  await untilTakenFrom(chain, shop, host)
  await chain.hosts.cable(host, 'up')
}

/** The shop sells on, and the office must not take its till for gone. */
function cutLink(chain: Chain, dice: Random): Promise<void> {
  const shop = dice.pick(SHOPS)
  return sparing(chain, SHOPS, async () => {
    chain.note(`the link of ${shop} is cut`)
    await chain.hosts.lab.down(shop)
    await untilWarned(chain, shop)
    const { code, err } = await chain.attempt(['backup', 'restore', chain.place, `${shop}/till`, '--yes'])
    assert(code === 4 && err.includes('cut off'), `a restore without ${shop} exits with ${code}: ${err}`)
    await chain.untilSale(shop)
    await chain.hosts.lab.up(shop)
  })
}

async function drain(chain: Chain, shop: Shop, dice: Random): Promise<void> {
  const { name, port } = chain.hostOf(shop)
  const { boot } = chain.lastSale(shop)
  await chain.type(`peer drain ${name} --move-vms`, anyHost(chain, shop, dice))
  await chain.untilSale(shop, `without ${name}`, (sale) => sale.port !== port)
  assert.equal(chain.lastSale(shop).boot, boot, 'the drain has restarted the guest')
  await chain.type(`peer drain ${name} --undo`, anyHost(chain, shop, dice))
  await chain.until(() => harmsOf(chain, shop))
  const mode = dice.pick(['live', 'cold'])
  await chain.type(`vm move ${shop}/till --to ${name} --mode ${mode}`, anyHost(chain, shop, dice))
  await chain.untilSale(shop, `on ${name}`, (sale) => sale.port === port)
}

/** All shops get a snapshot of the same name. */
async function restoreSnapshot(chain: Chain, shop: Shop, dice: Random): Promise<void> {
  const moment = await saveAll(chain, shop, (vm) => `vm snapshot create ${vm} noon`)
  const { boot } = chain.lastSale(shop)
  await chain.type(`vm snapshot restore ${shop}/till noon --yes`, anyHost(chain, shop, dice))
  await untilBack(chain, shop, moment, boot)
  for (const each of SHOPS) await chain.type(`vm snapshot delete ${each}/till noon --yes`)
}

async function restoreBackup(chain: Chain, shop: Shop): Promise<void> {
  const { fromMs, untilMs } = await saveAll(chain, shop, (vm) => `vm backup ${vm} --to ${chain.place}`)
  const { boot } = chain.lastSale(shop)
  await chain.type(`backup restore ${chain.place} ${shop}/till --yes`)
  // The schedule may have made a newer one.
  const scheduled = (await chain.backups(shop)).filter(({ isScheduled }) => isScheduled)
  const newestMs = Math.max(untilMs, ...scheduled.map(({ at }) => Date.parse(at) + POINT_MS))
  await untilBack(chain, shop, { fromMs, untilMs: newestMs }, boot)
}

/** Every till has several backups by now. */
async function prune(chain: Chain, shop: Shop): Promise<void> {
  const before = await chain.backups(shop)
  await chain.type(`backup prune ${chain.place} ${shop}/till --keep 1s --yes`)
  const left = (await chain.backups(shop)).map(({ id }) => id)
  assert(left.length > 0, 'the newest backup was pruned')
  assert(!left.includes(before[0]?.id ?? ''), 'the oldest backup was not pruned')
  for (const host of chain.hosts.running()) await chain.type('image prune --yes', host)
  await chain.type(`backup verify ${chain.place}`)
}

/** One shop gets a spare, and the other a plain new box. */
async function loseBoxes(chain: Chain, dice: Random): Promise<void> {
  const [first, second] = dice.shuffle([plugSpare, addBox]) as [Replace, Replace]
  await sparing(chain, ['kiosk'], () => loseHost(chain, 'harbour', first))
  await untilUpgraded(chain)
  await followAdvice(chain)
  await sparing(chain, ['harbour'], () => loseOnlyHost(chain, 'kiosk', second))
}

async function loseHost(chain: Chain, shop: Shop, replace: Replace): Promise<void> {
  const host = await mergedHost(chain, shop)
  await chain.hosts.cutPower(host)
  await untilTakenFrom(chain, shop, host)
  await replace(chain, host)
}

/** The till has to return with all rows of its replica. After the box is replaced, only commands that `status` advises are typed. */
async function loseOnlyHost(chain: Chain, shop: Shop, replace: Replace): Promise<void> {
  const host = await mergedHost(chain, shop)
  const till = await chain.till(shop)
  const replicaMs = async (): Promise<number> => {
    const replicas = await chain.ask(chain.hosts.office, 'replica.list')
    return Date.parse(replicas?.find(({ vm }) => vm === till?.id)?.newest ?? '')
  }
  const mergedMs = Date.now()
  await chain.until(async () =>
    (await replicaMs()) > mergedMs ? [] : [`${shop}/till has no replica since its merge`],
  )
  const { boot } = chain.lastSale(shop)
  const lostMs = Date.now()
  await chain.hosts.cutPower(host)
  await untilWarned(chain, shop)
  const fromMs = (await replicaMs()) - POINT_MS
  assert(
    lostMs - fromMs <= RPO_MS + POINT_MS,
    `the replica is ${lostMs - fromMs} ms old, which breaks its rpo`,
  )
  await replace(chain, host)
  await followAdvice(chain)
  await untilBack(chain, shop, { fromMs, untilMs: Infinity }, boot)
  await checkBulk(chain, shop)
}

/** The spare joins with a token file on its disk, so every command is typed at the office. */
async function plugSpare(chain: Chain, lost: Host): Promise<void> {
  const { hosts } = chain
  const spare = await hosts.add(lost.site, lost.port, lost)
  const token = await chain.type(`token create --replaces ${lost.site}/${lost.name} --force --yes`)
  writeFileSync(join(spare.disk.folder, 'token'), token)
  hosts.mesh.launch(spare.peer)
  await chain.untilSale(lost.site as Shop)
}

async function addBox(chain: Chain, lost: Host): Promise<void> {
  const host = await chain.hosts.add(lost.site, lost.port)
  await chain.type('join', host, await chain.type(`token create --site ${lost.site} -q`))
  await chain.hosts.mesh.up(host.peer)
  await chain.type(`peer remove ${lost.site}/${lost.name} --force --yes`)
}

/** Makes a point of a shop's till, and then newer ones of its namesakes. @returns The moment of the first. */
async function saveAll(chain: Chain, shop: Shop, lineFor: (vm: string) => string): Promise<Moment> {
  const fromMs = Date.now()
  await chain.type(lineFor(`${shop}/till`))
  const untilMs = Date.now()
  for (const other of othersOf(shop)) await chain.type(lineFor(`${other}/till`))
  await chain.untilSale(shop)
  return { fromMs, untilMs }
}

async function untilBack(chain: Chain, shop: Shop, moment: Moment, boot: string): Promise<void> {
  await chain.untilSale(shop, 'from its restored disks', (sale) => sale.boot !== boot)
  chain.ledger(shop).goBack(moment, boot)
}

/** Returns the host of a shop's till once the till has written past a merge, and is protected as asked. */
async function mergedHost(chain: Chain, shop: Shop): Promise<Host> {
  await writePastMerge(chain, shop)
  await chain.until(() => harmsOf(chain, shop))
  return chain.hostOf(shop)
}

async function untilTakenFrom(chain: Chain, shop: Shop, { name, port }: Host): Promise<void> {
  await chain.untilSale(shop, `without ${name}`, (sale) => sale.port !== port)
  await untilWarned(chain, shop)
  await checkBulk(chain, shop)
}

const othersOf = (shop: Shop): Shop[] => SHOPS.filter((other) => other !== shop)

/** Other shops are limited. */
const anyHost = ({ hosts }: Chain, shop: Shop, dice: Random): Host =>
  dice.pick([hosts.office, ...hosts.running(shop)])
