import test from 'ava'
import { cloudInitSeed } from '../../../../node/drivers/qemu/cloud-init.ts'
import { machineConfig, vmNumber } from './machines.ts'

const SECTOR = 2048
const seedOf = (cloudInit: Record<string, string>): Buffer => {
  const seed = cloudInitSeed(vmNumber(1), machineConfig({ spec: { cloudInit } }).spec)
  return Buffer.from(seed ?? [])
}

/** Reads names and contents of the files in the root directory, by ECMA-119 and Rock Ridge. */
function filesOf(image: Buffer): Record<string, string> {
  const files: Record<string, string> = {}
  const root = image.readUInt32LE(16 * SECTOR + 156 + 2) * SECTOR
  for (let at = root; image.readUInt8(at) > 0; at += image.readUInt8(at)) {
    const record = image.subarray(at, at + image.readUInt8(at))
    if ((record.readUInt8(25) & 2) !== 0) continue
    const identifier = record.readUInt8(32)
    let name = ''
    for (
      let use = 33 + identifier + ((33 + identifier) % 2);
      use + 4 <= record.length;
      use += record.readUInt8(use + 2)
    )
      if (record.toString('latin1', use, use + 2) === 'NM')
        name = record.toString('latin1', use + 5, use + record.readUInt8(use + 2))
    const start = record.readUInt32BE(6) * SECTOR
    files[name] = image.toString('utf8', start, start + record.readUInt32LE(10))
  }
  return files
}

test('a spec without cloud-init has no seed', (t) => {
  t.is(cloudInitSeed(vmNumber(1), machineConfig().spec), undefined)
})

const seeds: [what: string, cloudInit: Record<string, string>, files: Record<string, string>][] = [
  [
    'user data alone',
    { userData: '#cloud-config\n' },
    { 'meta-data': `instance-id: ${vmNumber(1)}\nlocal-hostname: web\n`, 'user-data': '#cloud-config\n' },
  ],
  ['both', { userData: 'a', metaData: 'b' }, { 'meta-data': 'b', 'user-data': 'a' }],
  ['no user data', { userData: '', metaData: 'b' }, { 'meta-data': 'b', 'user-data': '' }],
  [
    'several sectors of text that is not ASCII',
    { userData: 'é'.repeat(5000), metaData: 'b' },
    { 'meta-data': 'b', 'user-data': 'é'.repeat(5000) },
  ],
]

for (const [what, cloudInit, files] of seeds) {
  test(`a seed with ${what} has the right files, and always the same bytes`, (t) => {
    const seed = seedOf(cloudInit)
    t.deepEqual(filesOf(seed), files)
    t.true(seed.equals(seedOf(cloudInit)))
  })
}

const CARD = { kind: 'bridge', bridge: 'br0', mac: '52:54:00:00:00:01' }
const seedFiles = (spec: Record<string, unknown>): Record<string, string> =>
  filesOf(Buffer.from(cloudInitSeed(vmNumber(1), machineConfig({ spec }).spec) ?? []))

test('fixed addresses of cards become a network configuration, with no user data as well', (t) => {
  const fixed = { address: '192.0.2.10/24', gateway: '192.0.2.1', nameServers: ['192.0.2.53'] }
  const files = seedFiles({ machine: 2, nics: [{ ...CARD, ...fixed }, {}] })
  t.deepEqual(Object.keys(files), ['meta-data', 'network-config', 'user-data'])
  t.is(files['user-data'], '#cloud-config\n{}\n')
  const dhcp = { type: 'dhcp' }
  const subnet = {
    type: 'static',
    address: fixed.address,
    gateway: fixed.gateway,
    dns_nameservers: fixed.nameServers,
  }
  t.like(JSON.parse(files['network-config'] ?? ''), {
    version: 1,
    config: [
      { type: 'physical', name: 'eth0', mac_address: CARD.mac, subnets: [subnet] },
      { type: 'physical', name: 'eth1', subnets: [dhcp] },
    ],
  })
  const six = seedFiles({ nics: [{ ...CARD, address: '2001:db8::a/64' }] })['network-config'] ?? ''
  t.like(JSON.parse(six), { config: [{ subnets: [{ type: 'static6', address: '2001:db8::a/64' }] }] })
})

test('a network configuration in the spec is used as it is', (t) => {
  const networkConfig = 'version: 2\nethernets: {all: {match: {name: "e*"}, dhcp4: true}}\n'
  const spec = { cloudInit: { userData: '', networkConfig }, nics: [{ ...CARD, address: '192.0.2.10/24' }] }
  t.is(seedFiles(spec)['network-config'], networkConfig)
})

const metaData: [written: string, seed: string][] = [
  ['local-hostname: on\n', `local-hostname: on\ninstance-id: ${vmNumber(1)}\n`],
  ['---\n# Ours\na: 0x1f\n', `---\n# Ours\na: 0x1f\ninstance-id: ${vmNumber(1)}\n`],
  ['{"a": "on"}', `{ "a": "on", instance-id: ${vmNumber(1)} }\n`],
  ['instance-id: mine\n', 'instance-id: mine\n'],
  ['a: [', 'a: ['],
]
for (const [written, seed] of metaData) {
  test(`meta-data ${JSON.stringify(written)} has an instance-id from machine layout 2 on`, (t) => {
    const cloudInit = { userData: '', metaData: written }
    t.is(seedFiles({ machine: 2, cloudInit })['meta-data'], seed)
    t.is(seedFiles({ cloudInit })['meta-data'], written)
  })
}

