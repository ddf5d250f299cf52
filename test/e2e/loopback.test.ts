/** What real guests behind NAT reach on the loopback of their host: with nftables, with passt, and with neither. */
import '../own-network.ts'
import { execFileSync } from 'node:child_process'
import { createSocket } from 'node:dgram'
import { appendFileSync, writeFileSync } from 'node:fs'
import { createServer } from 'node:http'
import { join } from 'node:path'
import ava, { type ExecutionContext } from 'ava'
import type { ProblemView } from '../../node/rpc/views.ts'
import { smallImage } from '../guest/server-image.ts'
import { useQemu10 } from '../guest/qemu-10.ts'
import { LONG } from '../tier.ts'
import { counted, importGuest, newest, vmNamed } from './guests.ts'
import { Mesh, must, type Peer, until } from './support.ts'

const isInside = process.env['GODWIT_MACHINE_NETWORK'] !== undefined
const test = LONG && isInside ? ava.serial : ava.serial.skip
const PORTS = { closed: 8125, forwarded: 8126, listed: 8127, lan: 8128 }
const LAN = '10.99.0.1'
const RESOLVER = '127.0.0.53'

const sh = (line: string): string =>
  execFileSync('sh', ['-ec', line], { env: { PATH: '/usr/sbin:/usr/bin:/sbin:/bin' }, encoding: 'utf8' })

if (LONG && isInside)
  ava.before('the host has services', () => {
    sh(`ip link add eth0 up type veth peer name other; ip address add ${LAN}/24 dev eth0`)
    const serve = (port: number, host: string): void =>
      void createServer((_, answer) => answer.end('served'))
        .listen(port, host)
        .unref()
    for (const port of [PORTS.closed, PORTS.listed])
      for (const host of ['127.0.0.1', '::1']) serve(port, host)
    serve(PORTS.lan, LAN)
    for (const [port, host] of [
      [PORTS.closed, '127.0.0.1'],
      [53, RESOLVER],
    ] as const) {
      const socket = createSocket('udp4').bind(port, host).unref()
      socket.on('message', (_, from) => socket.send('served', from.port, from.address))
    }
  })

/** Starts a peer whose resolver is on loopback. The programs in `hidden` fail for it. */
async function host(t: ExecutionContext, hidden: readonly string[]) {
  t.timeout(900_000)
  const mesh = new Mesh()
  t.teardown(() => mesh.close())
  const hide = (paths: readonly string[]): void => writeFileSync(join(mesh.folder, 'hide'), paths.join(' '))
  hide(hidden)
  writeFileSync(join(mesh.folder, 'resolver'), `nameserver ${RESOLVER}\n`, { mode: 0o644 })
  const mounts = `mount --bind "$0/resolver" /etc/resolv.conf
    for path in $(cat "$0/hide"); do mount --bind /bin/false "$path"; done; exec "$@"`
  const prefix = ['unshare', '--mount', 'sh', '-ec', mounts, mesh.folder]
  const peer = await mesh.peer('quay', 'harbour', { driver: 'tcg', prefix })
  appendFileSync(peer.config, `loopbackPorts: [${PORTS.listed}]\n`)
  await mesh.form(peer)
  const godwit = (line: string) => mesh.godwit(peer, line.split(' '))
  must(await godwit(`image import small ${await smallImage()}`))
  const inGuest = async (line: string): Promise<string> =>
    (await mesh.godwit(peer, ['vm', 'exec', 'web', line])).out.trim()
  const booted = () =>
    until('web boots', async () => (await inGuest('ip route')).includes('default'), 300_000)
  return { mesh, peer, godwit, hide, inGuest, booted }
}

type Host = Awaited<ReturnType<typeof host>>

const CREATE = `vm create web --image small --memory 128MiB --nic user --forward 127.0.0.1:${PORTS.forwarded}:80`
const tcp = (address: string, port: number): string => `timeout 4 wget -qO- http://${address}:${port}/`
const udp = (address: string, port: number): string =>
  `timeout 4 perl -e 'socket S, 2, 2, 0; send S, "?", 0, pack "S n C4 x8", 2, ${port}, split /[.]/, "${address}"; sysread S, $_, 9; print'`

/** The guest's root can send packets for 127.0.0.1 out of its NIC. */
const TO_THE_WIRE = `echo 1 >/proc/sys/net/ipv4/conf/eth0/route_localnet; ip address flush dev lo
  ip route add 127.0.0.1 via 10.0.2.2; ip -6 address add fec0::15/64 dev eth0`

