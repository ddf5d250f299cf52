/** Recoveries while some peer has an older log than another: no VM is dropped unnoticed, and no removed host returns. */
import test from 'ava'
import { newestFirst } from '../../protocols/raft/newest-log.ts'
import type { SimHost } from '../../simulator/host.ts'
import { byHand } from '../../simulator/scenarios/split/interventions.ts'
import { longSerial } from '../tier.ts'
import { Shops } from './shops.ts'

test('the newest log has the highest generation, then the most committed entries, then the most entries', (t) => {
  const logs = [
    { generation: 1, index: 2 },
    { generation: 0, index: 9 },
    { generation: 0, index: 7, lastIndex: 12 },
    { generation: 0, index: 7 },
  ]
  t.deepEqual(logs.toReversed().toSorted(newestFirst), logs)
})

/** Creates `late` on the shop's voter while its other host is off. The voter dies, and the other host returns. */
async function outgrow(shops: Shops): Promise<{ dead: SimHost; survivor: SimHost }> {
  await shops.terminals.sleep(60_000)
  const leads = ({ node }: SimHost): number => Number(node?.context.agreement.site.role === 'leader')
  const [survivor, dead] = shops.cluster.hostsOf('shop').toSorted((a, b) => leads(a) - leads(b)) as [
    SimHost,
    SimHost,
  ]
  const { name } = dead.terms
  await shops.type('image import base /base', 0, name)
  await shops.type(`vm create early --image base --host ${name}`, 0, name)
  await shops.type(`vm protect early --replica ${survivor.terms.name} --rpo 1h`, 0, name)
  await shops.terminals.sleep(10_000)
  survivor.cutPower()
  await shops.type(`vm create late --image base --host ${name}`, 0, name)
  await shops.type('vm protect late --replica office --rpo 1h', 0, name)
  await shops.terminals.sleep(30_000)
  dead.cutPower()
  return { dead, survivor }
}

const lists = (shops: Shops, row: RegExp): Promise<number> =>
  shops.until(String(row), async () => row.test(await shops.type('vm list')))

test.serial('a spare gets a VM that was created while the surviving host was off', async (t) => {
  const shops = new Shops(t, 2, 1, { sites: ['depot'] })
  await shops.play(async () => {
    const { dead, survivor } = await outgrow(shops)
    survivor.start()
    while (survivor.node === undefined) await shops.terminals.sleep(1)
    // The survivor cannot catch up, like a host that went off before its log named the peers with copies.
    survivor.node.context.agreement.site.learn = () => undefined
    await shops.plugs('spare', (await shops.ordersSpare(dead)).token)
    await lists(shops, /late +shop +shop-. +running/)
    await shops.until('the job ends', async () => /replace .*done/.test(await shops.type('job list')))
    t.notRegex(await shops.type('status'), /did not come back/)
  })
})

longSerial('a forced failover keeps a VM that was created while the surviving host was off', async (t) => {
  const shops = new Shops(t, 2, 1, { sites: ['depot'] })
  await shops.play(async () => {
    const { survivor } = await outgrow(shops)
    survivor.start()
    await shops.terminals.sleep(60_000)
    await shops.type('vm failover shop/early --force --yes', 0, survivor.terms.name)
    t.regex(await shops.type('vm list', 0, survivor.terms.name), /^late /m)
  })
})

longSerial('status names a VM that a spare has not got because the log lacks it', async (t) => {
  const shops = new Shops(t, 2, 1, { sites: ['depot'] })
  await shops.play(async () => {
    const { dead, survivor } = await outgrow(shops)
    const { token } = await shops.ordersSpare(dead)
    // An operator recovers the survivor's older log.
    survivor.recover('site/shop', () => survivor.start())
    await shops.terminals.sleep(30_000)
    await shops.plugs('spare', token)
    await shops.until('the job fails', async () => /replace .*failed/.test(await shops.type('job list')))
    await shops.terminals.sleep(10_000)
    const status = await shops.type('status', 0, 'depot-1')
    const [advice = ''] = /vm failover \S+(?= brings it back)/.exec(status.replaceAll(/\s+/g, ' ')) ?? []
    t.regex(status, /late did not come back with the spare for shop\/shop-./)
    await shops.type(`${advice} --yes`)
    await shops.until('it is back', async () => !/did not come back/.test(await shops.type('status')))
  })
})

for (const knower of ['the restoring host', 'another survivor', 'a survivor that restarts'])
  longSerial(`a restored snapshot admits no host whose removal ${knower} knows`, async (t) => {
    const shops = new Shops(t, 2, 3)
    await shops.play(async () => {
      const { cluster, terminals } = shops
      const [first, second, restorer] = cluster.hostsOf('office') as [SimHost, SimHost, SimHost]
      const removed = cluster.host('shop-2').terms.id
      const isMember = ({ node }: SimHost): boolean =>
        removed in (node?.context.agreement.mesh.state.peers ?? {})
      await terminals.wait<unknown>((done) =>
        cluster.ask(restorer, 'raft.snapshot.save', { group: 'mesh', path: '/mesh.snap' }, done),
      )
      const [snapshot] = restorer.snapshots.values()
      if (knower !== 'the restoring host') restorer.cutPower()
      await terminals.sleep(60_000)
      await shops.type('peer remove shop/shop-2 --yes')
      await terminals.sleep(10_000)
      for (const host of cluster.hosts) if (host.running) host.cutPower()
      byHand(restorer, (up) => restorer.restoreGroup(snapshot as Uint8Array, up))
      await terminals.sleep(10_000)
      t.is(isMember(restorer), knower !== 'the restoring host')
      first.start()
      if (knower === 'a survivor that restarts') {
        while (
          first.node?.context.agreement.mesh.generation !== restorer.node?.context.agreement.mesh.generation
        )
          await terminals.sleep(1)
        first.kill()
        first.start()
      }
      await terminals.sleep(60_000)
      t.false(isMember(restorer))
      t.true(second.terms.id in (restorer.node?.context.agreement.mesh.state.peers ?? {}))
    })
  })
