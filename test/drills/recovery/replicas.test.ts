/** A real guest that counts on its disk is replicated, and comes back twice after the death of its host. By the command line. */
import test from 'ava'
import type { VmView } from '../../../node/rpc/views.ts'
import { counted, createGuest, importGuest, newest, printed } from '../../e2e/guests.ts'
import { itemOf, killGuests, Mesh, must, until } from '../../e2e/support.ts'

const mesh = new Mesh()
test.after.always(() => mesh.close())

test('a VM is taken over in its site, and forked at another one', async (t) => {
  t.timeout(900_000)
  const crane = await mesh.peer('crane', 'harbour', { driver: 'tcg' })
  const heron = await mesh.peer('heron', 'harbour', { driver: 'tcg' })
  const mast = await mesh.peer('mast', 'hill', { driver: 'tcg' })
  await mesh.form(crane, heron, mast)
  type Peer = typeof crane
  const run = (at: Peer, line: string) => mesh.godwit(at, line.split(' '))
  const typed = async (at: Peer, line: string): Promise<string> => {
    const { err, out } = must(await run(at, line))
    t.log(`${line}\n${err}${out}`)
    return err + out
  }
  const web = async (at: Peer): Promise<VmView | undefined> =>
    (JSON.parse(must(await run(at, 'vm list --json')).out) as { items: VmView[] }).items[0]
  await importGuest(mesh, crane, 'guest')
  const { id } = await createGuest(mesh, crane, 'web', 'guest')
  if ((await web(crane))?.host !== 'heron') await typed(crane, 'vm move web --to heron --mode cold')
  /** A count that the replica at hill has. */
  const safeCount = async (host: Peer): Promise<number> => {
    await counted(host, id, newest(host, id) + 5)
    const count = newest(host, id)
    const at = new Date().toISOString()
    await until('a newer replica', async () => ((await web(host))?.safeAt ?? '') > at, 120_000)
    return count
  }
  const firstCount = async (host: Peer, vm: string): Promise<number> => {
    await counted(host, vm, 1)
    return printed(host, vm).findLast(({ kind }) => kind === 'boot')?.count ?? -1
  }
  const cutPower = async (host: Peer): Promise<void> => {
    await mesh.kill(host)
    await killGuests(host)
  }
  const untilNamed = (at: Peer, command: RegExp): Promise<unknown> =>
    until('status to name the command', async () => command.test((await run(at, 'status')).out), 120_000)

  t.is((await run(crane, 'vm protect web --replica hil')).code, 8)
  t.regex(await typed(mast, 'vm protect harbour/web --replica hill --rpo 15s'), /hill\nrpo: +15s/)
  const least = await safeCount(heron)
  t.regex(await typed(heron, 'vm list'), /SAFE[^]*\ds ago/)
  await cutPower(heron)
  await untilNamed(crane, /vm\s+failover/)
  await typed(crane, 'status')
  t.regex(await typed(mast, 'vm failover web --dry-run'), /is lost: \d+s[^]*takeover/)
  t.is((await run(crane, 'vm failover web')).code, 4)
  await typed(mast, 'vm failover harbour/web --force --yes')
  t.true((await firstCount(crane, id)) >= least)
  await mesh.up(heron)
  await until(
    'the old disks to be kept',
    async () => (await run(heron, 'image kept')).out.includes('web'),
    60_000,
  )

  const later = await safeCount(crane)
  await mesh.kill(heron)
  await cutPower(crane)
  await untilNamed(mast, /site\s+recover/)
  t.regex(
    (await run(mast, 'vm failover harbour/web --force --yes')).err,
    /no majority[^]*--recover-mesh.*--as NAME/,
  )
  const forked = must(await run(mast, 'vm failover web --as web --json'))
  t.log(forked.err)
  t.true((await firstCount(mast, itemOf<{ result: { id: string } }>(forked).result.id)) >= later)
  await typed(mast, 'vm replica list')
  await typed(mast, 'vm replica delete harbour/web --before 1s --yes')
  await typed(mast, 'vm protect hill/web --no-replicas --yes')
})
