import { mkdirSync, mkdtempSync, rmSync, writeFileSync } from 'node:fs'
import { tmpdir } from 'node:os'
import { join } from 'node:path'
import test from 'ava'
import { BASELINE_LEVEL, FEATURE_LEVEL } from '../../../../protocols/features.ts'
import { labelOf, type Machine, pick, readConfig } from '../../../../node/base/config/config.ts'
import type { Flags, Key } from '../../../../node/base/config/config-keys.ts'
import { describeFailure, exitOf } from '../../../../protocols/errors.ts'
import { refusalOf } from '../../../refusals.ts'

const folder = mkdtempSync(join(tmpdir(), 'godwit-config-'))
test.after.always(() => rmSync(folder, { recursive: true, force: true }))

const machine: Machine = {
  root: true,
  hostname: 'Crane-7.harbour.example',
  cpus: 4,
  memoryMiB: 8_000,
  cwd: '/srv',
  hasIpv6: false,
  diskGiB: () => 100,
}
let files = 0
const file = (text: string): string => {
  const path = join(folder, `${++files}.yaml`)
  writeFileSync(path, text)
  return path
}

const read = (flags: Flags, env: Record<string, string> = {}, on: Partial<Machine> = {}) =>
  readConfig(flags, { HOME: '/home/ana', ...env }, { ...machine, ...on })

test('only `off` opens the status endpoint, also in a file of release 0.3.0', async (t) => {
  for (const [written, tokens] of [
    ['auto', 'required'],
    ['required', 'required'],
    ['off', 'off'],
    ['false', 'off'],
  ]) {
    const outcome = await read({ config: file(`http: { tokens: ${written} }`) })
    t.like(outcome, { value: { config: { http: { tokens } } } }, written)
  }
})

test('the defaults are valid', async (t) => {
  // An empty file of our own keeps a real /etc/godwit/config.yaml out of the test.
  const outcome = await read({ config: file('') })
  t.true(outcome.ok)
  if (!outcome.ok) return
  t.deepEqual(outcome.value.config, {
    dataDir: '/var/lib/godwit',
    devices: {},
    folders: {},
    markDir: '/var/lib/godwit-marks',
    socket: '/var/lib/godwit/control.sock',
    name: 'crane-7',
    listen: ['/ip4/0.0.0.0/tcp/4710'],
    announce: [],
    joinListen: ['/ip4/0.0.0.0/tcp/4711'],
    bulkListen: ['/ip4/0.0.0.0/tcp/4712'],
    copyPorts: '4800-4999',
    hostChecks: {},
    hostCheckSeconds: 60,
    joinDir: '/etc/godwit/join',
    tunnelPort: 4714,
    webSocket: { url: 'off', listen: '127.0.0.1:4715' },
    mdns: true,
    raft: { vote: true, uplink: '', levelMax: FEATURE_LEVEL },
    pools: {},
    torrent: { listen: 'off' },
    traces: { endpoint: 'off', headers: [] },
    transfer: { limits: [], timeZone: '', yield: true },
    operatorGroup: '',
    operatorListen: ['/ip4/0.0.0.0/tcp/4713'],
    viewerGroup: '',
    viewerSocket: '/run/godwit/viewer.sock',
    http: { listen: '127.0.0.1:4780', tokens: 'required', hosts: [], certFile: '', keyFile: '' },
    capacity: { cpus: 4, memoryMiB: 8_000, reservedMemoryMiB: 512, diskGiB: 100, pools: {} },
    store: { pool: 'default', quota: '90%', keyFiles: [], level: 3, mergeAfter: 32, mergeStep: 1024 },
    labels: {},
    lan: { interface: 'auto', public: false },
    offeredTo: {},
    loopbackPorts: [],
    bridges: [],
    guestAccess: 'mesh',
    signers: [],
    upgrade: { signers: [], osCommand: [] },
    metered: false,
    monthlyBudget: 'off',
    billingDay: 1,
    driver: 'auto',
    placement: { command: [] },
    sleep: { command: [], interface: 'auto', timeoutSeconds: 300, wakeCommand: [] },
    runtimes: {},
    witness: false,
    hostShutdown: { seconds: 180, kill: false },
    alerts: {
      webhook: 'off',
      slack: 'off',
      discord: 'off',
      ntfy: 'off',
      gotify: 'off',
      mailTo: [],
      mailServer: 'smtp://localhost',
      mailFrom: '',
      syslog: 'off',
      command: [],
      diskFullDays: 3,
      vmStarts: 3,
      lostMinutes: 5,
      clockMinutes: 2,
    },
    log: { level: 'info' },
  })
  t.true(Object.values(outcome.value.origins).every((origin) => origin === 'default'))
})

