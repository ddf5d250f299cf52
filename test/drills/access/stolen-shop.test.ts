/**
 * The only box of a shop behind NAT is stolen, twice, with real peers and QEMU. The owner types the commands of
 * docs/guides/limited-sites.md at the office, and nothing at the shop. It needs root.
 */
import { writeFileSync } from 'node:fs'
import { join } from 'node:path'
import test from 'ava'
import type { StatusView } from '../../../node/rpc/views.ts'
import { counted, createGuest, importGuest, newest, printed, vmNamed } from '../../e2e/guests.ts'
import { killGuests, must, type Peer, until } from '../../e2e/support.ts'
import { commandsOf, shelve } from '../../lab/boxes.ts'
import { openSites } from '../../lab/sites.ts'

test('a stolen box is replaced with two commands at the office, in either order', async (t) => {
  t.timeout(900_000)
  const sites = await openSites({
    hosts: { hill: ['stall', 'spare', 'second'] },
    forms: false,
    peer: { operators: true },
  })
  t.teardown(() => sites.close())
  const { mesh } = sites
  const { shows, type } = commandsOf(mesh)
  const [office, stall, spare, second] = ['tower', 'stall', 'spare', 'second'].map((name) =>
    sites.peer(name),
  ) as [Peer, Peer, Peer, Peer]
  await mesh.form(office, stall)
  await type(office, 'site limit hill --yes')
  await importGuest(mesh, stall, 'guest')
  const { id } = await createGuest(mesh, stall, 'till', 'guest')
  await type(stall, 'vm protect till --replica town --rpo 15s')

  /** The thief takes a box that has admitted a laptop. @returns A count of the till that its replica has. */
  const steal = async (box: Peer, laptop: string): Promise<number> => {
    const input = must(await mesh.godwit(box, 'token create --role admin --site hill'.split(' '))).out
    const env = { GODWIT_OPERATOR_FILE: join(mesh.folder, `${laptop}.json`) }
    must(await mesh.godwit({ ...box, config: '/dev/null' }, ['login', '--name', laptop], { env, input }))
    const least = await counted(box, id, newest(box, id) + 5)
    const since = new Date().toISOString()
    await until('a replica', async () => ((await vmNamed(mesh, box, 'till'))?.safeAt ?? '') > since)
    await shows(office, 'raft list', /site\/hill/)
    await mesh.kill(box)
    await killGuests(box)
    return least
  }
  const send = async (box: Peer, least: number): Promise<void> => {
    const line = 'token create --replaces hill/stall --force --yes'
    writeFileSync(shelve(box), must(await mesh.godwit(office, line.split(' '))).out)
    mesh.launch(box)
    await counted(box, id, 1)
    t.true((printed(box, id)[0]?.count ?? 0) >= least)
    await shows(office, 'vm list', /till +hill +stall +running/)
  }
  const declare = async (laptop: string): Promise<void> => {
    const said = await type(office, 'peer remove hill/stall --stolen --yes')
    t.regex(said, new RegExp(`operators that ended with it: ${laptop}\n[^]*secrets of the VMs at hill: till`))
    t.notRegex(await type(office, 'operator list'), new RegExp(laptop))
  }

  const first = await steal(stall, 'desk')
  await declare('desk')
  await send(spare, first)

  const later = await steal(spare, 'counter')
  await shows(office, 'status', /token\s+create\s+--replaces/)
  await send(second, later)
  await declare('counter')
  await shows(office, 'peer list', /stall +hill +alive/)
  await counted(second, id, newest(second, id) + 2)
  const problems = async () => (await mesh.ask<StatusView>(office, 'status')).problems
  await until('status to tell only of the takeover', async () =>
    (await problems()).every(({ kind }) => kind === 'taken-over'),
  ).catch(async (error) => t.fail(`${error.message}: ${JSON.stringify(await problems())}`))
})
