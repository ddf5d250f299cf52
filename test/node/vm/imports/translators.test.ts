import test from 'ava'
import { must } from '../../../../protocols/outcome.ts'
import { readYaml, type YamlDocument } from '../../../../node/base/config/yaml.ts'
import { processOf } from '../../../../node/vm/containers/container-process.ts'
import { type Composed, translateCompose } from '../../../../node/vm/imports/compose.ts'
import {
  interpolate,
  readEnvFile,
  type Variables,
  wordsIn,
} from '../../../../node/vm/imports/compose-text.ts'
import {
  type ForeignVm,
  type Keys,
  specFor,
  type Translated,
} from '../../../../node/vm/imports/foreign-vm.ts'
import { libvirtVm } from '../../../../node/vm/imports/libvirt.ts'
import { readOvf } from '../../../../node/vm/imports/ovf.ts'
import { proxmoxContainer } from '../../../../node/vm/imports/proxmox-container.ts'
import { proxmoxVm } from '../../../../node/vm/imports/proxmox-vm.ts'
import { Vma } from '../../../../node/vm/imports/vma.ts'
import { parseXml } from '../../../../node/vm/imports/xml.ts'
import {
  COMPOSE,
  DOMAIN,
  MAC,
  OVF,
  PROXMOX_CONTAINER,
  PROXMOX_VM,
  summed,
  UUID,
  vmaParts,
} from './samples.ts'
import { mkdirSync, mkdtempSync, rmSync, writeFileSync } from 'node:fs'
import { tmpdir } from 'node:os'
import { dirname, join } from 'node:path'
import { filesIn } from '../../../../node/cli/imports/compose-files.ts'

const translated = (vm: ForeignVm, links: Record<string, Keys> = {}): Translated =>
  specFor(vm, { keys: {}, links: new Map(Object.entries(links)), takenImages: new Set(['wiki-disk0']) })
const keysOf = (left: Translated['left']): string => left.map(({ key }) => key).join(' ')
const till = (): ForeignVm =>
  proxmoxVm(
    PROXMOX_VM,
    new Map(['scsi0', 'virtio1', 'efidisk0', 'tpmstate0-backup'].map((name) => [`drive-${name}`, 512])),
  )

test('a Proxmox VM keeps its hardware, and the rest is named without its values', (t) => {
  const { left, spec, written } = translated(till())
  t.like(spec, {
    name: 'till-shop',
    cpus: 4,
    memoryMiB: 256,
    cpuModel: 'x86-64-v2-aes',
    os: 'windows',
    secureBoot: true,
    tpm: true,
    uuid: UUID,
  })
  t.deepEqual(written['disks'], [
    { image: 'till-shop-disk1', bus: 'virtio', slot: 1 },
    { image: 'till-shop-disk0', bus: 'scsi', slot: 0 },
  ])
  t.like(spec.nics, [{ bridge: 'vmbr0', vlan: 20, mac: MAC, model: 'virtio' }, { model: 'e1000e' }])
  t.is(keysOf(left), '[before] scsi1 net1 net1 cipassword hostpci0 net0.firewall')
  t.notRegex(JSON.stringify(left), /hunter2/)
  t.throws(() => proxmoxVm('bios: uefi'), { message: /neither seabios nor ovmf/ })
})

test('a bridge is mapped with its VLANs, or one VLAN of it', (t) => {
  const bridge = { kind: 'bridge', bridge: 'br0' }
  const cards = (links: Record<string, Keys>): string[] =>
    translated(till(), links).spec.nics.map((nic) => `${nic.bridge ?? nic.kind}.${nic.vlan ?? ''}`)
  t.deepEqual(cards({ vmbr0: bridge, vmbr1: { kind: 'none' } }), ['br0.20'])
  t.deepEqual(cards({ 'vmbr0.20': bridge, vmbr1: { kind: 'user' } }), ['br0.', 'user.'])
  t.throws(() => cards({ vmbr9: bridge }), { message: /no NIC is on it/ })
})

test('a Proxmox container has room for its saved mounts, and replaces no image', (t) => {
  const { left, spec } = translated(proxmoxContainer(PROXMOX_CONTAINER))
  t.like(spec, {
    runtime: 'container',
    disks: [{ image: 'wiki-disk0-2' }, { sizeMiB: 192 }],
    nics: [{ bridge: 'vmbr0', mac: MAC }],
  })
  t.is(keysOf(left), 'mp0 mp1 net0.ip features')
})

