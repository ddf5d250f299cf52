import test from 'ava'
import { guestAddresses, type GuestAddresses } from '../../../../node/drivers/guest-access/addresses.ts'
import type { GuestAddress, GuestPort } from '../../../../node/drivers/guest-port.ts'
import { multiaddrHost } from '../../../../node/drivers/guest-access/host-address.ts'
import { vmSpec } from '../../../../node/vm/spec/spec-checks.ts'
import type { Done } from '../../../../protocols/outcome.ts'
import { ok } from '../../../../protocols/outcome.ts'

const MAC = '52:54:00:12:34:56'

function found(nics: object[], known: GuestAddress[] = []): GuestAddresses | undefined {
  const port = {
    addresses: (_: unknown, macs: string[], done: Done<GuestAddress[]>) =>
      done(ok(known.filter(({ mac }) => macs.includes(mac)))),
  } as unknown as GuestPort
  const spec = vmSpec.parse({ name: 'web', disks: [{ image: 'debian' }], nics })
  let answer: GuestAddresses | undefined
  guestAddresses(port, { id: 'harbour1-x', name: 'web', spec }, '192.0.2.1', (each) => (answer = each))
  return answer
}

test('a forwarded port leads to the guest by the address of its host', (t) => {
  t.is(found([{ kind: 'user', forwards: ['8022:22', '8080:80'] }])?.ssh, 'ssh -p 8022 USER@192.0.2.1')
  t.is(found([{ kind: 'user', forwards: ['127.0.0.1:8022:22'] }])?.ssh, 'ssh -p 8022 USER@127.0.0.1')
  t.is(found([{ kind: 'user', forwards: ['5353:22/udp'] }])?.ssh, '')
  t.is(found([{ kind: 'user' }])?.ssh, '')
})

test('on a bridge the guest has an address of its own, IPv4 first', (t) => {
  const source = 'neighbour' as const
  const answer = found(
    [{ kind: 'bridge', bridge: 'br0', mac: MAC }],
    [
      { address: 'fe80::1', mac: MAC, source },
      { address: '2001:db8::7', mac: MAC, source },
      { address: '192.0.2.7', mac: MAC, source },
      { address: '192.0.2.8', mac: '52:54:00:00:00:01', source },
    ],
  )
  t.deepEqual(
    answer?.addresses.map(({ address }) => address),
    ['192.0.2.7', '2001:db8::7'],
  )
  t.is(answer?.ssh, 'ssh USER@192.0.2.7')
})

test('a host is reached by an address of its own that is not a relay', (t) => {
  const relayed = '/ip4/203.0.113.1/tcp/4710/p2p/12D3/p2p-circuit/p2p/12D4'
  t.is(multiaddrHost([relayed, '/ip4/127.0.0.1/tcp/4710', '/ip4/192.0.2.5/tcp/4710/p2p/12D4']), '192.0.2.5')
  t.is(multiaddrHost(['/ip4/127.0.0.1/tcp/4710']), '127.0.0.1')
  t.is(multiaddrHost([relayed]), undefined)
})