async function checkReach(t: ExecutionContext, { booted, godwit, inGuest, mesh, peer }: Host): Promise<void> {
  await booted()
  await inGuest(`${TO_THE_WIRE}; echo guest >/run/www/index.html`)
  await until('IPv6 works', async () => (await inGuest(tcp('[fec0::2]', PORTS.listed))) === 'served')
  for (const line of [tcp('10.0.2.2', PORTS.listed), tcp(LAN, PORTS.lan), udp('10.0.2.3', 53)])
    t.is(await inGuest(line), 'served', line)
  for (const address of ['10.0.2.2', '10.0.2.9', '127.0.0.1', '[fec0::2]'])
    t.is(await inGuest(tcp(address, PORTS.closed)), '', address)
  for (const address of ['10.0.2.2', '127.0.0.1'])
    t.is(await inGuest(udp(address, PORTS.closed)), '', address)
  t.is(await (await fetch(`http://127.0.0.1:${PORTS.forwarded}/`)).text(), 'guest\n')
  // A health check connects as `vm ssh` does, through a forward that the peer adds for the moment.
  must(await godwit('vm set web --health http:80/ --health-interval 1s'))
  must(await godwit('wait vm/web --for healthy --timeout 50s'))
  const refusal = /web was refused port 8125\/tcp .* loopbackPorts/
  await until('the refusal is an event', async () => refusal.test((await godwit('events')).out))
  t.deepEqual(await openLoopbacks(mesh, peer), [])
}

const openLoopbacks = async (mesh: Mesh, peer: Peer): Promise<string[]> =>
  (await mesh.ask<ProblemView[]>(peer, 'problems')).flatMap(({ kind }) => (/loopback/.test(kind) ? kind : []))

const hasRule = (): boolean => sh('nft list ruleset').includes('reject')

test('nftables keeps a guest from the loopback, also after a reload of the firewall', async (t) => {
  const quay = await host(t, [])
  t.false(hasRule())
  must(await quay.godwit(CREATE))
  await checkReach(t, quay)
  for (const reload of ['nft flush ruleset', 'nft flush $(nft list tables)']) {
    sh(reload)
    await until('the rule is back', async () => hasRule(), 3_000)
  }
  await quay.mesh.kill(quay.peer)
  t.true(hasRule())
  sh('nft flush ruleset')
  await quay.mesh.up(quay.peer)
  t.is(await quay.inGuest(tcp('10.0.2.2', PORTS.closed)), '')
  must(await quay.godwit('vm stop web --kill'))
  await until('the table is gone', async () => sh('nft list tables') === '')
})

test('without nftables, passt keeps a guest from the loopback', async (t) => {
  const quay = await host(t, ['/usr/sbin/nft'])
  must(await quay.godwit(CREATE))
  await checkReach(t, quay)
  t.false(hasRule())
})

test('with neither, a new guest is refused, and an existing one starts as a problem', async (t) => {
  const { booted, godwit, hide, inGuest, mesh, peer } = await host(t, [])
  const restartWithout = async (programs: readonly string[]): Promise<void> => {
    await mesh.kill(peer)
    hide(programs)
    await mesh.up(peer)
  }
  must(await godwit(`${CREATE} --no-start`))
  await restartWithout(['/usr/sbin/nft', '/usr/bin/passt'])
  const refused = await godwit('vm create db --image small --memory 128MiB --nic user')
  t.not(refused.code, 0)
  t.regex(refused.err, /cannot keep a guest behind NAT from its loopback: .*nft.*passt/)
  must(await godwit('vm create db --image small --memory 128MiB --no-start'))
  must(await godwit('vm start web'))
  await booted()
  t.is(await inGuest(tcp('10.0.2.2', PORTS.closed)), 'served')
  t.deepEqual(await openLoopbacks(mesh, peer), ['open-loopback'])

  await restartWithout([])
  t.is(await inGuest(tcp('10.0.2.2', PORTS.closed)), '')
  t.deepEqual(await openLoopbacks(mesh, peer), [])
})

test("a guest's QEMU still reaches other peers on loopback, for a move and a synchronous copy", async (t) => {
  t.timeout(900_000)
  useQemu10()
  const mesh = new Mesh()
  t.teardown(() => mesh.close())
  const crane = await mesh.peer('crane', 'harbour', { driver: 'tcg' })
  const heron = await mesh.peer('heron', 'harbour', { driver: 'tcg' })
  await mesh.form(crane, heron)
  const godwit = async (line: string) =>
    must(await mesh.godwit(crane, line.split(' '), { limitMs: 300_000 })).out
  await importGuest(mesh, crane, 'tiny')
  await godwit('vm create till --image tiny --memory 32MiB --host crane')
  await godwit('vm set till --nic user --now')
  t.true(hasRule())
  const id = (await vmNamed(mesh, crane, 'till'))?.id ?? ''
  await counted(crane, id, 5)
  await godwit('vm move till --to heron --mode live')
  t.notRegex(await godwit('events -o json'), /move-attempt-failed/)
  await godwit('vm protect till --rpo 0')
  const copies = (): string =>
    sh('ss -Htn state established dport ge 4800 and dport le 4999 | cut -c 15- | sort')
  await until(
    'the copy is in sync',
    async () => (await vmNamed(mesh, heron, 'till'))?.copy?.state === 'in-sync',
  )
  const before = copies()
  t.not(before, '')
  await mesh.kill(heron)
  await mesh.up(heron)
  await counted(heron, id, newest(heron, id) + 20)
  t.is(copies(), before)
  t.notRegex(await godwit('events'), /was refused port/)
})
