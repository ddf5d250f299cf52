/** What must hold each evening, and around a command that names one shop. */
import assert from 'node:assert/strict'
import { Client } from '../../lab/database-client.ts'
import { type Chain, publishedPort, refuse, SHOPS } from './chain.ts'
import type { Shop } from './hosts.ts'
import { followAdvice } from './status.ts'
import { untilUpgraded } from './upgrades.ts'

/** To read the rows of a long soak through a tunnel. */
const READ_SECONDS = 60
/** The schedule deletes a backup after an hour, and no day takes half of that. */
const YOUNG_MS = 1_800_000

export async function closeDay(chain: Chain): Promise<void> {
  await untilUpgraded(chain)
  await followAdvice(chain)
  for (const shop of SHOPS) await audit(chain, shop)
  await chain.until(() => {
    const hosts = chain.hosts.guests()
    const isOneEach =
      hosts.length === SHOPS.length && SHOPS.every((shop) => hosts.includes(chain.hostOf(shop)))
    return isOneEach ? [] : [`tills run on ${hosts.map(({ name }) => name).join(', ')}`]
  })
  refuse(chain.hosts.bugs())
}

/** Reads a shop's rows from the office's LAN, through the tills' network, and compares them with its ledger. */
async function audit(chain: Chain, shop: Shop): Promise<void> {
  const { lab } = chain.hosts
  const prefix = [...lab.exec('office', 'client'), 'timeout', String(READ_SECONDS)]
  await chain.until(async () => {
    const askedMs = Date.now()
    const client = new Client(
      prefix,
      lab.address('office', '0'),
      `port=${publishedPort(shop)} connect_timeout=5`,
    )
    const rows = await client.ask(`select string_agg(id, ' ') from sales`)
    client.close()
    if (rows === undefined) return [`the office does not reach ${shop}/till through the network`]
    refuse(chain.ledger(shop).audit(new Set(rows.match(/\S+/g)), askedMs))
    return []
  })
}

/** Does something after which the tills of these shops must be the same guests on the same hosts, and have their backups. */
export async function sparing(
  chain: Chain,
  shops: readonly Shop[],
  work: () => Promise<void>,
): Promise<void> {
  const factsOfAll = async (sinceMs: number): Promise<string[]> =>
    (await Promise.all(shops.map((shop) => factsOf(chain, shop, sinceMs)))).flat()
  const before = await factsOfAll(Date.now() - YOUNG_MS)
  await work()
  const after = await factsOfAll(0)
  refuse(
    before
      .filter((fact) => !after.includes(fact))
      .map((fact) => `${fact} is gone, but no command has named it`),
  )
}

async function factsOf(chain: Chain, shop: Shop, sinceMs: number): Promise<string[]> {
  await chain.untilSale(shop)
  const till = await chain.till(shop)
  const backups = (await chain.backups(shop)).filter(({ at }) => Date.parse(at) > sinceMs)
  assert(till !== undefined && backups.length > 0, `${shop}/till or its backups are not listed`)
  return [
    `the guest of ${shop} with boot id ${chain.lastSale(shop).boot} on ${chain.hostOf(shop).name}`,
    `the VM ${till?.id} of ${shop} with epoch ${till?.epoch}`,
    ...backups.map(({ id }) => `the backup ${id} of ${shop}`),
  ]
}
