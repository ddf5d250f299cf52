import test from 'ava'
import { stringify } from 'yaml'
import { parseSpec } from '../../../node/vm/spec/spec-text.ts'
import { vmSpec } from '../../../node/vm/spec/spec-checks.ts'
import { SPEC_BYTES_MAX } from '../../../protocols/limits.ts'
import { spelled } from '../../../protocols/wording/phrases.ts'
import { fc, testProp } from '../../properties.ts'

const base = 'name: till\ndisks: [{image: debian}]\n'
const base1 = { name: 'till', disks: [{ image: 'debian' }] }

test('a spec with a name and a disk gets every default', (t) => {
  t.deepEqual(parseSpec(base, 'till.yaml'), {
    ok: true,
    value: {
      version: 1,
      name: 'till',
      cpus: 1,
      memoryMiB: 512,
      firmware: 'bios',
      disks: [{ image: 'debian' }],
      nics: [],
      autostart: true,
      dependsOn: [],
      labels: {},
      policy: 'autonomous',
      failover: 'manual',
    },
  })
})

test('a spec with every key keeps them all, and its JSON parses to the same spec', (t) => {
  const text = `
version: 1
name: till
cpus: 4
cpuModel: Haswell-v4
memory: 2GiB
firmware: uefi
disks:
  - image: debian
    size: 20GiB
  - {image: data, sizeMiB: 100}
nics:
  - {kind: bridge, bridge: br0, mac: 52:54:00:12:34:56}
  - {}
cloudInit:
  userData: |
    #cloud-config
autostart: false
dependsOn: [db]
labels: {rack: "1"}
policy: pinned
failover: manual
`
  const parsed = parseSpec(text, 'till.yaml')
  t.like(parsed, {
    ok: true,
    value: {
      memoryMiB: 2048,
      disks: [
        { image: 'debian', sizeMiB: 20_480 },
        { image: 'data', sizeMiB: 100 },
      ],
      nics: [{ kind: 'bridge', bridge: 'br0', mac: '52:54:00:12:34:56' }, { kind: 'user' }],
      labels: { rack: '1' },
    },
  })
  t.deepEqual(parseSpec(JSON.stringify(parsed.ok && parsed.value), 'again'), parsed)
})

test('line endings of every system are read', (t) => {
  const text = `# Ours\n${base}cpus: 3\n`
  for (const end of ['\r', '\r\n']) {
    t.deepEqual(parseSpec(text.replaceAll('\n', end), 'till.yaml'), parseSpec(text, 'till.yaml'))
  }
})

const memories: [written: string, mib: number][] = [
  ['memory: 512MiB', 512],
  ['memory: 512', 512],
  ['memory: "512"', 512],
  ['memory: 2 GiB', 2048],
  ['memory: 1.5GiB', 1536],
  ['memory: 2G', 2048],
  ['memory: 2GB', 2048],
  ['memory: 2Gi', 2048],
  ['memory: 2048M', 2048],
  ['memory: "2gib"', 2048],
  ['memory: 1TiB', 1024 ** 2],
  ['memoryMiB: 2048', 2048],
]

for (const [written, mib] of memories) {
  test(`${written} is ${mib} MiB`, (t) => {
    t.like(parseSpec(`${base}${written}\n`, 'till.yaml'), { ok: true, value: { memoryMiB: mib } })
  })
}

test('numbers are read as they were typed where text is meant', (t) => {
  const text =
    'name: 0123\ndisks: [{image: 12.10}]\nlabels: {rack: 1.10, ssd: true}\ndependsOn: [0x1f, &a 007]\n'
  t.like(parseSpec(text, 'till.yaml'), {
    ok: true,
    value: {
      name: '0123',
      disks: [{ image: '12.10' }],
      labels: { rack: '1.10', ssd: 'true' },
      dependsOn: ['0x1f', '007'],
    },
  })
})

test('what vm show prints is the spec of the same VM, or of a copy with another name', (t) => {
  const value = { ...base1, cpus: 3 }
  const shown = stringify({ schema: 1, kind: 'vm-detail', item: { vm: { name: 'till' }, spec: value } })
  t.like(parseSpec(shown, 'stdin'), { ok: true, value: { name: 'till', cpus: 3, machine: 1 } })
  t.like(parseSpec(shown, 'stdin', 'shop'), { ok: true, value: { name: 'shop', cpus: 3 } })
  t.like(parseSpec(shown.replace('cpus: 3', 'cpus: x'), 'stdin'), {
    failure: { line: 10, key: 'item.spec.cpus' },
  })
})