test('without root the folders are in the home of the user', async (t) => {
  const outcome = await read({ config: file('') }, {}, { root: false })
  t.is(outcome.ok && outcome.value.config.dataDir, '/home/ana/.local/share/godwit')
  t.is(outcome.ok && outcome.value.config.markDir, '/home/ana/.local/state/godwit/marks')
  const xdg = await read({ config: file('') }, { XDG_DATA_HOME: '/data' }, { root: false })
  t.is(xdg.ok && xdg.value.config.dataDir, '/data/godwit')
})

test('a flag comes before a variable, that before the file, and that before the default', async (t) => {
  const config = file(
    'name: from-file\ndriver: tcg\nlabels: {disk: ssd}\nhttp: {listen: 127.0.0.1:1}\nmdns: false\n',
  )
  const outcome = await read(
    { config, name: 'from-flag', listen: ['/ip4/10.0.0.1/tcp/5000'] },
    { GODWIT_NAME: 'from-env', GODWIT_DRIVER: 'none', GODWIT_CAPACITY_CPUS: '3' },
  )
  t.true(outcome.ok)
  if (!outcome.ok) return
  const { config: got, origins } = outcome.value
  t.is(got.name, 'from-flag')
  t.is(origins.name, 'flag --name')
  t.is(got.driver, 'none')
  t.is(origins.driver, 'env GODWIT_DRIVER')
  t.deepEqual(got.labels, { disk: 'ssd' })
  t.is(origins.labels, `file ${config}`)
  t.is(origins['http.listen'], `file ${config}`)
  t.is(got.mdns, false)
  t.is(got.capacity.cpus, 3)
  t.deepEqual(got.joinListen, ['/ip4/10.0.0.1/tcp/5001'])
  t.deepEqual(got.bulkListen, ['/ip4/10.0.0.1/tcp/5002'])
})

// What is typed, in the file or as a flag, and what comes of it.
const bulk: [listen: string, bulkListen: string, flag: string | undefined, got: string[]][] = [
  ['/ip4/0.0.0.0/tcp/0', '', undefined, ['/ip4/0.0.0.0/tcp/0']],
  ['/ip4/0.0.0.0/tcp/65534', '', undefined, ['/ip4/0.0.0.0/tcp/0']],
  ['/ip4/0.0.0.0/tcp/4710', 'bulkListen: [off]', undefined, ['off']],
  ['/ip4/0.0.0.0/tcp/4710', 'bulkListen: [/ip4/10.0.0.1/tcp/7]', undefined, ['/ip4/10.0.0.1/tcp/7']],
  ['/ip4/0.0.0.0/tcp/4710', '', 'off', ['off']],
]
for (const [listen, text, flag, got] of bulk) {
  test(`sockets for bulk: ${listen} ${text} ${flag ?? ''}`, async (t) => {
    const flags = flag === undefined ? {} : { 'bulk-listen': flag }
    const outcome = await read({ config: file(`listen: [${listen}]\n${text}\n`), ...flags })
    t.true(outcome.ok)
    if (outcome.ok) t.deepEqual(outcome.value.config.bulkListen, got)
  })
}

// Forms in which people write the same.
const forms: [text: string, key: Key, got: unknown][] = [
  ['http.listen: off', 'http.listen', 'off'],
  ['http: off', 'http.listen', 'off'],
  ['bulkListen: off', 'bulkListen', ['off']],
  ['bulkListen: false', 'bulkListen', ['off']],
  ['listen: /ip4/10.0.0.1/tcp/5000', 'listen', ['/ip4/10.0.0.1/tcp/5000']],
  ['mdns: off', 'mdns', false],
  ['store.quota: 200 GiB', 'store.quota', '200 GiB'],
  ['store: { quota: 80 }', 'store.quota', '80%'],
  ['capacity: { cpus: 2 }\ncapacity.memoryMiB: 16GB', 'capacity.memoryMiB', 16_384],
  ['capacity.memoryMiB: 6GiB', 'capacity.reservedMemoryMiB', 0],
  ['capacity.reservedMemoryMiB: 1GiB', 'capacity.reservedMemoryMiB', 1_024],
  ['capacity.diskGiB: 1TiB', 'capacity.diskGiB', 1_024],
  ['labels: { release: 1.10 }', 'labels', { release: '1.10' }],
  ['dataDir: ~/godwit', 'dataDir', '/home/ana/godwit'],
  ['dataDir: $HOME/godwit', 'dataDir', '/home/ana/godwit'],
  ['store.keyFiles: ~/key', 'store.keyFiles', ['/home/ana/key']],
  ['mdns: false\rname: quay\r', 'name', 'quay'],
]
for (const [text, key, got] of forms)
  test(`reads ${text.replaceAll(/\s/g, ' ')}`, async (t) => {
    const outcome = await read({ config: file(text) })
    t.true(outcome.ok, outcome.ok ? '' : describeFailure(outcome.failure))
    if (outcome.ok) t.deepEqual(pick(outcome.value.config, key), got)
  })

