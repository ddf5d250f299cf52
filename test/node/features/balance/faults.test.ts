/** Rebalancing and the end of a drain beside cuts, lost leaders and standbys. */
import { JOB_KEPT_MS } from '../../../../protocols/limits.ts'
import { long } from '../../../tier.ts'
import { HOSTS, Site } from './site.ts'
import type { Answer } from '../../../../node/rpc/operations.ts'

const leaderOf = (site: Site): string => site.cluster.leader('site')?.terms.name ?? ''
const placesOf = (site: Site): string[] =>
  site
    .guests()
    .map(({ host }) => host)
    .toSorted()

function lead(site: Site, to: string): void {
  site.until(
    'three voters',
    () => site.cluster.voters('site', site.host(leaderOf(site))).length === 3,
    120_000,
  )
  site.value(to, 'raft.transfer', { group: 'site', to })
}

long('a site without the majority of the mesh takes a policy, and rebalances under a new leader', (t) => {
  const site = new Site(['bb', 'cc']).overload({})
  const { cluster } = site
  site.run(120_000)
  lead(site, 'aa-3')
  for (const { terms } of cluster.hostsOf('aa'))
    for (const far of ['bb-1', 'cc-1']) cluster.network.cut(terms.id, site.host(far).terms.id)
  site.run(60_000)
  t.false(site.answer('aa-1', 'token.create', { site: '', expiryMs: 600_000 }).ok)
  lead(site, 'aa-2')
  site.value('aa-3', 'policy.apply', { policy: { mode: 'auto', lasts: '20s' }, dryRun: false })
  t.like(site.ended(), [{ state: 'done' }])
  site.value('aa-3', 'peer.label', { name: 'aa-3', set: { disk: 'ssd' }, remove: [], dryRun: false })
  site.value('aa-3', 'vm.set', {
    name: 'idle',
    changes: { placement: { require: ['disk = ssd'] } },
    dryRun: false,
  })
  site.value('aa-1', 'balance.start', {})
  site.until('the rule is kept', () => site.hostOf('idle') === 'aa-3')
})

for (const [leader, role] of Object.entries({
  'aa-1': 'the source',
  'aa-2': 'the destination',
  'aa-3': 'neither end',
}))
  long(`a plan ends although its leader, which is ${role} of its moves, is killed`, (t) => {
    const site = new Site()
    for (const name of ['a', 'b', 'c'])
      site.add(name, 'aa-1', { placement: { prefer: [{ if: 'host = aa-2', weight: 500 }] } })
    lead(site, leader)
    site.slowDisks('aa-2', 2_000)
    site.value(leader, 'balance.start', {})
    const isMoving = (): boolean =>
      Object.values(site.context(leader).agreement.site.state.vms).some(({ move }) => move)
    site.until('the second move', () => site.plans()[0]?.steps[0]?.state === 'done' && isMoving())
    site.host(leader).kill()
    site.run(20_000)
    site.host(leader).start()
    site.run(2_000)
    t.deepEqual(
      site.ended().map(({ state }) => state),
      ['done', 'done', 'done'],
    )
    t.deepEqual([site.plans().length, placesOf(site)], [1, ['aa-2', 'aa-2', 'aa-2']])
  })

long('VMs move back after their leader was killed and the plan of their drain has expired', (t) => {
  const site = new Site().add('a', 'aa-3').add('b', 'aa-3').add('other', 'aa-1')
  const moveAll = (names: string[], to: string): void => {
    site.value('bb-1', 'vm.move-batch', { names, to, mode: 'auto', isEager: false })
    site.run(30_000)
  }
  lead(site, 'aa-1')
  site.value('bb-1', 'peer.drain', { name: 'aa-3', moveTo: 'auto' })
  t.like(site.ended(), [{ state: 'done' }, { state: 'done' }])
  site.host('aa-1').kill()
  site.run(10_000)
  site.host('aa-1').start()
  site.run(10_000)
  for (const host of site.cluster.hosts) host.peer?.life.jump(2 * JOB_KEPT_MS)
  // The new time counts once the hosts have reported it to each other.
  site.run(10_000)
  // The next plan removes those that have expired.
  site.value('aa-2', 'vm.move-batch', { names: ['other'], to: 'aa-2', mode: 'auto', isEager: false })
  site.run(30_000)
  t.deepEqual(
    site.plans().map(({ kind }) => kind),
    ['move-batch'],
  )
  const away = (): string[] =>
    site.value<Answer<'peer.drained'>>('bb-1', 'peer.drained', { name: 'aa-3' }).vms.map(({ id }) => id)
  site.value('bb-1', 'peer.drain', { name: 'aa-3', undo: true })
  moveAll(away(), 'aa-3')
  t.deepEqual([placesOf(site), away()], [['aa-2', 'aa-3', 'aa-3'], []])
})

for (const [to, require] of Object.entries({ 'its standby': [], 'a third host': ['host = aa-3'] }))
  long(`an armed VM is rebalanced to ${to}, is armed again, and survives that host`, (t) => {
    const site = new Site()
    site.busy.set('web', 1).set('db', 1)
    lead(site, 'aa-1')
    site.add('web', 'aa-1', { policy: 'pinned' }).add('db', 'aa-1', {
      memoryMiB: 10_240,
      failover: 'automatic',
      protect: { rpo: '0', replicas: ['aa-2'] },
      placement: { prefer: require.map((clause) => ({ if: clause, weight: 500 })) },
    })
    const { id } = site.value<Answer<'vm.show'>>('aa-1', 'vm.show', { name: 'db' }).vm
    const armedAt = (host: string): number =>
      site.until(
        `db is armed at ${host}`,
        () => site.context(host).pairs.host.markOf(id)?.state === 'armed',
        120_000,
      )
    armedAt('aa-1')
    t.like(site.apply({ mode: 'auto' }).ended(), [{ name: 'db', state: 'done' }])
    const host = HOSTS[1 + require.length] ?? ''
    t.deepEqual(site.whereRuns(id), [host])
    armedAt(host)
    site.run(120_000)
    t.is(site.plans().length, 1)
    site.host(host).cutPower()
    site.until('db is taken over', () => site.whereRuns(id).length === 1, 60_000)
  })
