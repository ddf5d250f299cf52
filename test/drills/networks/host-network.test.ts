/** Networks as hosts have them: IPv6 alone, and guests with several cards and addresses, or on a bridge. Each host is a network namespace. */
import { writeFileSync } from 'node:fs'
import { join } from 'node:path'
import test, { type ExecutionContext } from 'ava'
import type { StatusView, VmView } from '../../../node/rpc/views.ts'
import { importGuest } from '../../e2e/guests.ts'
import { Mesh, must, type Peer, until } from '../../e2e/support.ts'
import { allowingBridges } from '../../lab/bridged-server.ts'
import { serverImage } from '../../guest/server-image.ts'
import { findMeans } from '../../lab/link.ts'
import { remove, run } from '../../lab/namespaces.ts'
import { qemu10 } from '../../guest/qemu-10.ts'

const withNamespaces = findMeans().kind === 'loopback' ? test.skip : test.serial
/** Under TCG. */
const BOOT_MS = 10 * 60_000

/** The other renderers of cloud-init, each with a distribution that uses it. */
const RENDERERS = { eni: 'alpine', sysconfig: 'rhel', 'network-manager': 'fedora', networkd: 'arch' }

type Hosts = { readonly mesh: Mesh; readonly spaces: readonly string[] }

async function hostsOf(t: ExecutionContext, names: readonly string[]): Promise<Hosts> {
  const spaces = names.map((name) => `godwit-${process.pid}-${name}`)
  const mesh = new Mesh()
  t.teardown(() => mesh.close(async () => remove(spaces)))
  await run(spaces.flatMap((space) => [`ip netns add ${space}`, `ip -n ${space} link set lo up`]))
  return { mesh, spaces }
}

/** A peer whose network options are all defaults. */
async function peerIn(mesh: Mesh, space: string, name: string, site: string): Promise<Peer> {
  const peer = await mesh.peer(name, site, { prefix: ['ip', 'netns', 'exec', space] })
  writeFileSync(
    peer.config,
    `{ name: ${name}, dataDir: ${peer.folder}, markDir: ${mesh.folder}/marks, driver: none }`,
  )
  return peer
}

withNamespaces(
  'hosts with IPv6 alone join and transfer an image, also if the address comes late',
  async (t) => {
    const { mesh, spaces } = await hostsOf(t, ['quay', 'mast'])
    const [a = '', b = ''] = spaces
    const quay = await peerIn(mesh, a, 'quay', 'harbour')
    const mast = await peerIn(mesh, b, 'mast', 'hill')
    must(await mesh.godwit(quay, ['init', '--site', 'harbour']))
    await mesh.up(quay)
    // libp2p treats public addresses differently from private ones. These are reserved for documentation, and count as public.
    await run([
      `ip -n ${a} link add wire type veth peer name wire netns ${b}`,
      ...spaces.flatMap((space, at) => [
        `ip -n ${space} address add 3fff::${at + 1}/64 dev wire nodad`,
        `ip -n ${space} link set wire up`,
      ]),
    ])
    const token = must(await mesh.godwit(quay, ['token', 'create', '--site', 'hill', '--trusted'])).out
    must(await mesh.godwit(mast, ['join'], { input: token }))
    await until('quay to publish its address', async () =>
      must(await mesh.godwit(quay, ['peer', 'show', 'quay', '--json'])).out.includes('/ip6/3fff::1/tcp/4710'),
    )
    await mesh.up(mast)
    await until(
      'the peers to see each other',
      async () => (await mesh.ask<StatusView>(mast, 'status')).peersAlive === 2,
    )

    await importGuest(mesh, quay, 'guest')
    const pull = ['image', 'pull', 'harbour/guest', '--bwlimit', '2Mbit']
    const pulled = until('the image to be pulled', async () => (await mesh.godwit(mast, pull)).code === 0)
    const sockets = [`ip netns exec ${b} ss -Htn 'dport = 4712'`]
    await Promise.all([
      pulled,
      until('a bulk socket', async () => (await run(sockets)).includes('[3fff::1]:4712')),
    ])

    const login = must(await mesh.godwit(quay, ['token', 'create', '--role', 'admin', '--mesh'])).out
    const env = { XDG_CONFIG_HOME: join(mesh.folder, 'laptop') }
    must(await mesh.godwit(mast, ['login'], { input: login, env }))
    t.regex(must(await mesh.godwit(mast, ['--peer', '3fff::1', 'peer', 'list'], { env })).out, /mast/)
  },
)

