/** Images of containers with real peers, a real registry and the real converters. Needs root. */
import { execFileSync } from 'node:child_process'
import { hash } from 'node:crypto'
import { readFileSync, statSync, writeFileSync } from 'node:fs'
import { createServer, type Socket } from 'node:net'
import { join } from 'node:path'
import test from 'ava'
import type { ImageView, StatusView } from '../../../node/rpc/views.ts'
import { decodeSettings, SETTINGS_BYTES } from '../../../storage/images/container-settings.ts'
import { logOf, Mesh, must, names, type Peer, type Ran, type RunOptions, until } from '../../e2e/support.ts'
import { busyboxImage, busyboxRoot } from '../../lab/container-images.ts'
import { LOGIN, openRegistry } from '../../lab/registry.ts'
import { CERTIFICATE, httpProxy, listening, webServer } from '../../protocols/web/servers.ts'

const mesh = new Mesh()
let quay: Peer
let crane: Peer
let mast: Peer
let app: ImageView

const at = (name: string): string => join(mesh.folder, name)
const sh = (script: string, cwd = mesh.folder): string =>
  execFileSync('bash', ['-ec', script], { cwd, encoding: 'utf8', stdio: 'pipe' })
/** `%` stands for the folder of the test. */
const type = (line: string, options?: RunOptions, peer = crane): Promise<Ran> =>
  mesh.godwit(peer, line.replaceAll('%', mesh.folder).split(' '), options)
const shown = (name: string, peer = crane): Promise<ImageView> => mesh.ask(peer, 'image.show', { name })
const scratch = (): string[] => names(join(crane.folder, 'scratch'))

let serial = 0
async function imported(source: string, options?: RunOptions): Promise<ImageView> {
  const name = `image${++serial}`
  must(await type(`image import ${name} ${source}`, options))
  await until('its name', async () => (await mesh.try(crane, 'image.show', { name })).ok)
  return shown(name)
}

async function refused(source: string, options?: RunOptions): Promise<string> {
  const { code, err } = await type(`image import bad ${source}`, options)
  return code === 0 || scratch().length > 0 ? `exit ${code}, and left ${scratch().join()}` : err
}

async function inImage({ name }: ImageView, script: string): Promise<string> {
  must(await type(`image export ${name} %/image.raw`))
  writeFileSync(at('inside'), `mkdir -p low; mount -t erofs -o loop,ro image.raw low; cd low; ${script}`)
  return sh('unshare --mount sh -e inside')
}

const change = (root: string): void =>
  void sh(
    `echo x >su; chown 7:8 su; chmod 4755 su; ln su same; echo y >ping; setcap cap_net_raw+ep ping; mkdir dev $'\\xff'; mknod dev/null c 1 3`,
    root,
  )
const LOOK = 'stat -c "%u:%g %a %h" su; getcap ping; readlink sbin/init; ls dev'
const KEPT = '7:8 4755 2\nping cap_net_raw=ep\n/bin/busybox\n'

test.before(async () => {
  ;[quay, crane, mast] = [
    await mesh.peer('quay', 'harbour'),
    await mesh.peer('crane', 'harbour'),
    await mesh.peer('mast', 'hill'),
  ]
  await mesh.form(quay, crane, mast)
  busyboxImage(at('base.tar'), { change, config: ['--config.user=app'] })
  busyboxRoot(at('rootfs'), { change })
  // A layer that deletes a file, lists no folders, and has several attributes on one file.
  sh(`mkdir -p oci top/{new/deep,var/lib/app}; tar -C oci -xf base.tar; touch top/{new/deep/file,var/lib/app/.wh.seed}
    tar -C top --format=posix --pax-option=SCHILY.xattr.user.{a,b,c,d,e}:=1 -cf top.tar new/deep/file var/lib/app/.wh.seed
    umoci raw add-layer --image oci:latest top.tar; tar -C oci -cf app.tar .
    umoci config --image oci:latest --tag arm --architecture arm64; tar -C oci -cf two.tar .; tar --xattrs -C rootfs -cf root.tar .`)
  app = await imported('oci-archive:%/app.tar')
})
test.after.always(() => mesh.close())

