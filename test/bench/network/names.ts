/** From the failed check of a VM behind one NAT until the resolver behind the other no longer gives its address for a service. */
import { createInterface } from 'node:readline'
import type { EventView } from '../../../node/rpc/views.ts'
import { must, until } from '../../e2e/support.ts'
import type { Sites } from '../../lab/sites.ts'
import { lower, median, type Options, type Row } from '../bench.ts'

const CHECKED =
  '--health tcp:80 --health-interval 1s --health-timeout 1s --health-failures 1 --health-restarts 0'
/** Asks every 10 ms, and prints each change. It runs beside the router, because a guest has another clock than its host. */
const ASKER = `
const resolver = new (require("node:dns/promises").Resolver)({ timeout: 500, tries: 1 })
resolver.setServers(["10.77.0.1"])
let last
const note = (isIn) => isIn === last || console.log(JSON.stringify({ isIn: (last = isIn), atMs: Date.now() }))
const ask = () => resolver.resolve4("till.internal")
  .then(() => note(true), ({ code }) => ["ENOTFOUND", "ENODATA"].includes(code) && note(false))
  .then(() => setTimeout(ask, 10))
ask()`

export async function names(sites: Sites, { print, quick }: Options): Promise<Row[]> {
  await sites.createGuest('mast', 'web', `--nic shop --service till ${CHECKED}`)
  await sites.routeLan('quay', 'shop')
  const router = `nsenter --net --target $(cut -d ' ' -f 1 /run/godwit-routers-*/*/holder.pid)`
  const asker = sites.machine('quay').spawn('sh', '-c', `${router} ${process.execPath} -e '${ASKER}'`)
  let answer = { isIn: false, atMs: 0 }
  createInterface({ input: asker.stdout }).on('line', (line) => (answer = JSON.parse(line) as typeof answer))
  const seconds: number[] = []
  while (seconds.length < (quick ? 2 : 9)) {
    await until('the service to have its VM', () => answer.isIn)
    const since = new Date().toISOString()
    must(await sites.inGuest('web', 'killall httpd', 'mast'))
    await until('the service to lose its VM', () => !answer.isIn)
    const events = await sites.mesh.ask<EventView[]>(sites.peer('mast'), 'events', { since })
    const failed = events.find(({ code }) => code === 'vm-unhealthy')
    if (failed === undefined) throw new Error('the VM left its service before its check had failed')
    seconds.push((answer.atMs - Date.parse(failed.at)) / 1_000)
    print(`gone after ${seconds.at(-1)} s`)
    must(await sites.inGuest('web', 'httpd -h /run/www', 'mast'))
  }
  return [
    lower(`service, median of ${seconds.length}`, 'dns_drop_s', median(seconds), 's', { must: 1, aim: 0.2 }),
    lower(`service, worst of ${seconds.length}`, 'dns_drop_s', Math.max(...seconds), 's', {
      must: 1,
      aim: 0.2,
    }),
  ]
}
