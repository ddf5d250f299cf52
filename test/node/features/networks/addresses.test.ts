/** Networks and their addresses, on simulated peers. The scenario `addresses` draws cuts and recoveries at random. */
import test from 'ava'
import { nicOf } from '../../../../node/cli/commands/vms/nic-flag.ts'
import { overlapsOf, whyNoSubnet } from '../../../../node/drivers/network/subnets.ts'
import { must, type Outcome } from '../../../../protocols/outcome.ts'
import { specNamed } from '../../../../simulator/operators.ts'
import { byHand } from '../../../../simulator/scenarios/split/interventions.ts'
import { long } from '../../../tier.ts'
import { PairMesh } from '../failover/support.ts'
import { codeOf, refusalOf } from '../../../refusals.ts'

const nics = [{ kind: 'network', network: 'shop' }]

class Shop extends PairMesh {
  #count = 0

  /** Blocks of four. */
  constructor(subnet = '10.77.0.0/25', peers = [2, 1]) {
    super(peers)
    must(this.typed('bb-1', 'image.import', { name: 'base', path: 'base.raw', format: 'raw' }))
    must(this.typed('bb-1', 'network.create', { name: 'shop', subnet }))
    this.run(1_000)
  }

  add(at: string, more: object = {}): Outcome<{ id: string }> {
    return this.typed(at, 'vm.create', {
      spec: { ...specNamed(`v${this.#count++}`), nics, ...more },
      start: true,
    })
  }

  address(at: string, name: string): string | undefined {
    return must(this.typed<{ networks?: { address: string }[] }>(at, 'vm.show', { name })).networks?.[0]
      ?.address
  }

  /** Creates VMs until that is refused. */
  fill(at: string): { addresses: (string | undefined)[]; why: string } {
    const addresses = []
    for (;;) {
      const made = this.add(at)
      if (!made.ok) return { addresses, why: refusalOf(made) }
      addresses.push(this.address(at, made.value.id))
    }
  }

  issued() {
    const { pool } = this.context('aa-1').agreement.site.state
    return Object.values(pool?.issued ?? {}).flatMap((each) => Object.entries(each))
  }

  holders(): string[] {
    return this.issued().flatMap(([, { holder }]) => holder || [])
  }

  /** Restarts aa-1 while a creation waits for a command of this kind. Returns a function that delivers that command. */
  crashAt(kind: string, isCommitted: boolean): () => Outcome<unknown> | undefined {
    const { agreement } = this.context('aa-1')
    const propose = agreement.proposeSite.bind(agreement)
    let delayed: Parameters<typeof propose>[0]
    agreement.proposeSite = (command, done) => {
      if (command.kind !== kind) return propose(command, done)
      delayed = command
      if (isCommitted) propose(command, () => {})
    }
    this.ask('aa-1', 'vm.create', { spec: { ...specNamed('late'), nics }, start: true })
    this.run(1_000)
    this.host('aa-1').kill()
    this.host('aa-1').start()
    this.run(15_000)
    return () => {
      let answer: Outcome<unknown> | undefined
      this.context('aa-1').agreement.proposeSite(delayed, (outcome) => (answer = outcome))
      this.run(2_000)
      return answer
    }
  }

  recover(at: string, group: string): void {
    byHand(this.host(at), (up) => this.host(at).recover(group, up))
    this.run(10_000)
  }
}

test('subnets that are refused say why', (t) => {
  for (const [subnet, why] of [
    ['10.77.0.0', /with its prefix/],
    ['10.077.0.0/16', /with its prefix/],
    ['10.77.3.1/16', /written 10.77.0.0\/16/],
    ['10.0.0.0/8', /from \/14 to \/28/],
    ['192.168.0.0/14', /a part of/],
    ['8.8.0.0/16', /a part of/],
    ['fd00::/64', /IPv4/],
  ] as const)
    t.regex(whyNoSubnet(subnet) ?? '', why)
  t.is(whyNoSubnet('172.20.0.0/14'), undefined)
  t.deepEqual(overlapsOf('10.77.0.0/16', { eth0: ['fd00::1/64', '10.1.2.3/8'], eth1: ['10.78.0.1/16'] }), [
    { name: 'eth0', other: '10.1.2.3/8' },
  ])
})

test('--nic takes a network and a rate', (t) => {
  t.deepEqual(nicOf('shop,rate=500kbit'), { ...nics[0], rateMbit: 0.5 })
  t.deepEqual(nicOf('network=shop,rate=1 Gbit/s'), { ...nics[0], rateMbit: 1_000 })
  for (const rate of ['10', '10MB', '10MBps'])
    t.throws(() => nicOf(`shop,rate=${rate}`), { message: /10Mbit/ })
})

