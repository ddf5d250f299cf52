/** Tests that a host which is called drained can be destroyed: no guest stops, and no VM is lost that was not named. */
import type { Chain } from '../chain.ts'
import { POLL_MS } from '../operator.ts'

const SETTLE_MS = 3 * POLL_MS
/** Longer than a lease lasts, and than an election takes. */
const WATCH_MS = 45_000

export async function tryDrain(chain: Chain): Promise<void> {
  const { shops, terminals, told } = chain
  // A site that loses its majority freezes its armed guests, which `peer drain` warns of.
  const hosts = shops.up().filter(({ terms }) => shops.up(terms.site).length > 2)
  if (hosts.length === 0) return
  const host = shops.world.random('drain').pick(hosts)
  const { name, site } = host.terms
  const drain = await told.by(`peer drain ${site}/${name} --move-vms`)
  await terminals.sleep(SETTLE_MS)
  const { out } = await told.by('status')
  if (drain.code !== 0 && !out.includes(`${name} at ${site} is drained`)) return
  const left = [...shops.vms().values()].filter((vm) => vm.host === host)
  const unnamed = left.filter(({ record }) => !(drain.out + drain.err + out).includes(record.name))
  const guests = shops.guests()
  chain.strike(host, 'death', WATCH_MS)
  await terminals.sleep(WATCH_MS)
  const stopped = guests.filter(
    (before) => !before.isPaused && !shops.guests().some(({ isPaused, vm }) => vm === before.vm && !isPaused),
  )
  const harm = [
    ...unnamed.map(({ address }) => `${address} is lost with it`),
    ...stopped.map(({ spec }) => `${spec.name} has stopped`),
  ]
  told.judge('drained', name, harm.length > 0 && harm.join(', '))
}
