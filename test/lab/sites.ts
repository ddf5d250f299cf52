/**
 * Three sites of real peers for tests of networks, 40 ms apart (internet.ts): town is open, harbour and hill are behind NAT.
 * Their hosts are tower, quay and mast. Each LAN also has a client, and the internet has a server for DNS and HTTP.
 *
 *   const sites = await openSites({ hill: 'ports-random' })
 *   t.teardown(() => sites.close())
 *   await sites.godwit('tower', 'network create shop --subnet 10.77.0.0/16')
 *   await sites.createGuest('quay', 'web', '--nic shop')
 *   await sites.inGuest('web', 'wget -qO- www.example.test')
 *   await sites.machine('hill/client').sh('ping -c1 192.168.3.10')
 */
import { once } from 'node:events'
import { existsSync, readFileSync } from 'node:fs'
import { join } from 'node:path'
import { itemOf, Mesh, must, type Peer, type PeerOptions, type Ran, until } from '../e2e/support.ts'
import { useQemu10 } from '../guest/qemu-10.ts'
import { smallImage } from '../guest/server-image.ts'
import { addressesOf, type ConnectedSite, planInternet, SERVER, type Uplink } from './internet.ts'
import { type Lab, openLab } from './lab.ts'
import { type Machine, openMachine } from './machine.ts'

const SITES = [
  { name: 'town', host: 'tower', uplink: 'open' },
  { name: 'harbour', host: 'quay', uplink: 'ports-kept' },
  { name: 'hill', host: 'mast', uplink: 'ports-kept' },
] as const
type SiteName = (typeof SITES)[number]['name']

export type SitesOptions = Partial<Record<SiteName, Uplink>> & {
  /** Other hosts than the one that a site has by default. The first of town founds the mesh. */
  readonly hosts?: Partial<Record<SiteName, readonly string[]>>
  readonly rateMbit?: number
  readonly peer?: PeerOptions
  /** Guests run PostgreSQL. */
  readonly database?: true
  /** False: only the machines, and no peer runs. */
  readonly forms?: boolean
}

export const SUBNET = '10.77.0.0/16'
/** For a boot or a move under TCG. */
const SLOW_MS = 180_000
/** Answers with the address that it sees. */
const WEB_SERVER = `require('node:http').createServer((request, response) =>
  response.end(request.socket.remoteAddress.replace('::ffff:', '') + '\\n')).listen(80, () => console.log())`

export async function openSites(options: SitesOptions = {}): Promise<Sites> {
  const layout = SITES.map(({ name, host, uplink }) => ({
    name,
    uplink: options[name] ?? uplink,
    peers: [...(options.hosts?.[name] ?? [host]), 'client'],
  }))
  const link = { sites: layout, rateMbit: options.rateMbit ?? 200, rttMs: 40 }
  const lab = await openLab(link, (prefix, _, tcp) => planInternet(prefix, layout, tcp))
  if (lab.link === 'loopback') throw new Error(`no network namespaces: ${lab.why}`)
  const sites = new Sites(lab, options)
  try {
    await sites.start(layout)
    return sites
  } catch (error) {
    await sites.close()
    throw error
  }
}

export class Sites {
  readonly mesh = new Mesh()
  /** Cuts and shapes the links, and knows the addresses. */
  readonly lab: Lab
  readonly #options: SitesOptions
  readonly #machines = new Map<string, Machine>()
  readonly #images = new Map<string, Promise<unknown>>()

  constructor(lab: Lab, options: SitesOptions) {
    this.lab = lab
    this.#options = options
  }

