/** Each path of a tunnel, between real guests behind real NATs. Needs root. */
import { existsSync, readFileSync } from 'node:fs'
import { join } from 'node:path'
import test, { type ExecutionContext } from 'ava'
import type { TunnelView } from '../../../node/rpc/operations/tunnels.ts'
import type { GroupView, StatusView } from '../../../node/rpc/views.ts'
import { IDLE_MS } from '../../../node/features/networks/tunnels/path-rules.ts'
import { itemOf, must, until } from '../../e2e/support.ts'
import { openSites, type SitesOptions } from '../../lab/sites.ts'

const drill = process.getuid?.() === 0 ? test.serial : test.serial.skip
const PATH_MS = 90_000
const NETWORK_OF_HOST =
  'ip -br link; ip route show table all; ip rule; /usr/sbin/nft list ruleset; sysctl net.ipv4.ip_forward'

/** Guest `one` on the first host, and `two` on the second. */
async function open(t: ExecutionContext, options: SitesOptions, here = 'quay', there = 'mast') {
  t.timeout(15 * 60_000)
  const sites = await openSites(options)
  t.teardown(() => sites.close())
  await sites.godwit('tower', 'network create shop --subnet 10.77.0.0/16')
  await sites.createGuest(here, 'one', `--nic shop --host ${here}`)
  await sites.createGuest(there, 'two', `--nic shop --host ${there}`)
  const address = /10\.77\.\d+\.\d+/.exec(must(await sites.inGuest('two', 'ip addr', there)).out)?.[0] ?? ''
  const inOne = async (line: string): Promise<string> => (await sites.inGuest('one', line, here)).out
  const tunnelsOf = async (host: string): Promise<TunnelView[]> =>
    (JSON.parse((await sites.godwit(host, 'network tunnels -o json')).out) as { items: TunnelView[] }).items
  /** With packets of the full size. */
  const answers = async (): Promise<boolean> =>
    (await inOne(`ping -c2 -W1 -s1272 ${address}`)).includes(' 0% ')
  return {
    sites,
    address,
    inOne,
    tunnelsOf,
    answers,
    async firstPacket(): Promise<void> {
      const ms = Number(/time=([\d.]+)/.exec(await inOne(`ping -c1 -W10 ${address}`))?.[1])
      t.log(`the first ping came back after ${ms} ms`)
      t.true(ms < 10_000)
    },
    async takes(path: TunnelView['path']): Promise<void> {
      const isTaken = (each: TunnelView): boolean => each.peer === there && each.path === path
      await until(
        `the ${path} path`,
        async () => (await answers()) && (await tunnelsOf(here)).some(isTaken),
        PATH_MS,
      )
    },
    /** Of ten pings a second. */
    async lostWhile(what: string, run: () => Promise<unknown>): Promise<number> {
      await inOne(`ping -i0.1 ${address} >/run/pings 2>&1 & echo $! >/run/pinger`)
      await run()
      await until('an answer', answers, PATH_MS)
      const lines = await inOne('kill -INT $(cat /run/pinger); cat /run/pings')
      const numbers = [...lines.matchAll(/seq=(\d+)/g)].map(([, number]) => Number(number))
      const lost = Math.abs(Math.max(...numbers) + 1 - numbers.length)
      t.log(`${what}: ${lost} of ${numbers.length + lost} pings lost`)
      return lost
    },
    async sh(machine: string, line: string): Promise<string> {
      const { code, out, err } = await sites.machine(machine).sh(line)
      t.is(code, 0, err)
      return out
    },
    async restart(...hosts: string[]): Promise<void> {
      for (const host of hosts) await sites.mesh.kill(sites.peer(host))
      await Promise.all(hosts.map((host) => sites.mesh.up(sites.peer(host))))
    },
    fileOf: (host: string, name = ''): string => join(sites.peer(host).folder, 'tunnels', name),
  }
}

drill(
  'two NATs are punched; the tunnel outlasts peers, blocked UDP, a new address and a reboot',
  async (t) => {
    const lab = await open(t, {})
    const { sites } = lab
    t.deepEqual(await lab.tunnelsOf('quay'), [])
    await lab.firstPacket()
    await lab.takes('direct')
    t.is(await lab.lostWhile('all peers restart', () => lab.restart('quay', 'mast', 'tower')), 0)
    const block = '/usr/sbin/nft add rule ip lab through meta l4proto udp drop'
    t.true((await lab.lostWhile('UDP is blocked', () => lab.sh('hill/router', block))) < 150)
    await lab.takes('mesh')
    const unblock = async (): Promise<void> => {
      await lab.sh('hill/router', '/usr/sbin/nft flush chain ip lab through')
      await lab.takes('direct')
    }
    t.is(await lab.lostWhile('UDP is back', unblock), 0)
    await lab.lostWhile('a new public address', async () => {
      await lab.sh('internet/server', 'ip route del 11.0.0.3; ip route add 11.0.0.33 dev wan3')
      const change = 'ip addr flush dev wan0; ip addr add 11.0.0.33 peer 11.0.0.254 dev wan0'
      await lab.sh('hill/router', `${change}; ip route replace default via 11.0.0.254`)
      // Linux forgets the mappings of an address only if that has no peer.
      await lab.sh('hill/router', 'ip addr add 11.0.0.3/32 dev wan0; ip addr del 11.0.0.3/32 dev wan0')
    })
    await lab.takes('direct')
    await sites.mesh.kill(sites.peer('mast'))
    await sites.machine('mast').powerCut()
    await sites.mesh.up(sites.peer('mast'))
    await lab.takes('direct')
  },
)