const foreign: [what: string, text: string][] = [
  ['a libvirt domain', "<domain type='kvm'>\n  <name>web</name>\n</domain>\n"],
  ['a libvirt domain', "<?xml version='1.0'?>\n<!-- edit with virsh -->\n<domain type='kvm'/>\n"],
  ['an OVF description', '<?xml version="1.0"?>\n<Envelope xmlns="x">\n</Envelope>'],
  ['the configuration of a Proxmox VM', 'cores: 2\nmemory: 2048\nscsi0: local-lvm:vm-100-disk-0,size=32G\n'],
  ['a Compose file', 'services:\n  web:\n    image: nginx\n'],
  ['a Kubernetes manifest', 'apiVersion: kubevirt.io/v1\nkind: VirtualMachine\n'],
  ['cloud-init user data', '#cloud-config\nusers: []\n'],
]
for (const [what, text] of foreign) {
  test(`${what} is named: ${text.slice(0, 20).trim()}`, (t) => {
    const parsed = parseSpec(text, 'web')
    const said = !parsed.ok && 'why' in parsed.failure ? spelled(parsed.failure.why) : ''
    t.true(said.startsWith(`this is ${what}, not a VM spec: `), said)
  })
}

test('the schema accepts sizes with units from command-line flags', (t) => {
  t.like(vmSpec.parse({ name: 'till', memory: '1GiB', disks: [{ image: 'debian', size: '2GiB' }] }), {
    memoryMiB: 1024,
    disks: [{ sizeMiB: 2048 }],
  })
})

type Fault = { line: number; column: number; key: string; why: string | RegExp }
const at = (line: number, column: number, key: string, why: string | RegExp): Fault => ({
  line,
  column,
  key,
  why,
})
const bomb = Array.from(
  { length: 8 },
  (_, i) => `  k${i}: &a${i} [x, ${`*a${i - 1},`.repeat(i > 0 ? 9 : 0)}]`,
)