test.serial(
  'every form of an image gives the same bytes, with owners, setuid, links and capabilities',
  async (t) => {
    sh(`skopeo copy -q oci:oci:latest docker-archive:saved.tar:shop/app:1; gzip -k saved.tar
    skopeo copy -q --dest-compress-format zstd docker-archive:saved.tar oci-archive:zstd.tar`)
    for (const source of [
      '%/saved.tar.gz',
      'docker-archive:%/saved.tar:app:1',
      '%/zstd.tar',
      'oci-archive:%/two.tar:latest',
    ])
      t.is((await imported(source)).id, app.id, source)
    t.is((await imported('-', { input: readFileSync(at('app.tar')) })).id, app.id)
    t.is(await inImage(app, `${LOOK}; ls var/lib/app; stat -c "%a %Y" new`), `${KEPT}755 0\n`)
    t.like(decodeSettings(readFileSync(at('image.raw')).subarray(-SETTINGS_BYTES)), {
      user: 'app',
      system: false,
    })
    t.regex(await refused('%/two.tar'), /Its tags: latest, arm/)
    t.regex(await refused('%/app.tar --arch arm64'), /it is for x86-64, not for arm64/)
  },
)

test.serial('only the converter marks an image, and the mark travels', async (t) => {
  must(await type(`image export ${app.name} %/image.raw`))
  t.like(await imported('%/image.raw'), { id: app.id, container: undefined })
  t.regex(await refused('rootfs:%/image.raw'), /holds no container/)
  for (const line of [
    `pull harbour/${app.name}`,
    `rename ${app.name} app`,
    'import app %/root.tar --replace',
  ])
    must(await type(`image ${line}`, {}, mast))
  t.deepEqual((await shown('app~1', mast)).container, app.container)
  t.regex((await type('image list', {}, mast)).out, /app .* system +x86-64\napp~1 .* container +x86-64/)

  const { bytes, dataBytes, id, name } = await imported('%/base.tar --format raw')
  const images = [{ name, site: 'harbour', image: id, bytes, dataBytes, container: app.container }]
  const spec = { name: 'app', runtime: 'container', disks: [{ image: name }] }
  const order = {
    mesh: '',
    id: '0'.repeat(26),
    site: 'hill',
    vm: 'app',
    seen: '0',
    expiresMs: 0,
    project: 'default',
  }
  const queued = await mesh.try(crane, 'queue.add', {
    ...order,
    method: 'vm.create',
    params: { spec },
    images,
  })
  t.regex(JSON.stringify(queued), /no site that answers has .* as the image of a container/)

  const { mesh: meshId } = await mesh.ask<StatusView>(crane, 'status')
  const revision = {
    mesh: meshId,
    fleet: 'app',
    project: 'default',
    number: 1,
    template: {},
    sites: {},
    pruned: {},
    waves: 0,
  }
  const publish = async (image: unknown): Promise<string> => {
    const part = btoa(JSON.stringify({ revision: { ...revision, images: { app: image } } }))
    const fleet = { name: 'app', project: 'default' }
    const file = await mesh.ask(crane, 'fleet.upload', { ...fleet, after: [], part })
    return JSON.stringify(await mesh.try(crane, 'fleet.publish', { ...fleet, file, newest: 0, stable: 0 }))
  }
  t.regex(await publish(images[0]), /no site that answers has .* as the image of a container/)
  t.regex(await publish({ ...app, image: app.id }), /isPublished/)
})

test.serial('root file systems of LXC and Incus are system containers', async (t) => {
  sh(`xz -0k root.tar; zstd -q root.tar; echo 'architecture: x86_64' >metadata.yaml; tar --xattrs -czf incus.tgz metadata.yaml rootfs
    tar2sqfs -q -c gzip root.squashfs <root.tar`)
  const system = await imported('%/root.tar.xz')
  t.like(system.container, { system: true, arch: 'x86-64' })
  for (const source of ['%/root.tar.zst', '%/incus.tgz']) t.is((await imported(source)).id, system.id, source)
  const squashed = await imported('rootfs:%/root.squashfs')
  for (const image of [system, squashed]) t.is(await inImage(image, LOOK), KEPT)
  const port = await webServer(t, ({ url = '' }, response) => response.end(readFileSync(at(url))))
  t.like(await imported(`http://127.0.0.1:${port}/root.tar.xz`), {
    id: system.id,
    container: system.container,
  })
  t.is((await imported(`rootfs:http://127.0.0.1:${port}/root.squashfs`)).id, squashed.id)
  t.regex(must(await type('image import disk %/root.squashfs')).out, /stored as a disk/)
})