test('a path is relative to the file or folder where it was written', async (t) => {
  const inFile = await read({ config: file('dataDir: peer') })
  t.is(inFile.ok && inFile.value.config.dataDir, join(folder, 'peer'))
  const typed = await read({ config: file(''), 'data-dir': 'peer' })
  t.is(typed.ok && typed.value.config.dataDir, '/srv/peer')
})

// One row per fault: what is written, and what is said of it, exit status 2 always.
const faults: [what: string, flags: Flags, env: Record<string, string>, text: string, said: RegExp][] = [
  ['an unknown key', {}, {}, 'name: a\nlistn: []\n', /\.yaml:2:1: listn: unknown key; did you mean listen\?/],
  ['an unknown key inside', {}, {}, 'log:\n  levle: info\n', /\.yaml:2:3: log\.levle: unknown key/],
  ['a key in another case', {}, {}, 'Name: quay\n', /:1:1: Name: unknown key; did you mean name\?/],
  [
    'a key in both forms',
    {},
    {},
    'http: { listen: off }\nhttp.listen: off\n',
    /:2:1: http\.listen: is set twice/,
  ],
  ['a fault under a dotted key', {}, {}, 'name: a\nlog.level: loud\n', /:2:1: log\.level: must be debug or/],
  ['a merge size that is a word', {}, {}, 'store: { mergeAfter: off }\n', /mergeAfter: must be a size from/],
  ['a merge size below 1MiB', {}, {}, 'store: { mergeAfter: 512KiB }\n', /mergeAfter: must be a size from/],
  ['a merge size above 1TiB', {}, {}, 'store: { mergeStep: 9999TiB }\n', /mergeStep: must be a size from/],
  ['a quota without a unit', {}, {}, 'store: { quota: 200 }\n', /store\.quota: must be a size \(200GiB\)/],
  ['a wrong type', {}, {}, 'mdns: maybe\n', /\.yaml:1:\d+: mdns: must be true or false/],
  ['a wrong number', {}, {}, 'capacity:\n  cpus: -1\n', /:2:\d+: capacity\.cpus: must be at least 0/],
  ['a wrong word', {}, {}, 'driver: xen\n', /driver: must be auto or kvm or tcg or none/],
  ['a wrong address', {}, {}, 'listen: [10.0.0.1:4710]\n', /listen\[0\]: must be a multiaddr/],
  [
    'an address out of range',
    {},
    {},
    'listen: [/ip4/10.0.0.300/tcp/4710]\n',
    /listen\[0\]: must be a multiaddr/,
  ],
  ['a range of ports that ends before it begins', {}, {}, 'copyPorts: 4900-4800\n', /copyPorts/],
  ['off beside an address', {}, {}, 'bulkListen: [off, /ip4/10.0.0.3/tcp/4712]\n', /bulkListen/],
  ['a wrong endpoint', {}, {}, 'http: {listen: "4780"}\n', /http\.listen: must be address:port, or off/],
  ['broken YAML', {}, {}, 'name: [a\n', /\.yaml:\d+:\d+: yaml/],
  ['a Markdown fence', {}, {}, '```yaml\nname: a\n```\n', /:1:1: yaml: this line belongs to Markdown/],
  ['a no-break space', {}, {}, 'mdns: true\nname:\u00a0a\n', /:2:6: yaml: a no-break space/],
  ['a key said twice', {}, {}, 'name: a\nname: b\n', /\.yaml:2:1: yaml: .*unique/],
  ['a text for a map', {}, {}, 'labels: crane\n', /\.yaml:1:1: labels: must be a map/],
  ['a list for a map', {}, {}, '- a\n', /\.yaml:1:1: document: must be a map/],
  ['a flag', { driver: 'xen' }, {}, '', /^--driver: /],
  ['a label without a value', { label: ['disk'] }, {}, '', /^--label: must be key=value/],
  ['a variable', {}, { GODWIT_LISTEN: '/ip4/x/tcp/1' }, '', /^GODWIT_LISTEN: must be a multiaddr/],
  ['a socket that is too long', { socket: `/${'a'.repeat(107)}` }, {}, '', /has 108 bytes/],
]
for (const [what, flags, env, text, said] of faults) {
  test(`refuses ${what}`, async (t) => {
    const outcome = await read({ config: file(text), ...flags }, env)
    t.false(outcome.ok)
    if (outcome.ok) return
    t.regex(describeFailure(outcome.failure), said)
    t.is(exitOf(outcome.failure), 2)
  })
}

