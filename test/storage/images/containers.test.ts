/** The rules for the images of containers. test/drills/containers/container-images.test.ts runs the programs. */
import test from 'ava'
import { processOf } from '../../../node/vm/containers/container-process.ts'
import type { VmSpec } from '../../../node/vm/spec/spec.ts'
import { must } from '../../../protocols/outcome.ts'
import { EntryCheck, holdsContainer } from '../../../storage/images/container-archives.ts'
import {
  type ContainerSettings,
  decodeSettings,
  encodeSettings,
} from '../../../storage/images/container-settings.ts'
import { parseReference } from '../../../storage/images/container-source.ts'
import { type Descriptor, entryFor, parseConfig, parseDocument } from '../../../storage/images/oci.ts'

const digest = `sha256:${'a'.repeat(64)}`
const json = (value: object): Buffer => Buffer.from(JSON.stringify(value))

/** `a>b` is a symbolic link, `a=b` a hard one, `a#1:3` a device; `|` begins a layer. */
function faultOf(archive: string): string | undefined {
  const check = new EntryCheck()
  for (const word of archive.split(' ')) {
    const [name = '', sign = ' ', link = ''] = word.split(/([=>#])/)
    if (word === '|') {
      check.beginLayer()
      continue
    }
    const why = check.fault({ name, link, device: link, type: String(' =>#'.indexOf(sign)), bytes: 0 })
    if (why !== undefined) return why
  }
  return undefined
}

test('the entries of ordinary images pass, and those that leave the tree do not', (t) => {
  for (const archive of [
    'bin/sh>/bin/busybox etc/mtab>../proc/mounts ./a b=./a dev/null#1:3 ..a',
    'lib>usr/lib lib/a>../../etc/a',
    '| var/run>/run | var/run/a /ko-app/a',
    '| a>a | .wh.a a/b',
    'etc/localtime>../../usr/share/zoneinfo/UTC var/lib/docker/backing#240:9',
  ])
    t.is(faultOf(archive), undefined, archive)
  for (const archive of [
    '/a',
    '| a/../../b',
    'a/b>../../c a/b/d',
    'a>/etc a/b',
    'a>/etc b=a/c',
    'a>. a/b>.. b/c',
    'a/b>.. c=a/b c/d',
    'a>a a/b',
    '| .wh...',
  ])
    t.regex(faultOf(archive) ?? '', /leaves the archive/, archive)
  t.regex(faultOf('| .>/') ?? '', /replaces the root/)
  t.regex(faultOf('| dev/null#1:1') ?? '', /is a device/)
  t.regex(faultOf('ä/'.repeat(400)) ?? '', /a path of more than/)
})

test('an archive with a disk stays one', (t) => {
  const holds = (names: string): boolean =>
    holdsContainer(names.split(' ').map((name) => ({ name, isDisk: name.endsWith('.img') })))
  for (const names of ['blobs/sha256/a', './ ./bin boot/grub/core.img', 'metadata.yaml rootfs/'])
    t.true(holds(names), names)
  for (const names of ['metadata.yaml rootfs.img', 'etc/a.xml var/lib/a.img', 'manifest.json'])
    t.false(holds(names), names)
})

test('references', (t) => {
  t.like(parseReference('docker://team/app'), { repository: 'docker.io/team/app', version: ':latest' })
  t.like(parseReference('docker://app:5000'), { version: ':5000' })
  t.deepEqual(parseReference(`docker://hub:5000/app:1@${digest}`), {
    host: 'hub:5000',
    repository: 'hub:5000/app',
    version: `@${digest}`,
  })
  for (const text of ['', 'me:secret@hub.example/app', 'hub.example/App', '-x', 'app@sha256:1'])
    t.is(parseReference(`docker://${text}`), undefined)
})

test('an index gives the architecture that is asked for, or else one that a host can run', (t) => {
  const index = (...platforms: string[]): Descriptor[] =>
    platforms.map((text, size) => {
      const [os = '', architecture = '', variant = ''] = text.split('/')
      return { digest, size, platform: { os, architecture, variant } }
    })
  t.is(
    entryFor(index('windows/amd64', 'linux/arm64', 'linux/amd64/v3', 'linux/amd64'), undefined, 'x86-64')
      .size,
    3,
  )
  t.is(entryFor(index('unknown/unknown', 'linux/arm64/v8'), undefined, 'x86-64').size, 1)
  t.throws(() => entryFor(index('unknown/unknown', 'linux/amd64'), 'arm64', 'x86-64'), {
    message: /It has: linux\/amd64$/,
  })
  for (const layer of [{ digest: 'sha256:../a' }, { size: 2 ** 40 }, { urls: ['http://elsewhere.invalid'] }])
    t.throws(() =>
      parseDocument(json({ config: { digest, size: 1 }, layers: [{ digest, size: 1, ...layer }] })),
    )
})

test("the first process follows Docker's rules", (t) => {
  const config = {
    Entrypoint: ['run'],
    Cmd: ['db'],
    Env: ['A=1', 'B=1', 'C=1'],
    User: 'app',
    StopSignal: 'SIGINT',
    Volumes: null,
  }
  const settings: ContainerSettings = {
    godwitContainer: 1,
    ...parseConfig(json({ os: 'linux', architecture: 'amd64', rootfs: {}, config })).run,
    users: [{ name: 'app', uid: 7, gid: 8, home: '/app' }],
    groups: [{ name: 'staff', gid: 50, members: ['app'] }],
  }
  t.deepEqual(decodeSettings(encodeSettings(settings) as Buffer), settings)
  t.is(decodeSettings(Buffer.alloc(512)), undefined)
  const first = (container: VmSpec['container']) =>
    must(processOf(settings, { name: 'db', container }, 'C=3=3\r\n'))
  t.like(first({}), {
    argv: ['run', 'db'],
    user: { uid: 7, gid: 8, groups: [8, 50] },
    workdir: '/',
    stopSignal: 2,
  })
  t.deepEqual(first({ env: { B: '2', C: '2' } }).env.slice(1), [
    'HOME=/app',
    'HOSTNAME=db',
    'A=1',
    'B=2',
    'C=3=3',
  ])
  t.deepEqual(first({ entrypoint: ['sh'] }).argv, ['sh'])
  t.deepEqual(first({ entrypoint: [''], command: ['id'] }).argv, ['id'])
  t.deepEqual(first({ user: '9:staff' }).user, { uid: 9, gid: 50, groups: [50] })
  t.like(first({ system: true }), { argv: ['/sbin/init'], user: { uid: 0 } })
  t.throws(() => first({ user: 'constructor' }), { message: /no user constructor/ })
  t.throws(() => first({ entrypoint: [] }), { message: /no command/ })
})