test.serial('a registry: logins, tags, digests and architectures', async (t) => {
  const registry = await openRegistry(at('registry'))
  t.teardown(() => registry.close())
  const digest = addIndex()
  const source = await registry.push(`oci:${at('oci')}:both`, 'shop/app:1.4', '--all')
  const env = { REGISTRY_AUTH_FILE: registry.authFile }
  t.regex(await refused(source, { env }), /--insecure allows plain HTTP/)
  t.regex(await refused(`${source} --insecure`), /log in with/)
  const typed = `${source} --insecure --username ${LOGIN.user} --password-stdin`
  t.regex(await refused(typed, { input: 'wrong' }), /log in with/)
  t.like(await imported(typed, { input: `${LOGIN.password}\r\n` }), { id: app.id, container: { digest } })
  t.like(await imported(`${source}@${digest} --insecure --arch linux/arm64`, { env }), {
    container: { arch: 'arm64', digest },
  })
  t.regex(await refused(`${source}.1 --insecure`, { env }), /no such name, tag or digest/)

  const answer = JSON.stringify({ Username: LOGIN.user, Secret: LOGIN.password })
  writeFileSync(at('docker-credential-lab'), `#!/bin/sh\necho '${answer}'`, { mode: 0o755 })
  writeFileSync(
    at('config.json'),
    JSON.stringify({ auths: { [`http://127.0.0.1:${registry.port}/v1/`]: {} }, credsStore: 'lab' }),
  )
  const ofDocker = await registry.push(`oci:${at('oci')}:latest`, 'old', '--format=v2s2')
  const helped = { DOCKER_CONFIG: mesh.folder, PATH: `${mesh.folder}:${process.env['PATH']}` }
  t.is((await imported(`${ofDocker} --insecure`, { env: helped })).id, app.id)
  t.is(sh(`grep -rlF -D skip '${LOGIN.password}' ${crane.folder} ${logOf(crane)} || true`), '')

  sh('find registry/data -name data -size +100k -exec dd if=/dev/zero of={} seek=9 count=1 conv=notrunc ";"')
  t.regex(await refused(`${source} --insecure`, { env }), /digest did not match/i)
})

test.serial("a registry with its own CA, behind the host's proxy", async (t) => {
  const registry = await openRegistry(at('secure'), CERTIFICATE)
  t.teardown(() => registry.close())
  await registry.push(`oci:${at('oci')}:latest`, 'app')
  const proxy = await httpProxy(t, registry.port, 'me:hunter2')
  const alone = await mesh.peer('alone', 'island', {
    prefix: [
      'env',
      `all_proxy=me:hunter2@127.0.0.1:${proxy.port}`,
      ...['http', 'https'].flatMap((kind) => [`${kind}_proxy=`, `${kind.toUpperCase()}_PROXY=`]),
    ],
  })
  must(await type('init --site island', {}, alone))
  await mesh.up(alone)
  writeFileSync(at('password'), LOGIN.password)
  const line = `image import app docker://images.example.org/app --username ${LOGIN.user} --password-file %/password`
  t.regex((await type(line, {}, alone)).err, /--ca names a file/)
  must(await type(`${line} --ca ${CERTIFICATE}`, {}, alone))
  t.is((await shown('app', alone)).id, app.id)
})

/** Each script writes bad.tar. Those with `true` are also tried as a layer. */
const BAD: readonly (readonly [string, RegExp, true?])[] = [
  [`tar -Pcf bad.tar --transform 's,^x,../x,' etc x`, /"..\/x" leaves the archive/, true],
  [`tar -Pcf bad.tar --transform "s,^x,$PWD/out/x," etc x`, /leaves the archive/],
  [
    `ln -s $PWD/out way; tar -cf bad.tar --transform 's,^x,way/x,' etc way x`,
    /"way\/x" leaves the archive/,
    true,
  ],
  [`ln x y; tar -Pcf bad.tar --transform 's,^x,../x,R' etc x y`, /"y" is a link to "..\/x"/, true],
  ['truncate -s 65G x; tar -Scf bad.tar etc x', /more than 64 GiB/, true],
  ['tar -c etc x | head -c 1024 >bad.tar', /cut short/],
  ['head -c 500000 ../app.tar >bad.tar', /cut short/],
  ['gzip <../root.tar | head -c -4 >bad.tar', /cut short/],
  ['head -c 500000 ../root.squashfs >bad.tar', /sqfs2tar/],
  ['tar --format=posix --pax-option=path=../x -cf bad.tar x', /two names/],
  ['ln -s $PWD rootfs; tar -cf bad.tar rootfs', /neither the image/],
  [
    'tar -xf ../app.tar; mv blobs etc; ln -s $PWD/etc/blobs; tar -cf bad.tar index.json blobs',
    /lacks its part/,
  ],
]

