/** To which addresses of a guest `--check tcp:PORT` connects. */
import test from 'ava'
import { mayBeGuest } from '../../../../node/drivers/common/guest-server.ts'

const OWN = ['172.17.0.1', '2001:db8::1']

test('addresses of both families on a bridge are tried', (t) => {
  for (const address of ['192.0.2.10', '10.0.0.5', '172.17.0.2', '2001:db8::10', 'fd00::5'])
    t.true(mayBeGuest(address, OWN), address)
})

test('those of the host, of its link and of groups are not, however they are written', (t) => {
  const never = ['127.0.0.1', '0.0.0.0', '169.254.0.9', '224.0.0.1', '::1', '::', 'fe80::1', 'ff02::1']
  for (const address of [
    ...never,
    ...OWN,
    '::ffff:127.0.0.1',
    '::ffff:c000:20a',
    '2001:DB8:0::1',
    'localhost',
  ])
    t.false(mayBeGuest(address, OWN), address)
})
