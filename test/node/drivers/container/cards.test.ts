import test from 'ava'
import {
  type Card,
  cardSteps,
  hostFiles,
  networkCard,
  userCard,
} from '../../../../node/drivers/container/cards.ts'

const WEB = { name: 'web', aliases: [], hosts: {}, nameServers: [], searchDomains: [], isOfStack: false }
const mac = '52:54:00:00:00:01'
const user = userCard({ kind: 'user', index: 0, mac })
const veth = {
  name: 'tap1',
  end: 'end1',
  namespace: '/router',
  address: '10.77.0.5/16',
  gateway: '10.77.0.1',
}
const routed = networkCard({ kind: 'network', index: 1, mac }, veth)
const bridged: Card = {
  kind: 'bridge',
  bridge: 'br0',
  index: 0,
  mac,
  mtu: 1_500,
  port: { name: 'gwc1', bridge: 'br0', mtu: 1_500, vlans: ['del vid 1', 'add vid 7 pvid untagged'] },
}

test('a router answers all names, and a system keeps the resolvers of its own DHCP client', (t) => {
  const resolvers = (cards: Card[], isSystem = false): unknown =>
    hostFiles(WEB, cards, isSystem)['/etc/resolv.conf']
  t.is(resolvers([user]), 'nameserver 10.0.2.3\n')
  t.is(resolvers([user, routed]), 'search internal\nnameserver 10.77.0.1\n')
  t.is(resolvers([bridged]), '')
  t.is(resolvers([bridged], true), undefined)
})

test('a port is in its VLAN alone before it goes up', (t) => {
  const lines = cardSteps(WEB, [{ ...bridged, vlan: 7 }], false).map((step) => step.join(' '))
  t.deepEqual(lines.slice(1, 4), [
    'run bridge vlan del vid 1 dev gwc1',
    'run bridge vlan add vid 7 pvid untagged dev gwc1',
    'run ip link set gwc1 up',
  ])
})