test('a given configuration file must exist', async (t) => {
  const outcome = await read({ config: join(folder, 'none.yaml') })
  t.false(outcome.ok)
  t.regex(refusalOf(outcome), /none\.yaml: no such file/)
})

const hosts: [host: string, label: string][] = [
  ['crane', 'crane'],
  ['Crane.example.org', 'crane'],
  ['my_host', 'my-host'],
  ['-x-', 'x'],
  ['...', 'peer'],
  ['a'.repeat(80), 'a'.repeat(63)],
]
for (const [host, label] of hosts)
  test(`host ${host.slice(0, 20)} is called ${label.slice(0, 20)}`, (t) => t.is(labelOf(host), label))

test('transfer.limits is a list of rules, or one rate', async (t) => {
  const config = file(`transfer:
  timeZone: Europe/Berlin
  limits:
    - { rate: 20Mbit, from: '08:00', until: '18:00', days: mon-fri }
    - { to: hill/heron, up: 1MB }
`)
  const outcome = await read({ config })
  t.true(outcome.ok)
  if (!outcome.ok) return
  t.is(outcome.value.config.transfer.timeZone, 'Europe/Berlin')
  t.like(outcome.value.config.transfer.limits, {
    length: 2,
    0: { to: 'other-sites', up: 2.5e6, down: 2.5e6, from: 480, until: 1_080, days: [1, 2, 3, 4, 5] },
    1: { to: 'hill/heron', up: 1e6, down: undefined },
  })
  const flag = await read({ config, bwlimit: ['40Mbit'] })
  t.like(flag.ok && flag.value.config.transfer.limits[0], { to: 'other-sites', up: 5e6, down: 5e6 })
})

const bad: [what: string, limit: string, why: RegExp][] = [
  ['no rate', '{ to: hill }', /rate is missing/],
  ['a rate without a unit', "{ rate: '40' }", /rate of at least/],
  ['half a window', "{ rate: 1Mbit, from: '08:00' }", /go together/],
  ['a day that is none', '{ rate: 1Mbit, days: monday }', /must be days/],
  ['a key that is none', '{ rate: 1Mbit, site: hill }', /site/],
]
for (const [what, limit, why] of bad)
  test(`a limit with ${what} is refused`, async (t) => {
    const outcome = await read({ config: file(`transfer: { limits: [${limit}] }`) })
    t.false(outcome.ok)
    t.regex(outcome.ok ? '' : JSON.stringify(outcome.failure), why)
  })

test('a peer listens on IPv6 as well, unless the kernel lacks it', async (t) => {
  const outcome = await read({ config: file('') }, {}, { hasIpv6: true })
  const both = (port: number): string[] => [`/ip4/0.0.0.0/tcp/${port}`, `/ip6/::/tcp/${port}`]
  const config = {
    listen: both(4710),
    joinListen: both(4711),
    bulkListen: both(4712),
    operatorListen: both(4713),
  }
  t.like(outcome, { value: { config } })
})

test('a highest feature level below the baseline is refused', async (t) => {
  const limited = (level: number) => read({ config: file('') }, { GODWIT_RAFT_LEVEL_MAX: String(level) })
  const outcome = await limited(BASELINE_LEVEL - 1)
  t.regex(refusalOf(outcome), /GODWIT_RAFT_LEVEL_MAX.*must be at least 45/)
  t.true((await limited(BASELINE_LEVEL)).ok)
})

test('a label with two values is refused', async (t) => {
  const outcome = await read({ config: file(''), label: ['disk=ssd', 'rack=1,disk=hdd'] })
  t.like(outcome, { failure: { why: '--label: disk is given twice: a label has one value' } })
})

test('a data folder on another machine is refused, unless a local folder has that name already', async (t) => {
  const config = file('dataDir: nas:godwit\n')
  const why = 'dataDir: nas:godwit names another machine, to which Godwit does not connect'
  t.like(await read({ config }), { failure: { why } })
  t.like(await read({ config: file(''), 'data-dir': 'nas:godwit' }), { failure: { why } })
  mkdirSync(join(folder, 'nas:godwit'))
  t.like(await read({ config }), { value: { config: { dataDir: join(folder, 'nas:godwit') } } })
})
