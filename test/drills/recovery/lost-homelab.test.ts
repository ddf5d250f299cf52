/**
 * One of two homelabs is lost with the mesh's majority, and returns. The other is a real peer behind NAT, and the
 * commands are those of docs/guides/replicas.md.
 */
import { readFileSync } from 'node:fs'
import { join } from 'node:path'
import test from 'ava'
import type { StatusView, VmView } from '../../../node/rpc/views.ts'
import { counted, createGuest, importGuest, newest, printed } from '../../e2e/guests.ts'
import { killGuests, until } from '../../e2e/support.ts'
import { type ConnectedSite, planInternet } from '../../lab/internet.ts'
import { openLab } from '../../lab/lab.ts'
import { Sites } from '../../lab/sites.ts'

const WAIT_MS = 180_000
const LAYOUT: ConnectedSite[] = [
  { name: 'harbour', uplink: 'open', peers: ['quay'] },
  { name: 'hill', uplink: 'ports-random', peers: ['mast'] },
]
const GUIDE = readFileSync(join(import.meta.dirname, '../../../docs/guides/replicas.md'), 'utf8')

/** Returns the guide's first command that matches. */
function fromGuide(pattern: string): string {
  const [, line] = new RegExp(`^\\w+# godwit (${pattern}.*)$`, 'm').exec(GUIDE) ?? []
  if (line === undefined) throw new Error(`the guide has no command ${pattern}`)
  return line
}

test('one command brings the VM back at the other homelab, and one takes it home', async (t) => {
  t.timeout(900_000)
  const link = { sites: LAYOUT, rateMbit: 50, rttMs: 40 }
  const sites = new Sites(await openLab(link, (prefix, _, tcp) => planInternet(prefix, LAYOUT, tcp)), {})
  t.teardown(() => sites.close())
  await sites.start(LAYOUT)
  const { mesh } = sites
  const quay = sites.peer('quay')
  const mast = sites.peer('mast')
  const type = async (host: string, line: string): Promise<string> => {
    const { err, out } = await sites.godwit(host, line)
    t.log(`${host}# godwit ${line}\n${err}${out}`)
    return err + out
  }
  const statusAt = async (peer: typeof quay): Promise<string> => (await mesh.godwit(peer, ['status'])).out
  const web = async (): Promise<VmView | undefined> => (await mesh.ask<VmView[]>(mast, 'vm.list'))[0]
  const untilSafe = async (): Promise<void> => {
    const now = new Date().toISOString()
    await until('a new replica', async () => ((await web())?.safeAt ?? '') > now, WAIT_MS)
  }
  await importGuest(mesh, quay, 'guest')
  const { id } = await createGuest(mesh, quay, 'web', 'guest')
  await type('quay', fromGuide('vm protect web --replica hill'))
  await counted(quay, id, 5)
  const least = newest(quay, id)
  await untilSafe()

  await mesh.kill(quay)
  await killGuests(quay)
  t.regex(
    await type('mast', `${fromGuide('site recover harbour --to hill --force')} --yes`),
    /web comes back on mast[^]*web +ok/,
  )
  await counted(mast, id, 1)
  t.true((printed(mast, id).findLast(({ kind }) => kind === 'boot')?.count ?? -1) >= least)

  await mesh.up(quay)
  const wayBack = fromGuide('site return harbour').replace(' --yes', '')
  await until('the advice', async () => (await statusAt(mast)).includes(`godwit ${wayBack}`), WAIT_MS)
  await type('mast', wayBack)
  await untilSafe()
  t.like(await web(), { id, site: 'harbour', state: 'running' })
  for (const peer of [quay, mast]) {
    await until('all to be well', async () => (await statusAt(peer)).includes('All is well'), WAIT_MS)
    t.regex(await statusAt(peer), /damaged logs: +none/)
    t.like(await mesh.ask<StatusView>(peer, 'status'), { peersAlive: 2, vmsRunning: 1 })
  }
})