test('a libvirt domain', (t) => {
  const { left, spec } = translated(libvirtVm(parseXml(DOMAIN)))
  t.like(spec, {
    name: 'mail-1',
    cpus: 2,
    memoryMiB: 128,
    uuid: UUID,
    disks: [{ bus: 'sata', slot: 1 }, { slot: 0 }],
    nics: [{ kind: 'user', mac: MAC }],
  })
  t.is(keysOf(left), 'disk[hda] devices/sound interface[1]')
})

test('an OVF in its default size', (t) => {
  const { spec } = translated(readOvf(parseXml(OVF)).vm)
  t.like(spec, {
    name: 'router-more',
    cpus: 2,
    memoryMiB: 96,
    disks: [{ bus: 'sata' }, { bus: 'sata' }, { sizeMiB: 2 }],
    nics: [{ model: 'e1000e', mac: MAC }],
  })
})

test('an OVF that is damaged, or reaches outside, is refused', (t) => {
  const rows: [string, string, RegExp][] = [
    ['a.vmdk', '../a.vmdk', /outside/],
    ['a.vmdk', '/a.vmdk', /outside/],
    ['a.vmdk', 'https://example.org/a.vmdk', /outside/],
    ['<Envelope', '<!DOCTYPE e [<!ENTITY x SYSTEM "a">]><Envelope', /DOCTYPE/],
    ['&amp;', '&x;', /entity/],
    ['</Envelope>', '', /incomplete/],
    ['<References>', '<a>'.repeat(99), /levels/],
    ['MegaBytes', 'pages', /unknown unit/],
  ]
  for (const [from, to, message] of rows)
    t.throws(() => readOvf(parseXml(OVF.replace(from, to))), { message })
})

const DISK = Buffer.alloc(200_192, 'seventeen letters').fill(0, 5_000, 140_000)
const backup = (): [Buffer, Buffer, Buffer] => vmaParts('', { a: DISK }) as [Buffer, Buffer, Buffer]

test('a VMA gives its disk, also one that ends within a block', (t) => {
  const [header, head, blocks] = backup()
  const vma = new Vma(header)
  const disk = Buffer.alloc(DISK.length)
  for (const { from, length, to } of vma.extent(head).runs) disk.set(blocks.subarray(from, from + length), to)
  t.true(disk.equals(DISK))
  t.is(vma.doneBytes, vma.totalBytes)
})

test('a VMA is refused for a wrong byte, also under a right sum', (t) => {
  const rows: [part: 0 | 1, at: number, value: number, RegExp][] = [
    [0, 4_137, 1, /at most 16 TiB/],
    [0, 2_044, 1, /outside its header/],
    [1, 8, 0, /another backup/],
    [1, 7, 1, /another size/],
    [1, 43, 9, /no device 9/],
    [1, 44, 255, /past the end/],
    [1, 47, 1, /twice/],
  ]
  for (const [part, at, value, message] of rows) {
    const parts = backup()
    const read = (): unknown => new Vma(parts[0]).extent(parts[1])
    parts[part][at] = value
    t.throws(read, { message: /checksum/ })
    summed(parts[part], part === 0 ? 32 : 24)
    t.throws(read, { message })
  }
})

const variables = (): Variables => ({ get: (name) => ({ A: 'a', EMPTY: '' })[name], unset: new Set() })

test('variables, env files and command lines of Compose', (t) => {
  t.is(
    interpolate('$A ${A}b $$A ${EMPTY:-${B-{c}}} [${EMPTY-d}$B${B:+e}] ${A+f} 5$', variables()),
    'a ab $A {c} [] f 5$',
  )
  for (const text of ['${B:?why}', '${A', '${A:-', '${1}']) t.throws(() => interpolate(text, variables()))
  const file = `# note\r\nexport B = b#1 # note\nC='$A'\nD="$B\\n\\$\n\\"" # note\nA\nNONE\nE=\nF= # note`
  t.deepEqual(Object.fromEntries(readEnvFile(file, '.env', variables())), {
    A: 'a',
    B: 'b#1',
    C: '$A',
    D: 'b#1\n$\n"',
    E: '',
    F: '',
  })
  t.throws(() => readEnvFile('B=1\nC="open', '.env', variables()), { message: /line 2/ })
  t.deepEqual(wordsIn(`a  "b \\"c"'d' '' e\\ f`), ['a', 'b "cd', '', 'e f'])
})