test('a site that is cut off issues its own addresses until they run out, and none after a recovery', (t) => {
  const mesh = new Shop()
  t.regex(
    refusalOf(mesh.typed('aa-2', 'network.create', { name: 'lab', subnet: '10.77.0.0/16' })),
    /of network shop/,
  )
  t.is(refusalOf(mesh.add('aa-2', { nics: [{ kind: 'network', network: 'lab' }] })), 'no network named lab')
  mesh.cluster.network.cutSite('bb')
  const { addresses, why } = mesh.fill('bb-1')
  t.true(addresses.length >= 6)
  t.regex(why, /site bb has run out of address blocks of network shop.*reaches the mesh/)
  must(mesh.typed('bb-1', 'vm.delete', { name: 'v1' }))
  mesh.recover('bb-1', 'site/bb')
  t.is(codeOf(mesh.add('bb-1')), 'NO_ADDRESS')
  mesh.cluster.network.heal()
  mesh.run(30_000)
  for (const at of ['bb-1', 'aa-2']) addresses.push(mesh.address(at, must(mesh.add(at)).id))
  t.is(new Set(addresses).size, addresses.length)
  t.is(codeOf(mesh.typed('aa-2', 'network.delete', { name: 'shop', force: true })), 'NETWORK_IN_USE')
})

test('an address follows its VM, and is free again once its site knows of the deletion', (t) => {
  const mesh = new Shop('10.77.0.0/28')
  const { addresses, why } = mesh.fill('aa-2')
  t.regex(why, /no free block/)
  const { id, host } = Object.values(mesh.context('aa-1').agreement.site.state.vms)[0]!
  mesh.movesTo(mesh.context('aa-1').agreement.mesh.state.peers[host]!.name, 'v0', 'bb-1')
  mesh.run(3_000)
  t.is(mesh.address('bb-1', id), addresses[0])
  mesh.cluster.network.cutSite('bb')
  must(mesh.typed('bb-1', 'vm.delete', { name: id }))
  t.deepEqual(mesh.fill('aa-1').addresses, [])
  mesh.cluster.network.heal()
  mesh.run(30_000)
  t.is(codeOf(mesh.add('aa-1', { name: 'v1' })), 'NAME_TAKEN')
  t.deepEqual(mesh.fill('aa-1').addresses, [addresses[0]])
})

for (const kind of ['address-issue', 'vm-create'])
  test(`no address is lost or given twice if the peer crashes while its ${kind} is delayed`, (t) => {
    const mesh = new Shop('10.77.0.0/25', [1, 1])
    const deliver = mesh.crashAt(kind, false)
    t.deepEqual(mesh.holders(), [])
    t.like(deliver(), { failure: { code: 'CANCELLED' } })
    t.deepEqual(mesh.holders(), [])
    t.deepEqual(mesh.context('aa-1').vms.pendingWork.released(), [])
  })

test('a VM keeps its address if the peer crashes before it learns of the creation', (t) => {
  const mesh = new Shop('10.77.0.0/25', [1, 1])
  must(mesh.add('aa-1'))
  mesh.crashAt('vm-create', true)
  const { vms, withdrawn } = mesh.context('aa-1').agreement.site.state
  t.deepEqual(mesh.holders(), Object.keys(vms))
  t.deepEqual(
    Object.values(vms).map(({ addresses }) => addresses?.[0]?.address),
    mesh.issued().map(([address]) => address),
  )
  t.is(withdrawn?.length, 1, 'only the interrupted creation is withdrawn')
})

long('every site gets a block before any gets a spare one', (t) => {
  const mesh = new Shop('10.77.0.0/16', [1, 1, 1])
  t.like(mesh.typed('aa-1', 'network.create', { name: 'tiny', subnet: '10.10.0.0/28' }), {
    value: { unserved: [] },
  })
})

long('a recovered mesh grants no block before it has heard from every site', (t) => {
  const mesh = new Shop()
  mesh.cluster.network.cutSite('bb')
  const early = Array.from({ length: 14 }, () => mesh.address('aa-1', must(mesh.add('aa-1')).id))
  mesh.recover('bb-1', 'mesh')
  const alone = mesh.fill('bb-1')
  t.regex(alone.why, /until it has heard from aa/)
  mesh.cluster.network.heal()
  mesh.run(60_000)
  const later = mesh.fill('bb-1').addresses
  t.true(later.length > 0)
  const all = [...early, ...alone.addresses, ...later]
  t.is(new Set(all).size, all.length)
})

long(
  'a copy gets its own address and no service; a card that comes back and a recovered VM keep theirs',
  (t) => {
    const mesh = new Shop('10.77.0.0/16', [1, 1, 1])
    const { id } = must(
      mesh.add('aa-1', { nics: [], services: ['db'], protect: { replicas: ['bb'], rpo: '15s' } }),
    )
    const set = (cards: object[]): string | undefined => {
      must(mesh.typed('aa-1', 'vm.set', { name: id, changes: { nics: cards } }))
      return mesh.address('aa-1', id)
    }
    const own = set(nics)
    t.truthy(own)
    t.deepEqual([set([]), set(nics)], [undefined, own])
    must(mesh.typed('aa-1', 'vm.restart', { name: id }))
    mesh.run(40_000)
    must(mesh.typed('aa-1', 'vm.copy', { name: id, as: 'copy' }))
    mesh.run(10_000)
    t.not(mesh.address('aa-1', 'copy') ?? own, own)
    t.like(mesh.typed('aa-1', 'vm.show', { name: 'copy' }), {
      value: { spec: { name: 'copy', services: undefined } },
    })
    mesh.host('aa-1').cutPower()
    mesh.run(90_000)
    must(mesh.typed('bb-1', 'site.recover', { name: 'aa', to: 'bb', force: true }))
    mesh.run(20_000)
    t.deepEqual([mesh.whereRuns(id), mesh.address('bb-1', id)], [['bb-1'], own])
  },
)
