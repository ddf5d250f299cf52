/** The advice of `status` alone brings back the VM of a removed host. Command lines on simulated peers. */
import test, { type ExecutionContext } from 'ava'
import type { ProblemView } from '../../../../node/rpc/views.ts'
import { must } from '../../../../protocols/outcome.ts'
import { clearOps } from '../../../../storage/raft-salvage.ts'
import { simulated } from '../../../pairs/simulated.ts'
import { longSerial } from '../../../tier.ts'
import { formed } from './shops.ts'

/** `db` runs on the first of the `dead` hosts, which has the label disk=ssd. */
const leadsOut = (lines: string[], dead: string[], advice: string[]) => (t: ExecutionContext) =>
  simulated(async (stage) => {
    const run = async (line: string): Promise<string> => {
      const { code, err, out } = await stage.type({ peer: 'harbour-3' }, line.split(' '))
      if (!line.startsWith('status')) t.is(code, 0, `${line}\n${err}`)
      return out
    }
    const [host = ''] = dead
    await run(`peer label ${host} disk=ssd`)
    await run(`vm create db --image guest --host ${host}`)
    for (const line of lines) await run(line)
    await run(`vm protect ${host.split('-')[0]}/db --replica harbour-2 --rpo 30s`)
    await stage.until('a replica', async () => (await run('vm points db')).includes('harbour-2'))
    for (const name of dead) stage.cluster.host(name).cutPower()
    await stage.until('its loss', async () =>
      /"hostState": ?"(unreachable|lost)"/.test(await run('vm list --json')),
    )
    for (const name of dead) await run(`peer remove ${name.split('-')[0]}/${name} --force --yes`)
    for (const line of advice) {
      await stage.until(line, async () => {
        const { item } = JSON.parse(await run('status --json')) as { item: { problems: ProblemView[] } }
        return item.problems.some(({ next }) => next.join(' ') === `godwit ${line}`)
      })
      await run(line.includes('--force') ? `${line} --yes` : line)
    }
    t.regex(await run('vm list'), /db .*running/)
  })

test.serial(
  'a VM that is pinned and has rules',
  leadsOut(
    ['vm set db --policy pinned --label disk=ssd --require host=harbour-1'],
    ['harbour-1'],
    [
      'vm set harbour/db --policy autonomous',
      'vm set harbour/db --require none',
      'peer label harbour/harbour-2 disk=ssd',
      'vm failover harbour/db --force',
    ],
  ),
)

longSerial(
  'a VM whose port is taken on all other hosts',
  leadsOut(
    [
      'vm set db --forward 8080:80',
      'vm restart db --kill',
      ...['2', '3'].map((at) => `vm create web${at} --image guest --host harbour-${at} --forward 8080:80`),
    ],
    ['harbour-1'],
    ['vm stop harbour/web2', 'vm failover harbour/db --force'],
  ),
)

longSerial(
  'a site whose VM requires a label',
  leadsOut(
    ['peer remove hill/hill-2 --yes', 'vm set db --require disk=ssd'],
    ['hill-1'],
    ['peer label harbour/harbour-1 disk=ssd', 'site recover hill --to harbour --force'],
  ),
)

longSerial('a site of whose log no peer has a copy', (t) => {
  const { ask, cluster, host, kinds, newBox, pass, problems, wait } = formed()
  pass(60_000)
  host.cutPower()
  pass(40_000)
  cluster.join(newBox, cluster.host('office-1'), () => {})
  pass(60_000)
  must(ask('peer.remove', { name: 'shop/shop-1', force: true }, 'office-1'))
  for (const holder of [cluster.host('office-1'), cluster.host('kiosk-1')]) {
    wait((done) => holder.store.write(clearOps('site/shop'), true, done))
    holder.kill()
    holder.start(() => {})
    pass(30_000)
  }
  t.like(problems(), [{ next: ['godwit', 'peer', 'remove', 'shop/shop-2', '--force'] }])
  must(ask('peer.remove', { name: 'shop/shop-2', force: true }, 'office-1'))
  pass(20_000)
  t.deepEqual(kinds(), ['abandoned-site'])
})

longSerial('no failover is advised before the new box leads, because it would make a fork', (t) => {
  const { ask, cluster, host, newBox, pass, problems, wait } = formed()
  const advice = () => problems().find(({ kind }) => kind === 'stranded-vm')?.next[2]
  must(ask('vm.set', { name: 'till', changes: { protect: { replicas: ['office'] } } }))
  pass(60_000)
  host.cutPower()
  pass(40_000)
  cluster.join(newBox, cluster.host('office-1'), () => {})
  pass(60_000)
  must(ask('peer.remove', { name: 'shop/shop-1', force: true }, 'office-1'))
  pass(20_000)
  const holder = cluster.host('kiosk-1')
  wait<void>((done) => holder.stop(done))
  wait<void>((done) => holder.recover('site/shop', done))
  holder.start(() => {})
  pass(3_000)
  t.not(newBox.node?.context.agreement.site.role, 'leader')
  t.is(advice(), 'points')
  pass(60_000)
  t.is(advice(), 'failover')
})