test('a host name that looks like a number, a date or a boolean is quoted', (t) => {
  for (const name of ['101', '0x1f', '2024-01-01', '1e3', 'on', 'null']) {
    const { spec } = machineConfig({ spec: { name, cloudInit: { userData: '' } } })
    const seed = Buffer.from(cloudInitSeed(vmNumber(1), spec) ?? [])
    t.is(filesOf(seed)['meta-data'], `instance-id: ${vmNumber(1)}\nlocal-hostname: "${name}"\n`)
  }
})

test('the volume name is in lower case from machine layout 2 on, as the documentation of cloud-init has it', (t) => {
  const { spec } = machineConfig({ spec: { machine: 2, cloudInit: { userData: '' } } })
  const seed = Buffer.from(cloudInitSeed(vmNumber(1), spec) ?? [])
  t.is(seed.toString('latin1', 16 * SECTOR + 40, 16 * SECTOR + 72).trimEnd(), 'cidata')
})

test('a seed has the volume name CIDATA and the length that it states', (t) => {
  const seed = seedOf({ userData: 'x'.repeat(9000) })
  t.is(seed.toString('latin1', 16 * SECTOR, 16 * SECTOR + 7), '\x01CD001\x01')
  t.is(seed.toString('latin1', 16 * SECTOR + 40, 16 * SECTOR + 72).trimEnd(), 'CIDATA')
  t.is(seed.readUInt32LE(16 * SECTOR + 80) * SECTOR, seed.length)
  t.is(seed.readUInt32BE(16 * SECTOR + 84) * SECTOR, seed.length)
  t.is(seed.length % (32 * SECTOR), 0)
})

test('a card with addresses of both families gets both', (t) => {
  const card = { ...CARD, address: '192.0.2.10/24', address6: '2001:db8::a/64', gateway6: '2001:db8::1' }
  const subnets = [
    { type: 'static', address: card.address },
    { type: 'static6', address: card.address6, gateway: card.gateway6 },
  ]
  t.like(JSON.parse(seedFiles({ nics: [card] })['network-config'] ?? ''), { config: [{ subnets }] })
})

test('all cards of a guest with user data use DHCP, and the first has the default route', (t) => {
  const spec = { machine: 2, cloudInit: { userData: '' }, nics: [{}, CARD] }
  t.like(JSON.parse(seedFiles(spec)['network-config'] ?? ''), {
    ethernets: {
      eth0: { dhcp4: true, 'dhcp4-overrides': { 'route-metric': 100 }, optional: undefined },
      eth1: {
        match: { macaddress: CARD.mac },
        dhcp4: true,
        'dhcp4-overrides': { 'route-metric': 200 },
        optional: true,
      },
    },
  })
  t.is(seedFiles({ ...spec, machine: 1 })['network-config'], undefined)
  t.is(cloudInitSeed(vmNumber(1), machineConfig({ spec: { machine: 2, nics: spec.nics } }).spec), undefined)
})

test('from machine layout 3 on cloud-init sets up the network at each boot', (t) => {
  const cloudInit = { userData: '' }
  t.regex(seedFiles({ machine: 3, cloudInit })['vendor-data'] ?? '', /when: \[boot-new-instance, boot\]/)
  t.is(seedFiles({ machine: 2, cloudInit })['vendor-data'], undefined)
})

const networkOf = (spec: Record<string, unknown>): unknown =>
  JSON.parse(seedFiles({ machine: 5, ...spec })['network-config'] ?? '')

test('from machine layout 5 on, cards are found by their MAC addresses and keep their names', (t) => {
  const four = { address: '192.0.2.10/24', gateway: '192.0.2.1', nameServers: ['192.0.2.53'] }
  const other = { ...CARD, mac: '52:54:00:00:00:02' }
  t.deepEqual(
    networkOf({ nics: [{ ...CARD, ...four, address6: '2001:db8::a/64', gateway6: 'fe80::1' }, other] }),
    {
      version: 2,
      ethernets: {
        eth0: {
          match: { macaddress: CARD.mac },
          addresses: [four.address, '2001:db8::a/64'],
          routes: [{ to: '0.0.0.0/0', via: four.gateway }],
          gateway6: 'fe80::1',
          nameservers: { addresses: four.nameServers },
        },
        eth1: {
          match: { macaddress: other.mac },
          dhcp4: true,
          'dhcp4-overrides': { 'route-metric': 200 },
          optional: true,
        },
      },
    },
  )
  const spec = { cloudInit: { userData: '' }, nics: [CARD, other] }
  t.like(networkOf(spec), { ethernets: { eth0: { 'set-name': undefined } } })
  t.like(networkOf({ ...spec, machine: 4 }), { ethernets: { eth0: { 'set-name': 'eth0' } } })
})

test('a gateway outside the subnet is on the link', (t) => {
  const card = {
    ...CARD,
    address: '192.0.2.10/32',
    gateway: '192.0.2.1',
    address6: '2001:db8::a/128',
    gateway6: '2001:db8::1',
  }
  const routes = [
    { to: '0.0.0.0/0', via: card.gateway, 'on-link': true },
    { to: '::/0', via: card.gateway6, 'on-link': true },
  ]
  t.like(networkOf({ nics: [card] }), { ethernets: { eth0: { routes, gateway6: undefined } } })
  const near = { ...card, address6: '2001:db8:0:0:5::a/64' }
  t.like(networkOf({ nics: [near] }), { ethernets: { eth0: { gateway6: card.gateway6 } } })
})

test('older layouts, and guests without cloud-init, get fixed addresses in format version 1', (t) => {
  const nics = [{ ...CARD, address: '192.0.2.10/24' }]
  const ignition = { userData: '{"ignition": {"version": "3.4.0"}}' }
  for (const spec of [{ machine: 4 }, { os: 'windows' }, { cloudInit: ignition }])
    t.like(networkOf({ nics, ...spec }), { version: 1 })
})