const faults: [what: string, text: string | Uint8Array, fault: Fault][] = [
  ['nothing', '', at(1, 1, 'document', 'must be a map of keys to values, not nothing')],
  ['a list', '- 1\n', at(1, 1, 'document', 'must be a map of keys to values, not a list')],
  [
    'text that is not YAML',
    'name: a: b\n',
    at(
      1,
      7,
      'yaml',
      'a second colon in this line, or the next line is indented too far. Several keys in a line need braces: { name: web, cpus: 2 }',
    ),
  ],
  ['a key twice', `${base}name: other\n`, at(3, 1, 'yaml', 'map keys must be unique')],
  ['two documents', `${base}---\n${base}`, at(3, 1, 'yaml', 'only one document is allowed')],
  ['a tag', `${base}cpus: !count 2\n`, at(3, 7, 'yaml', 'unresolved tag: !count')],
  [
    'a key that is a list',
    `${base}? [a]\n: b\n`,
    at(3, 3, 'yaml', 'with stringKeys, all keys must be strings'),
  ],
  [
    'aliases that expand without bound',
    `labels:\n${bomb.join('\n')}\n`,
    at(1, 1, 'yaml', /^excessive alias count/),
  ],
  [
    'more than SPEC_BYTES_MAX bytes',
    `# ${'x'.repeat(SPEC_BYTES_MAX)}`,
    at(1, 1, 'document', '32770 bytes, over 32768'),
  ],
  ['YAML 1.1', `# Ours\n%YAML 1.1\n---\n${base}`, at(2, 1, 'yaml', /^only YAML 1\.2 is supported, not 1\.1/)],
  [
    'text of Windows-1252',
    Buffer.from(`${base}labels: {city: 'Köln'}\n`, 'latin1'),
    at(3, 18, 'document', /^not UTF-8/),
  ],
  [
    'half a character',
    `${base}cloudInit: {userData: "\\uD83D"}\n`,
    at(3, 13, 'cloudInit.userData', /^holds half of a character/),
  ],
  ['a CPU model that ends QEMU', `${base}cpuModel: help\n`, at(3, 1, 'cpuModel', /^help is not a CPU model/)],
  ...['""', '"br0\\n"', '"br 0"', 'br/0', '..', 'längerals15byte'].map((bridge): [string, string, Fault] => [
    `the bridge ${bridge}`,
    `${base}nics: [{kind: bridge, bridge: ${bridge}}]\n`,
    at(3, 23, 'nics[0].bridge', /^must (be a network interface|have at least 1)/),
  ]),
  ['a typo', `${base}memry: 1GiB\n`, at(3, 1, 'memry', 'unknown key; did you mean memory?')],
  ['two letters swapped', `${base}labesl: {}\n`, at(3, 1, 'labesl', 'unknown key; did you mean labels?')],
  ['half of a key', `${base}depends: []\n`, at(3, 1, 'depends', 'unknown key; did you mean dependsOn?')],
  ['a key that resembles none', `${base}gpu: 1\n`, at(3, 1, 'gpu', 'unknown key')],
  [
    'a typo in a disk',
    'name: a\ndisks:\n  - image: x\n    siz: 1\n',
    at(4, 5, 'disks[0].siz', 'unknown key; did you mean size?'),
  ],
  ['no name', 'disks: [{image: x}]\n', at(1, 1, 'name', 'is missing')],
  [
    'neither an image nor a size',
    'name: a\ndisks:\n  - media: disk\n',
    at(3, 5, 'disks[0].sizeMiB', 'a disk without an image needs a size'),
  ],
  ['no disks', 'name: a\ndisks: []\n', at(2, 1, 'disks', 'a VM needs at least one disk')],
  [
    'a key in capitals',
    'Name: a\ndisks: [{image: x}]\n',
    at(1, 1, 'Name', 'unknown key; did you mean name?'),
  ],
  ['one disk', 'name: a\ndisk: [{image: x}]\n', at(2, 1, 'disk', 'unknown key; did you mean disks?')],
  [
    'user data that cloud-init ignores',
    `${base}cloudInit: {userData: hello}\n`,
    at(3, 13, 'cloudInit.userData', /^cloud-init ignores it: begin it with the line #cloud-config/),
  ],
  [
    'a name in capitals',
    'name: Till\ndisks: [{image: x}]\n',
    at(1, 1, 'name', /^a name has only a-z, 0-9 and -/),
  ],
  [
    'user data that is not YAML',
    `${base}cloudInit: {userData: "#cloud-config\\na: b: c"}\n`,
    at(3, 13, 'cloudInit.userData', /^line 2 of the user data is not YAML: Nested/),
  ],
  ['a space from a web page', `${base}cpus:\u00a02\n`, at(3, 6, 'yaml', /^a no-break space/)],
  ['a newer version', `${base}version: 2\n`, at(3, 1, 'version', 'must be 1')],
  ['text for a number', `${base}cpus: two\n`, at(3, 1, 'cpus', 'must be a number, not text')],
  [
    'half a CPU',
    `${base}cpus: 1.5\n`,
    at(3, 1, 'cpus', "a VM has whole CPUs; only a container on its host's kernel can have 1.5"),
  ],
  ['nothing for text', `${base}labels: {rack: }\n`, at(3, 10, 'labels.rack', 'must be text, not nothing')],
  [
    'a label with a blank',
    `${base}labels: {"a b": c}\n`,
    at(3, 10, 'labels.a b', 'a label has only letters, digits and _ . / -'),
  ],
  ['an unknown policy', `${base}policy: leased\n`, at(3, 1, 'policy', 'must be autonomous or pinned')],
  ['too little memory', `${base}memory: 8MiB\n`, at(3, 1, 'memory', 'must be at least 16')],
  [
    'an unknown unit',
    `${base}memory: 2PB\n`,
    at(3, 1, 'memory', /^a size is a number of MiB, or has a unit/),
  ],
  ['a part of a MiB', `${base}memory: 16.5MiB\n`, at(3, 1, 'memory', /^a size is/)],
  [
    'memory twice',
    `${base}memory: 1GiB\nmemoryMiB: 5\n`,
    at(3, 1, 'memory', 'memory and memoryMiB set the same value: write one'),
  ],
  [
    'a bridge nic without a bridge',
    `${base}nics:\n  - kind: bridge\n`,
    at(4, 5, 'nics[0].bridge', 'a nic of kind bridge needs the name of a bridge'),
  ],
  [
    'a user nic with a bridge',
    `${base}nics: [{bridge: br0}]\n`,
    at(3, 9, 'nics[0].bridge', 'only a nic of kind bridge has a bridge'),
  ],
  [
    'one MAC twice',
    `${base}nics:\n  - mac: 52:54:00:00:00:01\n  - {}\n  - mac: 52:54:00:00:00:01\n`,
    at(6, 5, 'nics[2].mac', 'nics[0] has this MAC address already'),
  ],
  [
    'a multicast MAC address',
    `${base}nics: [{mac: 53:54:00:00:00:01}]\n`,
    at(3, 9, 'nics[0].mac', 'a nic cannot have a multicast address'),
  ],
  [
    'a forward without a port of the guest',
    `${base}nics: [{forwards: ["8022"]}]\n`,
    at(
      3,
      20,
      'nics[0].forwards[0]',
      'must be [ADDRESS:]PORT:GUEST-PORT, optionally with /udp; ADDRESS is IPv4',
    ),
  ],
  [
    'a forward to a guest on a bridge',
    `${base}nics: [{kind: bridge, bridge: br0, forwards: ["8022:22"]}]\n`,
    at(3, 36, 'nics[0].forwards', /^only a nic of kind user forwards ports/),
  ],
  [
    'one port forwarded twice',
    `${base}nics: [{forwards: ["8022:22", "127.0.0.1:8022:80"]}]\n`,
    at(3, 31, 'nics[0].forwards[1]', '8022/tcp is forwarded already'),
  ],
  [
    'a forward from an IPv6 address',
    `${base}nics: [{forwards: ["[::1]:8022:22"]}]\n`,
    at(3, 20, 'nics[0].forwards[0]', /ADDRESS is IPv4$/),
  ],
  [
    'a disc in a machine without drives',
    'name: a\nmachine: 1\ndisks: [{size: 1GiB}, {image: x, media: cdrom}]\n',
    at(2, 1, 'machine', 'a cdrom needs machine layout 2'),
  ],
  [
    'a disc without an image',
    'name: a\ndisks:\n  - media: cdrom\n',
    at(3, 5, 'disks[0].image', 'a cdrom needs an image'),
  ],
  [
    'a MAC of zeros',
    `${base}nics: [{mac: "00:00:00:00:00:00"}]\n`,
    at(3, 9, 'nics[0].mac', 'leave mac out to have an address made'),
  ],
  [
    'a VM that depends on itself',
    `${base}dependsOn: [db, till]\n`,
    at(3, 17, 'dependsOn[1]', 'a VM cannot depend on itself'),
  ],
  ['a dependency twice', `${base}dependsOn: [db, db]\n`, at(3, 17, 'dependsOn[1]', 'db is listed twice')],
  [
    'failover of a pinned VM',
    `${base}policy: pinned\nfailover: automatic\n`,
    at(4, 1, 'failover', /policy pinned forbids$/),
  ],
  [
    'too many bytes as JSON',
    `${base}cloudInit: {userData: '#!${'"'.repeat(16_382)}'}\n`,
    at(1, 1, 'document', /^\d+ bytes as JSON with all defaults, over 32768$/),
  ],
]

for (const [what, text, { line, column, key, why }] of faults) {
  test(`a spec with ${what} is refused with its line, column and key`, (t) => {
    const parsed = parseSpec(text, 'till.yaml')
    if (parsed.ok) return t.fail('it was accepted')
    t.like(parsed.failure, { code: 'SPEC_INVALID', file: 'till.yaml', line, column, key })
    const said = 'why' in parsed.failure ? spelled(parsed.failure.why) : ''
    return typeof why === 'string' ? t.is(said, why) : t.regex(said, why)
  })
}

test('text that is nested too deeply for the parser is refused', (t) => {
  t.like(parseSpec('['.repeat(30_000), 'till.yaml'), {
    ok: false,
    failure: { code: 'SPEC_INVALID', line: 1, key: 'yaml', why: 'nested too deeply' },
  })
})

const fragments = [
  'name',
  ': ',
  'disks',
  '- ',
  '\n',
  '  ',
  '[',
  ']',
  '{',
  '}',
  '&a',
  '*a',
  '!',
  '|',
  '"',
  "'",
  '#',
  ',',
  '?',
  '__proto__',
  'mac',
]
const noise = fc.oneof(
  fc.string(),
  fc.array(fc.constantFrom(...fragments), { maxLength: 60 }).map((each) => each.join('')),
)

testProp('no text makes it throw, and every refusal has a place', [noise], (t, text) => {
  const parsed = parseSpec(text, 'noise')
  const place =
    !parsed.ok && parsed.failure.code === 'SPEC_INVALID' ? parsed.failure : { line: 1, column: 1, key: 'x' }
  t.true(place.line >= 1 && place.column >= 1 && place.key.length > 0)
})

test('a spec with a list of services is no Compose file', (t) => {
  t.like(parseSpec('services:\n  - orders\nname: db\ndisks: [{ image: base }]\n', 'db.yaml'), {
    value: { services: ['orders'] },
  })
})
