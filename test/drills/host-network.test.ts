/** Networks as hosts have them: IPv6 alone, and guests with several cards and addresses. Each host is a network namespace. */
import { writeFileSync } from 'node:fs'
import { join } from 'node:path'
import test, { type ExecutionContext } from 'ava'
import type { StatusView } from '../../node/api/views.ts'
import { importGuest } from '../e2e/guests.ts'
import { Mesh, must, type Peer, until } from '../e2e/support.ts'
import { allowingBridges } from '../faults/server/scene.ts'
import { serverImage } from '../guest/server-image.ts'
import { findMeans } from '../lab/link.ts'
import { remove, run } from '../lab/namespaces.ts'

const withNamespaces = findMeans().kind === 'loopback' ? test.skip : test.serial
/** Under TCG. */
const BOOT_MS = 10 * 60_000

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
    const [quay, mast] = [await peerIn(mesh, a, 'quay', 'harbour'), await peerIn(mesh, b, 'mast', 'hill')]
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
    const token = must(await mesh.godwit(quay, ['token', 'create', '--site', 'hill'])).out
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

    const login = must(await mesh.godwit(quay, ['token', 'create', '--role', 'operator'])).out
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
  const first = await network(/default via \S+ dev eth1/)
  t.regex(first, /dev eth0 .* metric 100\b[^]*dev eth1 .* metric 200\b/)
  t.regex(first, /^eth2 +UP/m)

  const fixed = 'address=192.0.2.10/24,gateway=192.0.2.1,address=2001:db8::10/64,gateway=2001:db8::1'
  await type(`vm set web --nic user --nic bridge=br0,${fixed}`)
  await type('vm restart web')
  const second = await network(/default via 2001:db8::1/)
  t.regex(second, /^eth0 +UP +10\.0\.2\.15/m)
  t.regex(second, /^eth1 +UP +192\.0\.2\.10\/24 2001:db8::10\/64/m)
  t.regex(second, /default via 192\.0\.2\.1 /)
})
