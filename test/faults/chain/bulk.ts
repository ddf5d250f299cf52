/** A till's sales alone are too small for a merge. So before its host is lost, a till writes a large file beside its database. */
import { BURST_MIB } from '../../guest/boot-sector.ts'
import { watchMerges } from '../../lab/merges.ts'
import { Client } from '../../lab/database-client.ts'
import type { Chain } from './chain.ts'
import type { Shop } from './hosts.ts'

const PROGRAM_SECONDS = 240
const WRITE = `dd if=/dev/urandom of=bulk bs=1M count=${BURST_MIB} conv=notrunc,fsync && md5sum bulk >bulk.md5 && sync`

/** Returns when the till's host and its standby, if it has one, have merged the disk. */
export async function writePastMerge(chain: Chain, shop: Shop): Promise<void> {
  const till = await chain.till(shop)
  const holders = chain.hosts
    .running(shop)
    .filter((host) => host === chain.hostOf(shop) || host.name === till?.copy?.at)
    .map(({ name, peer }) => ({ name, folder: peer.folder }))
  if (till?.copy !== undefined && holders.length < 2)
    throw new Error(`the standby of ${shop}/till does not run`)
  const unmerged = await watchMerges(till?.id ?? '', holders)
  await runInTill(chain, shop, WRITE)
  await chain.until(async () => (await unmerged()).map((name) => `${name} has not merged ${shop}/till`))
  chain.note(`${shop}/till is merged on ${holders.map(({ name }) => name).join(' and ')}`)
}

/** @throws Error unless the till still has the file that `writePastMerge` wrote. */
export const checkBulk = (chain: Chain, shop: Shop): Promise<void> =>
  runInTill(chain, shop, 'md5sum -c bulk.md5')

/** PostgreSQL runs the line in its data folder, which is on the till's second disk. */
async function runInTill(chain: Chain, shop: Shop, line: string): Promise<void> {
  const inside = chain.hosts.lab.exec(shop, String(chain.hostOf(shop).port))
  const client = new Client([...inside, 'timeout', String(PROGRAM_SECONDS)], '127.0.0.1')
  const answer = await client.ask(`copy (select where false) to program '${line}'; select 1`)
  client.close()
  if (answer === undefined)
    throw new Error(`"${line}" fails in ${shop}/till: ${client.lost ?? 'psql has ended'}`)
}