  async start(layout: readonly ConnectedSite[]): Promise<void> {
    useQemu10()
    const server = await this.#open('internet', 'server', SERVER.address)
    const flags =
      '--conf-file=/dev/null --no-resolv --no-hosts --local=/#/ --addn-hosts=/run/names --pid-file=/run/dns.pid'
    const dns = await server.sh(`dnsmasq ${flags} --host-record=${Object.values(SERVER).join()}`)
    if (dns.code !== 0) throw new Error(`lab: ${dns.err}`)
    await once(server.spawn(process.execPath, '-e', WEB_SERVER).stdout, 'data')
    for (const site of layout)
      for (const name of [...site.peers, 'router']) {
        const resolver = site.uplink === 'ipv6-only' ? SERVER.address6 : SERVER.address
        const { prefix } = await this.#open(site.name, name, resolver)
        if (name === 'client' || name === 'router') continue
        const place = { prefix, address: addressesOf(layout, site, name) }
        await this.mesh.peer(name, site.name, {
          driver: 'tcg',
          memoryMiB: 2_048,
          ...place,
          ...this.#options.peer,
        })
      }
    if (this.#options.forms !== false) await this.mesh.form(...this.mesh.peers)
  }

  /** Gives a DNS name an address, in place of the name that was set before. */
  async setName(name: string, address: string): Promise<void> {
    const line = `echo '${address} ${name}' >/run/names && chmod 644 /run/names && kill -HUP $(cat /run/dns.pid)`
    const { code, err } = await this.machine('internet/server').sh(line)
    if (code !== 0) throw new Error(`lab: ${err}`)
  }

  peer(host: string): Peer {
    const found = this.mesh.peers.find(({ name }) => name === host)
    if (found === undefined) throw new Error(`lab: no host ${host}`)
    return found
  }

  /** A host by its name, `SITE/client`, `SITE/router`, or `internet/server`, through which all WAN traffic passes. */
  machine(name: string): Machine {
    const found = this.#machines.get(name.includes('/') ? name : `${this.peer(name).site}/${name}`)
    if (found === undefined) throw new Error(`lab: no machine ${name}`)
    return found
  }

  /** Types a command on a host. @throws Error unless it exits with 0. */
  async godwit(host: string, line: string): Promise<Ran> {
    return must(await this.mesh.godwit(this.peer(host), line.trim().split(/ +/), { limitMs: SLOW_MS }))
  }

  /** Gives the site of a host the image `small` (test/guest/small-linux.sh), which costs less than a download over the WAN. */
  async importImage(host: string): Promise<void> {
    const { site } = this.peer(host)
    if (!this.#images.has(site)) {
      const image = this.#options.database ? smallImage('database') : smallImage()
      this.#images.set(
        site,
        image.then((path) => this.godwit(host, `image import small ${path}`)),
      )
    }
    await this.#images.get(site)
  }

  /** Gives the site of a host the kernel of small VMs. The command runs outside the lab, where it reaches Debian's packages. */
  async makeKernel(host: string, ...flags: string[]): Promise<void> {
    must(
      await this.mesh.godwit({ ...this.peer(host), prefix: [] }, ['image', 'kernel', ...flags], {
        limitMs: SLOW_MS,
      }),
    )
  }

  /** Creates a small Linux guest at the site of a host, and waits until it has booted. @returns The id of its VM. */
  async createGuest(host: string, name: string, flags = ''): Promise<string> {
    await this.importImage(host)
    const line = `vm create ${name} --image small --memory 128MiB --cpus 1 -o json ${flags}`
    const { id } = itemOf<{ id: string }>(await this.godwit(host, line))
    const logs = this.mesh.peers.map(({ folder }) => join(folder, 'machines', id, 'serial.log'))
    const isReady = (log: string): boolean =>
      existsSync(log) && readFileSync(log).includes('small-linux: ready')
    await until(`${name} to boot`, () => logs.some(isReady), SLOW_MS)
    return id
  }

  /** Runs a shell line in a guest at any site, by `vm exec` on a host. That command takes a bare name only for its own site. */
  async inGuest(vm: string, line: string, host = this.mesh.peers[0]?.name ?? ''): Promise<Ran> {
    const listed = await this.mesh.try<{ id: string; name: string }[]>(this.peer(host), 'vm.list')
    const [only, other] = listed.ok ? listed.value.filter(({ name }) => name === vm) : []
    const named = only !== undefined && other === undefined ? only.id : vm
    return this.mesh.godwit(this.peer(host), ['vm', 'exec', named, '--', 'sh', '-c', line])
  }

  /** The address that a guest has got for its first card. */
  async addressOf(vm: string): Promise<string> {
    let address: string | undefined
    await until(`${vm} to have an address`, async () => {
      address = /inet ([\d.]+)/.exec((await this.inGuest(vm, 'ip address show eth0')).out)?.[1]
      return address !== undefined
    })
    return address ?? ''
  }

  /** Lets the client in a host's LAN reach a network of SUBNET through that host. @returns The client. */
  async routeLan(host: string, network: string): Promise<Machine> {
    const { site } = this.peer(host)
    const client = this.machine(`${site}/client`)
    await this.godwit(host, `network route ${network}`)
    await client.sh(
      `ip route add ${SUBNET} via ${this.lab.address(site, host)} congctl ${this.lab.congestionControl}`,
    )
    return client
  }

  close(): Promise<void> {
    return this.mesh.close(async () => {
      await Promise.all([...this.#machines.values()].map((machine) => machine.close()))
      await this.lab.close()
    })
  }

  async #open(site: string, name: string, resolver: string): Promise<Machine> {
    const machine = await openMachine(name, this.lab.exec(site, name).at(-1) ?? '', resolver)
    this.#machines.set(`${site}/${name}`, machine)
    return machine
  }
}
