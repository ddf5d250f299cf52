/** A site with a real guest is drilled, lost and recovered at another one, and returns. By the command line. */
import test from 'ava'
import { isAlive } from '../../../node/base/processes.ts'
import type { VmView } from '../../../node/rpc/views.ts'
import { counted, createGuest, importGuest, newest, printed } from '../../e2e/guests.ts'
import { killGuests, machinesIn, Mesh, must, until } from '../../e2e/support.ts'

const mesh = new Mesh()
test.after.always(() => mesh.close())

test('the VM of a site that held the majority comes back, and that site keeps its disks', async (t) => {
  t.timeout(900_000)
  const crane = await mesh.peer('crane', 'harbour', { driver: 'tcg' })
  const mast = await mesh.peer('mast', 'hill', { driver: 'tcg' })
  await mesh.form(crane, mast)
  type Peer = typeof crane
  const run = (at: Peer, line: string) => mesh.godwit(at, line.split(' '))
  const typed = async (at: Peer, line: string, code = 0): Promise<string> => {
    const ran = await run(at, line)
    t.log(`${line}\n${ran.err}${ran.out}`)
    t.is(ran.code, code, line)
    return ran.err + ran.out
  }
  const vms = async (at: Peer): Promise<VmView[]> =>
    (JSON.parse(must(await run(at, 'vm list --json')).out) as { items: VmView[] }).items
  const guestsOn = async ({ folder }: Peer): Promise<number> =>
    (await Promise.all((await machinesIn(folder)).map(({ guest }) => isAlive(guest)))).filter(Boolean).length
  await importGuest(mesh, crane, 'guest')
  const { id } = await createGuest(mesh, crane, 'web', 'guest')
  await typed(crane, 'vm protect web --replica hill --rpo 15s')
  await counted(crane, id, 5)
  const least = newest(crane, id)
  const at = new Date().toISOString()
  await until('a replica', async () => ((await vms(crane))[0]?.safeAt ?? '') > at, 120_000)

  const recover = 'site recover harbour --to hill'
  t.regex(await typed(crane, `${recover} --drill`), /TOOK[^]*web +ok +mast/)
  t.is(await guestsOn(mast), 0)
  t.regex(await typed(mast, `${recover} --force --yes`, 4), /crane answers/)

  await mesh.kill(crane)
  await killGuests(crane)
  t.regex(await typed(mast, `${recover} --force --yes`, 4), /--force --recover-mesh/)
  await mesh.kill(mast)
  await typed(mast, 'raft recover --group mesh --yes')
  await mesh.up(mast)
  t.regex(await typed(mast, `${recover} --dry-run`), /web +ready/)
  t.regex(
    await typed(mast, `${recover} --force --map-bridge br1=lan --yes`),
    /web comes back on mast[^]*web +ok/,
  )
  await counted(mast, id, 1)
  t.true((printed(mast, id).findLast(({ kind }) => kind === 'boot')?.count ?? -1) >= least)
  const status = await run(mast, 'status')
  t.log(status.out)
  t.regex(status.out, /web of harbour was recovered at hill/)

  await mesh.up(crane)
  await until(
    'the old disks to be a point',
    async () => /kept/.test((await run(mast, 'vm points web')).out),
    120_000,
  )
  t.is(await guestsOn(crane), 0)
  t.like(await vms(crane), [{ id, site: 'hill' }])
})