withNamespaces('all cards of a Debian guest come up, also those that it gets later', async (t) => {
  t.timeout(3 * BOOT_MS)
  const { mesh, spaces } = await hostsOf(t, ['crane'])
  const [space = ''] = spaces
  await run([`ip -n ${space} link add br0 up type bridge`])
  const prefix = ['ip', 'netns', 'exec', space, ...allowingBridges(mesh)]
  const crane = await mesh.peer('crane', 'harbour', { driver: 'tcg', memoryMiB: 1_024, prefix })
  await mesh.form(crane)
  const type = async (line: string): Promise<string> =>
    must(await mesh.godwit(crane, line.split(' '), { limitMs: BOOT_MS })).out
  const userData = join(mesh.folder, 'user-data')
  writeFileSync(userData, '#cloud-config\nbootcmd: [systemctl mask postgresql postgresql@15-main]\n')
  /** The guest's addresses and default routes, once `awaited` is among them. */
  const network = async (awaited: RegExp): Promise<string> => {
    const argv = ['vm', 'exec', 'web', '--', 'sh', '-c', 'ip -brief address; ip route; ip -6 route']
    let out = ''
    await until(
      'the cards',
      async () => awaited.test(({ out } = await mesh.godwit(crane, argv)).out),
      BOOT_MS,
    )
    t.log(out)
    return out
  }
  await type(`image import debian ${await serverImage()}`)

  // The bridge has no DHCP server.
  await type(`vm create web --image debian --user-data ${userData} --nic user --nic user --nic bridge=br0`)
  const first = await network(/default via .* metric 200/)
  t.regex(first, /dev enp1s0 .* metric 100\b[^]*dev enp2s0 .* metric 200\b/)
  t.regex(first, /^enp3s0 +UP/m)

  const fixed =
    'address=192.0.2.10/24,gateway=192.0.2.1,address=2001:db8::10/64,gateway=2001:db8::1,dns=192.0.2.53'
  await type(`vm set web --nic user --nic bridge=br0,${fixed}`)
  await type('vm restart web')
  const second = await network(/default via 2001:db8::1/)
  t.regex(second, /^enp1s0 +UP +10\.0\.2\.15/m)
  t.regex(second, /^enp2s0 +UP +192\.0\.2\.10\/24 2001:db8::10\/64/m)
  t.regex(second, /default via 192\.0\.2\.1 /)

  // Guests without netplan get the same settings, for the name that the guest has given the card.
  for (const [renderer, distro] of Object.entries(RENDERERS)) {
    const convert = `mount -r LABEL=cidata /mnt; cloud-init devel net-convert -p /mnt/network-config -k yaml -D ${distro} -O ${renderer} -d /tmp/${renderer}`
    const argv = ['vm', 'exec', 'web', '--', 'sh', '-c', `${convert} && grep -r . /tmp/${renderer}`]
    const { out } = must(await mesh.godwit(crane, argv, { limitMs: BOOT_MS }))
    t.log(out)
    t.notRegex(out, /eth\d/, renderer)
    for (const part of [
      /enp2s0/,
      /192\.0\.2\.10\b/,
      /192\.0\.2\.1\b/,
      /2001:db8::10\b/,
      /2001:db8::1\b/,
      /192\.0\.2\.53/,
    ])
      t.regex(out, part, renderer)
  }
})

const OPEN_DATABASE = `#!/bin/sh
systemctl disable --now ledger
echo "listen_addresses = '*'" >>/etc/postgresql/15/main/postgresql.conf
systemctl restart postgresql
`

withNamespaces(
  'a move checks a port of a guest on a bridge, and takes it back where that fails',
  async (t) => {
    t.timeout(3 * BOOT_MS)
    const { mesh, spaces } = await hostsOf(t, ['derrick', 'spar'])
    const [a = '', b = ''] = spaces
    // Peers talk over `wire`. Their bridges are one network, by `office`.
    await run([
      ...['wire', 'office'].map(
        (link) => `ip -n ${a} link add ${link} type veth peer name ${link} netns ${b}`,
      ),
      ...spaces.flatMap((space, at) =>
        [
          `link add br0 address 02:00:00:00:02:0${at} up type bridge`,
          'link set office master br0 up',
          'link set wire up',
          `address add 192.0.2.${at + 1}/24 dev br0`,
          `address add 198.51.100.${at + 1}/24 dev wire`,
        ].map((line) => `ip -n ${space} ${line}`),
      ),
    ])
    const qemu = qemu10()
    for (const [at, name] of ['derrick', 'spar'].entries()) {
      const inside = ['ip', 'netns', 'exec', spaces[at] ?? '', ...allowingBridges(mesh)]
      const prefix = [...inside, 'sh', '-c', `PATH=${qemu}:$PATH exec "$@"`, 'sh']
      await mesh.peer(name, 'harbour', {
        driver: 'tcg',
        memoryMiB: 1_024,
        prefix,
        address: `198.51.100.${at + 1}`,
      })
    }
    const [derrick, spar] = mesh.peers as [Peer, Peer]
    await mesh.form(derrick, spar)
    const type = (line: string) => mesh.godwit(derrick, line.split(' '), { limitMs: BOOT_MS })
    const where = async (): Promise<VmView> => (await mesh.ask<VmView[]>(derrick, 'vm.list'))[0] as VmView
    const userData = join(mesh.folder, 'user-data')
    writeFileSync(userData, OPEN_DATABASE)
    must(await type(`image import debian ${await serverImage()}`))
    must(
      await type(
        `vm create db --image debian --user-data ${userData} --nic bridge=br0,address=192.0.2.10/24`,
      ),
    )
    const { host: first } = await where()
    const [other, firstSpace] = first === 'derrick' ? ['spar', a] : ['derrick', b]
    const move = (to: string, port: number, ...more: string[]) =>
      type([`vm move db --to harbour/${to} --mode live --check tcp:${port}`, ...more].join(' '))
    await until('the database', async () => (await move(other, 5432, '--dry-run')).code === 0, BOOT_MS)

    const closed = await move(other, 81)
    t.not(closed.code, 0)
    t.regex(closed.err, /192\.0\.2\.10:81: connection refused/)
    t.like(await where(), { host: first, job: '' })

    const good = await move(other, 5432)
    t.is(good.code, 0, good.err)
    t.like(await where(), { host: other, state: 'running' })

    await run([`ip -n ${firstSpace} address flush dev br0`])
    const bad = await move(first, 5432)
    t.log(bad.err)
    t.not(bad.code, 0)
    t.regex(bad.err, /192\.0\.2\.10:5432: this host has no route to it/)
    t.like(await where(), { host: other, state: 'running' })
  },
)
