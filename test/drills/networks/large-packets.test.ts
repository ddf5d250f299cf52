/** A shop's line drops packets over 1,430 bytes without a word. The office runs this version or 0.2.0. It needs root. */
import { appendFileSync } from 'node:fs'
import test, { type ExecutionContext } from 'ava'
import { counted, createGuest, importGuest, newest } from '../../e2e/guests.ts'
import { must, until } from '../../e2e/support.ts'
import { openSites, type Sites } from '../../lab/sites.ts'

/** Offloading is off, so that the router sees packets of their real size. */
async function openHole(t: ExecutionContext, more = ''): Promise<Sites> {
  t.timeout(10 * 60_000)
  const sites = await openSites({ forms: false, hosts: { harbour: [] } })
  t.teardown(() => sites.close())
  for (const [machine, line] of [
    ['tower', 'ip link set eth0 gso_max_segs 1'],
    ['mast', 'ip link set eth0 gso_max_segs 1'],
    ['hill/router', `/usr/sbin/nft 'add rule ip lab through meta length gt 1430 drop; ${more}'`],
  ] as const)
    t.like(await sites.machine(machine).sh(line), { code: 0 })
  return sites
}

async function join(sites: Sites): Promise<string> {
  await sites.mesh.form(sites.peer('tower'))
  const { out: input } = await sites.godwit('tower', 'token create --trusted -q')
  const { err } = must(await sites.mesh.godwit(sites.peer('mast'), ['join', '--site', 'hill'], { input }))
  await sites.mesh.up(sites.peer('mast'))
  await until('the peers to connect', async () =>
    /mast .*alive/.test((await sites.godwit('tower', 'peer list')).out),
  )
  return err
}

const doctor = async (sites: Sites, host: string): Promise<string> =>
  (await sites.mesh.godwit(sites.peer(host), ['doctor'])).out

test.serial('the shop joins the office, and a guest moves both ways', async (t) => {
  const sites = await openHole(t)
  const [tower, mast] = ['tower', 'mast'].map((name) => sites.peer(name))
  if (tower === undefined || mast === undefined) return t.fail()
  t.regex(await join(sites), /drops large packets[^]*ip link set DEVICE mtu 1280/)
  t.regex(await doctor(sites, 'mast'), /mtu +warning +the path to town\/tower drops large packets/)
  t.regex(await doctor(sites, 'tower'), /mtu +warning +the path to hill\/mast/)

  await importGuest(sites.mesh, tower, 'guest', { randomMiB: 16 })
  const { id } = await createGuest(sites.mesh, tower, 'till', 'guest')
  for (const [from, to] of [
    [tower, mast],
    [mast, tower],
  ] as const) {
    const least = newest(from, id)
    await sites.godwit(from.name, `vm move till --to ${to.site} --yes`)
    await counted(to, id, least + 2)
  }

  // The advised setting helps.
  await sites.machine('mast').sh('ip link set eth0 mtu 1280')
  await sites.mesh.end(mast, 'SIGTERM')
  await sites.mesh.up(mast)
  await until('doctor to be content', async () => /mtu +ok/.test(await doctor(sites, 'mast')))
})

test.serial('the same works over HTTPS, to a peer that listens on port 443 itself', async (t) => {
  const sites = await openHole(t, 'add rule ip lab through oifname wan0 tcp dport != 443 drop')
  appendFileSync(
    sites.peer('tower').config,
    `webSocket: { url: 'https://11.0.1.10', listen: '0.0.0.0:443' }\n`,
  )
  t.regex(await join(sites), /drops large packets/)
  await sites.godwit('mast', 'project create retail')
  const found = await doctor(sites, 'mast')
  t.regex(found, /mtu +warning/)
  t.regex(found, /https +ok/)
})
