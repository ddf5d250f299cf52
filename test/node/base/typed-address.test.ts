import test from 'ava'
import { multiaddrOf, portIn } from '../../../node/base/typed-address.ts'

const READ = {
  '192.0.2.7': '/ip4/192.0.2.7/tcp/4710',
  ' 192.0.2.7:443 ': '/ip4/192.0.2.7/tcp/443',
  'Office.Example.COM.': '/dns/office.example.com/tcp/4710',
  'office.example.com:5000': '/dns/office.example.com/tcp/5000',
  '2001:DB8::7': '/ip6/2001:db8::7/tcp/4710',
  '[2001:db8::7]:5000': '/ip6/2001:db8::7/tcp/5000',
  '/ip4/192.0.2.7/tcp/5000/p2p/12D3KooW': '/ip4/192.0.2.7/tcp/5000',
  'HTTPS://Office.example.com/': '/dns/office.example.com/tcp/443/tls/ws',
  'wss://[2001:db8::7]:8443': '/ip6/2001:db8::7/tcp/8443/tls/ws',
  '/dns4/office.example.com/tcp/4710': '/dns/office.example.com/tcp/4710',
}

test('an address is read in each usual spelling', (t) => {
  for (const [typed, wanted] of Object.entries(READ)) t.is(multiaddrOf(typed), wanted, typed)
})

test('anything else is no address', (t) => {
  const wrong = [
    '',
    '192.0.2',
    '192.0.2.256',
    '192.0.2.7:0',
    'office:70000',
    'http://office',
    'https://office/godwit',
    'https://me@office',
    'a b',
    '/ip4/192.0.2.7',
  ]
  for (const typed of wrong) t.is(multiaddrOf(typed), undefined, typed)
})

test('the port of a direct address is the default, and not that of a relay', (t) => {
  const port = portIn([
    '/ip4/192.0.2.1/tcp/4710/p2p/Relay/p2p-circuit/p2p/Peer',
    '/ip4/192.0.2.7/tcp/5000/p2p/Peer',
  ])
  t.is(multiaddrOf('203.0.113.7', port), '/ip4/203.0.113.7/tcp/5000')
})
