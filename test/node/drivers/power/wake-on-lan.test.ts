import { createSocket } from 'node:dgram'
import { once } from 'node:events'
import { mkdirSync, mkdtempSync, readFileSync, rmSync, writeFileSync } from 'node:fs'
import { tmpdir } from 'node:os'
import { dirname, join } from 'node:path'
import test, { type ExecutionContext } from 'ava'
import { runProgram } from '../../../../node/base/program.ts'
import { hostSwitch } from '../../../../node/drivers/power/host-switch.ts'
import { arm, findCard, type Lan, routeTo, sendMagic } from '../../../../node/drivers/power/wake-on-lan.ts'

const mac = (last: number): string => `02:00:00:00:00:0${last}`

/** A bridge with a guest, on a bond of two cards. */
function lanOf(t: ExecutionContext): Lan {
  const sys = mkdtempSync(join(tmpdir(), 'godwit-sys-'))
  t.teardown(() => rmSync(sys, { recursive: true }))
  const files = {
    'br0/address': mac(9),
    'br0/lower_bond0': '',
    'br0/lower_tap0': '',
    'tap0/address': mac(8),
    'tap0/tun_flags': '0x1002',
    'bond0/lower_left': '',
    'bond0/lower_right': '',
    'left/device': '',
    'left/address': mac(1),
    'right/device': '',
    'right/address': mac(1),
    'right/bonding_slave/perm_hwaddr': mac(2),
  }
  for (const [path, text] of Object.entries(files)) {
    mkdirSync(dirname(join(sys, path)), { recursive: true })
    writeFileSync(join(sys, path), `${text}\n`)
  }
  const bridge = { name: 'br0', mac: mac(9), internal: false }
  const addresses = [
    { ...bridge, address: '2001:db8::5', cidr: '2001:db8::5/64', netmask: 'ffff:ffff:ffff:ffff::' },
    { ...bridge, address: '192.0.2.70', cidr: '192.0.2.70/26', netmask: '255.255.255.192' },
  ]
  return { sys, addresses }
}

const CARD = { address: '192.0.2.70', macs: [mac(1), mac(2)] }

test('the card is the physical one on the network of the neighbours', (t) => {
  const lan = lanOf(t)
  t.deepEqual(findCard('auto', ['192.0.2.71'], lan), CARD)
  t.deepEqual(findCard('auto', ['2001:db8::6'], lan), CARD)
  t.deepEqual(findCard('left', [], lan), CARD)
  t.is(findCard('auto', ['192.0.2.1', '192.0.2.70', 'name'], lan), undefined)
  t.is(findCard('off', ['192.0.2.71'], lan), undefined)
  t.deepEqual(routeTo('192.0.2.99', lan), { from: '192.0.2.70', to: '192.0.2.127' })
  t.is(routeTo('2001:db8::6', lan)?.to, 'ff02::1%br0')
})

test('each card is armed, and one is enough', async (t) => {
  const lan = lanOf(t)
  const ran = [] as string[]
  await arm(CARD, lan, (argv) =>
    ran.push(argv.join(' ')) === 1 ? Promise.reject(new Error('no')) : Promise.resolve(''),
  )
  t.deepEqual(ran, ['ethtool -s left wol g', 'ethtool -s right wol g'])
  await t.throwsAsync(
    arm(CARD, lan, () => Promise.reject(new Error('no'))),
    { message: 'ethtool -s left wol g: no' },
  )
})

test('a magic packet goes to the broadcast address', async (t) => {
  const socket = createSocket('udp4')
  t.teardown(() => void socket.close())
  await once(socket.bind(0, '127.255.255.255'), 'listening')
  const received = once(socket, 'message')
  await sendMagic({ address: '127.0.0.2', macs: [mac(1)] }, socket.address().port)
  t.is(((await received)[0] as Buffer).toString('hex'), `ffffffffffff${'020000000001'.repeat(16)}`)
})

test('a hook gets the name of the host, and nothing sleeps without a command', async (t) => {
  const file = join(lanOf(t).sys, 'woken')
  const wakeCommand = ['sh', '-c', 'echo "$GODWIT_WAKE_SITE/$GODWIT_WAKE_PEER" > "$0"', file]
  const power = hostSwitch({ command: [], interface: 'off', timeoutSeconds: 30, wakeCommand })
  t.false(power.canSleep)
  t.is(
    await new Promise((resolve) => power.wake({ name: 'crane', site: 'hill', card: undefined }, resolve)),
    undefined,
  )
  t.is(readFileSync(file, 'utf8'), 'hill/crane\n')
})

test('the time and the output of a program are bounded', async (t) => {
  t.is(await runProgram(['cat'], { input: 'x', outputBytesMax: 1 }), 'x')
  await t.throwsAsync(runProgram(['yes'], { outputBytesMax: 9 }), { message: /more than 9 bytes/ })
  await t.throwsAsync(runProgram(['sleep', '9'], { timeoutMs: 20 }), { message: /did not end/ })
})