test.serial('damaged and hostile archives are refused, and leave nothing', async (t) => {
  for (const [script, why, isLayer] of BAD) {
    sh(`rm -rf bad; mkdir -p bad/{etc,out}; cd bad; touch x; ${script}`)
    t.regex(await refused('rootfs:%/bad/bad.tar'), why, script)
    if (isLayer) {
      sh(
        'umoci init --layout o; umoci new --image o; umoci raw add-layer --image o bad.tar; tar -C o -cf o.tar .',
        at('bad'),
      )
      t.regex(await refused('%/bad/o.tar'), why, script)
    }
    t.deepEqual(names(at('bad/out')), [])
  }
})

test.serial('a block device is left out of a root file system, and refused in a layer', async (t) => {
  sh(`cp -a rootfs with-disk; mknod with-disk/disk b 240 0; tar -C with-disk -cf disk.tar .; tar2sqfs -q disk.squashfs <disk.tar
    umoci init --layout disk-oci; umoci new --image disk-oci; umoci raw add-layer --image disk-oci disk.tar; tar -C disk-oci -cf layer.tar .`)
  for (const file of ['disk.tar', 'disk.squashfs'])
    t.is(
      await inImage(await imported(`rootfs:%/${file}`), 'find . -type b -o -type c -o -path ./su'),
      './su\n',
      file,
    )
  t.regex(await refused('%/layer.tar'), /is a device/)
})

test.serial('a cancel and kill -9 leave neither a program nor a file', async (t) => {
  const open = new Set<Socket>()
  const port = await listening(
    t,
    createServer((socket) => open.add(socket.resume().on('close', () => open.delete(socket)))),
  )
  const kill = (): Promise<void> => mesh.end(crane, 'SIGKILL').then(() => mesh.up(crane))
  for (const end of [async (job: string) => must(await type(`job cancel ${job}`)), kill]) {
    const { out } = must(await type(`image import silent docker://127.0.0.1:${port}/app --detach`))
    await until('skopeo to connect', () => open.size > 0)
    t.deepEqual(
      scratch().map((name) => statSync(join(crane.folder, 'scratch', name)).mode & 0o777),
      [0o700],
    )
    await end(out.trim())
    await until('all to be gone', () => open.size + scratch().length === 0)
  }
})

test.serial('a disk that fills up at any step is left empty', async (t) => {
  const folder = join(crane.folder, 'scratch')
  await mesh.end(crane, 'SIGTERM')
  Object.assign(crane, { prefix: ['unshare', '--mount'] })
  await mesh.up(crane)
  const inside = (line: string): string => sh(`nsenter --mount --target ${crane.process?.pid} ${line}`)
  if (inside('readlink /proc/self/ns/mnt') === sh('readlink /proc/self/ns/mnt'))
    return t.fail('the peer has no mounts of its own')
  for (const room of ['size=500k', 'size=1500k', 'size=2500k', 'size=3500k', 'nr_inodes=100']) {
    inside(`mount -t tmpfs -o ${room} small ${folder}`)
    t.is((await type('image import full %/app.tar -o json')).error?.code, 'DISK_FULL', room)
    t.is(inside(`ls -A ${folder}`), '')
  }
})

/** Tags an index of both architectures as `both`. @returns Its digest. */
function addIndex(): string {
  const index = JSON.parse(readFileSync(at('oci/index.json'), 'utf8')) as { manifests: object[] }
  const mediaType = 'application/vnd.oci.image.index.v1+json'
  const manifests = ['amd64', 'arm64'].map((architecture, each) => ({
    ...index.manifests[each],
    platform: { architecture, os: 'linux' },
  }))
  const json = JSON.stringify({ schemaVersion: 2, mediaType, manifests: manifests.toReversed() })
  const digest = `sha256:${hash('sha256', json)}`
  writeFileSync(at(`oci/blobs/${digest.replace(':', '/')}`), json)
  index.manifests.push({
    mediaType,
    digest,
    size: json.length,
    annotations: { 'org.opencontainers.image.ref.name': 'both' },
  })
  writeFileSync(at('oci/index.json'), JSON.stringify(index))
  return digest
}