drill(
  'a relay carries packets without its peer, changes nothing of its host, and ends a removed key',
  async (t) => {
    const lab = await open(t, { hill: 'ports-random' })
    const before = await lab.sh('tower', NETWORK_OF_HOST)
    await lab.firstPacket()
    await lab.takes('relayed')
    t.is(await lab.sh('tower', NETWORK_OF_HOST), before)
    t.is(await lab.lostWhile('all peers restart', () => lab.restart('quay', 'mast', 'tower')), 0)
    const inside = (host: string, line: string): Promise<string> =>
      lab.sh(
        host,
        `nsenter -n -t ${readFileSync(lab.fileOf(host, 'namespace.pid'), 'utf8').split(' ')[0]} ${line}`,
      )
    const pings = lab.inOne(`ping -c50 -i0.1 -s1200 -p 5a ${lab.address}`)
    t.notRegex(await inside('tower', 'tcpdump -nAi any -c20 greater 1000'), /Z{16}/)
    await pings
    const counted = async (): Promise<number> =>
      itemOf<StatusView>(await lab.sites.godwit('tower', 'status -o json')).traffic?.bytes.networks ?? 0
    await until('the relayed bytes to count', async () => (await counted()) > 4 * 50 * 1_200)
    const [, key = ''] = (await inside('mast', 'wg show all public-key')).split(/\s/)
    const hasKey = async (host: string): Promise<boolean> =>
      (await inside(host, 'wg show all peers')).includes(key)
    t.true(await hasKey('quay'))
    await lab.sites.mesh.kill(lab.sites.peer('mast'))
    // It may have led the mesh, and a command does not wait for an election.
    await until('another peer to lead the mesh', async () => {
      const groups = await lab.sites.mesh.ask<GroupView[]>(lab.sites.peer('tower'), 'raft.list')
      return groups.some(({ group, leader }) => group === 'mesh' && /quay|tower/.test(leader))
    })
    await lab.sites.godwit('tower', `peer remove ${lab.sites.peer('mast').site}/mast --force --yes`)
    await until('the key to end', async () => !(await hasKey('quay')))
    t.false(await lab.answers())
    await lab.sites.godwit('quay', 'vm stop one --kill')
    await lab.sites.godwit('quay', 'vm delete one --yes')
    await until(
      'the devices to go',
      () => !['quay', 'tower'].some((host) => existsSync(lab.fileOf(host))),
      PATH_MS,
    )
  },
)

drill('an idle tunnel closes, and an idle connection works afterwards', async (t) => {
  const lab = await open(t, {})
  await lab.inOne(`echo early >/run/in; (tail -f /run/in | nc ${lab.address} 7) >/run/out 2>&1 &`)
  await lab.takes('direct')
  const isClosed = (host: string): boolean =>
    readFileSync(lab.fileOf(host, 'plans.json'), 'utf8').includes('[]')
  await until('no tunnel', () => ['quay', 'mast'].every(isClosed), IDLE_MS + PATH_MS)
  await until('no relay', () => !existsSync(lab.fileOf('tower')))
  await lab.firstPacket()
  await lab.inOne('echo late >>/run/in')
  await until('the echo', async () => (await lab.inOne('cat /run/out')) === 'early\nlate\n')
})

drill('a host with IPv6 alone has a direct tunnel, and makes lost devices again', async (t) => {
  const lab = await open(t, { hill: 'ipv6-only' }, 'tower')
  await lab.firstPacket()
  await lab.takes('direct')
  const holder = Number(readFileSync(lab.fileOf('mast', 'namespace.pid'), 'utf8').split(' ')[0])
  process.kill(holder, 'SIGKILL')
  const isNew = (): boolean =>
    existsSync(lab.fileOf('mast', 'plans.json')) &&
    !readFileSync(lab.fileOf('mast', 'namespace.pid'), 'utf8').startsWith(`${holder} `)
  await lab.lostWhile('the devices are lost', () => until('new devices', isNew, PATH_MS))
  await lab.takes('direct')
})

drill('the hosts of a site that is cut off reach each other after a power cut', async (t) => {
  const hosts = ['quay', 'crane']
  const lab = await open(t, { hosts: { harbour: hosts, hill: [] } }, 'quay', 'crane')
  const { sites } = lab
  await lab.firstPacket()
  await lab.takes('direct')
  t.false(existsSync(lab.fileOf('tower')))
  await sites.lab.down('harbour')
  for (const host of hosts) await sites.mesh.kill(sites.peer(host))
  for (const host of hosts) await sites.machine(host).powerCut()
  await Promise.all(hosts.map((host) => sites.mesh.up(sites.peer(host))))
  await lab.takes('direct')
})