/** @param beside The files of its folder. */
function composed(
  text: string,
  beside: Record<string, string | Buffer> = {},
  hostFolders: string[] = [],
): Composed {
  const [document] = must(readYaml({ code: 'SPEC_INVALID', file: 'c', text, bytesMax: 9_999 }, 1))
  const folder = mkdtempSync(join(tmpdir(), 'godwit-compose-'))
  for (const [name, content] of Object.entries({ 'a.env': 'B=1\nC=2', ...beside })) {
    mkdirSync(dirname(join(folder, name)), { recursive: true })
    writeFileSync(join(folder, name), content, { mode: name.endsWith('.key') ? 0o600 : 0o644 })
  }
  const terms = {
    files: filesIn(folder),
    folder: 'f',
    hostFolders,
    variables: variables(),
    volumeSize: '1GiB',
  }
  const result = translateCompose(document as YamlDocument, terms)
  rmSync(folder, { recursive: true })
  return JSON.parse(JSON.stringify(result).replaceAll(folder, '')) as Composed
}

test('the services of a Compose file share a network and an image', (t) => {
  const { after, before, documents, leftBehind } = composed(COMPOSE, { 'app.conf': 'a=1\n' })
  t.deepEqual(
    [...before, ...after],
    [
      'godwit image import shop-web docker://registry.example/app:1.4',
      '# for a new tag: godwit image import --replace, then godwit vm set NAME --image IMAGE; or godwit apply -f with the Compose file',
      'godwit network publish shop shop-web:80 --port 8080',
    ],
  )
  t.like(documents, [
    { network: 'shop' },
    {
      memoryMiB: 64,
      container: { env: { GREETING: 'a=b' }, mounts: [{ path: '/etc/app.conf', text: 'a=1\n' }] },
      dependsOn: ['shop-db'],
      nics: [{ network: 'shop' }, { forwards: ['127.0.0.1:8081:80'] }],
    },
    {
      memoryMiB: 96,
      container: { env: { VERSION: '1.10' } },
      cloudInit: { userData: "DB_PASSWORD=it's\nROOT_PASSWORD=${secret.root}\n" },
      secrets: { root: { exec: ['cat', '--', 'root.txt'] } },
      disks: [{ image: 'shop-web' }, { volume: 'shop-data', mount: '/var/lib/app' }],
      health: { checks: ['exec:wget -qO- http://127.0.0.1/seed'], interval: '2s' },
      services: ['db'],
    },
  ])
  t.is(keysOf(leftBehind).replaceAll('services.', ''), 'db.volumes.0 db.environment')
})

test('services that share files or an address become one VM, which a job does not lead', (t) => {
  const { after, documents, leftBehind, startsLater } = composed(
    `services:
  setup: { image: a, volumes: [./site.org:/out] }
  app:
    image: a
    volumes: [./site.org/:/srv]
    expose: [80]
    environment: { TOKEN: first }
    depends_on: { setup: { condition: service_completed_successfully }, db: {} }
  web_1:
    image: b
    volumes: ['site.org/../site.org/pub:/www:ro']
    ports: [80:80]
    environment: { TOKEN: second }
    healthcheck: { test: [CMD, /check] }
  copy: { image: b, volumes_from: ['app:ro'] }
  db: { image: c, depends_on: [copy] }
  vpn: { image: c, network_mode: 'service:db' }
`,
    { 'site.org/pub/index': '' },
  )
  t.like(documents, [
    { network: 'f' },
    {
      name: 'f-app',
      memoryMiB: 2_048,
      dependsOn: ['f-db'],
      services: ['app', 'web-1', 'copy', 'setup'],
      health: { checks: ['in:web-1 exec:/check'] },
      cloudInit: { userData: 'TOKEN=first\nweb-1/TOKEN=second\n' },
      disks: [
        { image: 'f-app' },
        {
          mount: '/srv',
          seed: false,
          shares: [
            { sidecar: 'setup', path: '/out' },
            { sidecar: 'web-1', path: '/www', subpath: 'pub', readOnly: true },
            { sidecar: 'copy', path: '/srv', readOnly: true },
          ],
        },
        { sidecar: 'web-1' },
      ],
    },
    { name: 'f-db', dependsOn: undefined, sidecars: { vpn: { after: [{ until: 'started' }] } } },
  ])
  t.true(startsLater)
  t.deepEqual(after.slice(0, 2), [
    'godwit vm cp --archive --sidecar setup /site.org/. f-app:/out',
    'godwit vm start f-app f-db',
  ])
  const said = leftBehind.map(({ why }) => why).join('\n')
  for (const loss of [/the port 80, which services.app has/, /not wait for copy/]) t.regex(said, loss)
  t.like(documents[1], { container: { after: [{ sidecar: 'setup', until: 'done' }] } })
})

test('each mount of a Compose service is kept, or named with what follows', (t) => {
  const sources = [
    './conf.d:/c:ro',
    './tls.key:/k',
    './db.ini:/d',
    './logo:/l',
    './big:/b',
    './gone.yml:/g.yml',
  ]
  const ofHost = [
    '/srv/films:/f:ro',
    '/srv/photos/2020:/p',
    '/var/run/docker.sock:/s',
    '/etc/localtime:/t:ro',
  ]
  const { after, before, documents, leftBehind } = composed(
    `services:
  app: { image: a, volumes: ${JSON.stringify([...sources, ...ofHost])}, tmpfs: '/run:size=1m', configs: [motd], secrets: [pin] }
configs: { motd: { content: hello } }
secrets: { pin: { file: pin } }
`,
    {
      'conf.d/a/b.conf': 'server_tokens off;',
      'tls.key': 'k',
      'db.ini': 'password = swordfish',
      logo: Buffer.of(255),
      big: 'x'.repeat(20_000),
      pin: '1234',
    },
    ['/srv/photos'],
  )
  const [{ container }] = documents as [{ container: { mounts: { path: string }[] } }]
  t.deepEqual(Object.fromEntries(container.mounts.map(({ path, ...keys }) => [path, keys])), {
    '/c': { tmpfs: true },
    '/c/a/b.conf': { text: 'server_tokens off;', readOnly: true },
    ...Object.fromEntries(['/k', '/d', '/l', '/b', '/g.yml'].map((path) => [path, { text: '' }])),
    '/f': { folder: 'films', readOnly: true },
    '/p': { folder: 'photos', subpath: '2020' },
    '/run': { tmpfs: true },
    '/motd': { text: 'hello', readOnly: true },
    '/run/secrets/pin': { text: '', readOnly: true },
  })
  t.regex(before.join(), /folders: { photos: "\/srv\/photos", films: "\/srv\/films:ro" }/)
  t.is(after.map((line) => line.split(':')[1]).join(), '/k,/d,/l,/b,/run/secrets/pin,')
  t.regex(
    leftBehind.map(({ why }) => why).join('\n'),
    /no Docker to ask.*\n.*time zone is at \/etc\/localtime.*\n.*gone.yml is not here/,
  )
})

test('a single service forwards its ports, and a mistake has its line', (t) => {
  const service = (keys: string): Composed => composed(`services:\n  constructor: {image: a, ${keys}}`)
  t.like(
    service('ports: [53-54:63-64/udp, 22:22, 80], env_file: a.env, environment: {C: 3, A: }').documents,
    [
      {
        nics: [{ forwards: ['53:63/udp', '54:64/udp', '22:22'] }],
        container: { env: { A: 'a' } },
        cloudInit: { userData: 'B=1\nC=3\n' },
      },
    ],
  )
  for (const keys of [
    'ports: [http]',
    'depends_on: [b]',
    'env_file: b.env',
    'extends: b',
    'mem_limit: much',
    'user: [a]',
    'working_dir: a',
  ])
    t.throws(() => service(keys), { message: /^c:2:/ }, keys)
})

test('a password of a Compose file is only in the user data, and its command still gets it', (t) => {
  const [, cache, app] = composed(`services:
  cache:
    image: redis
    environment: { REDIS_PASSWORD: "it's me", DSN: "host=db pw=it's me", LOG: info }
    command: [redis-server, --requirepass, "it's me", --masterpassword=literal1]
    healthcheck: { test: [CMD, redis-cli, -a, "it's me", ping] }
  app:
    image: app
    environment: { APP_KEY: swordfish, DB_PASSWORD: cache }
    healthcheck: { test: "mysql -h cache -pswordfish && echo 'a swordfish' \\"swordfish\\"" }
`).documents as {
    container: { env: object }
    cloudInit: { userData: string }
    health: { checks: string[] }
  }[]
  t.notRegex(
    JSON.stringify([cache, app].map((each) => ({ ...each, cloudInit: undefined }))),
    /it.*s me|literal1|swordfish/,
  )
  t.deepEqual(cache?.container.env, { LOG: 'info' })
  t.deepEqual(cache?.health.checks, [`redis-cli -a ''"$REDIS_PASSWORD"'' ping`])
  t.deepEqual(app?.health.checks, [`mysql -h cache -p"$APP_KEY" && echo 'a '"$APP_KEY"'' "\${APP_KEY}"`])
  const settings = {
    entrypoint: [],
    command: [],
    env: [],
    user: '',
    workdir: '',
    system: false,
    stopSignal: '',
    users: [],
    groups: [],
  }
  const { argv } = must(processOf(settings as never, cache as never, cache?.cloudInit.userData))
  t.deepEqual(argv, ['redis-server', '--requirepass', "it's me", '--masterpassword=literal1'])
})
