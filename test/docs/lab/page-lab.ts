/**
 * The sites and hosts of one page, and the actions that scripts ask for with `lab`. The router of each site serves DHCP and DNS,
 * and has a link to the servers of servers.ts. Nothing here is closed, because it all ends with the sandbox.
 */
import { once } from 'node:events'
import { mkdirSync } from 'node:fs'
import { createServer } from 'node:http'
import { basename, join, resolve } from 'node:path'
import { text } from 'node:stream/consumers'
import { buildInstallerIso } from '../../guest/installer-iso.ts'
import { type Lab, openLab } from '../../lab/lab.ts'
import { openMachine } from '../../lab/machine.ts'
import { run } from '../../lab/namespaces.ts'
import { LAPTOP, type Situation } from '../situation.ts'
import { cloudImage, installGuestfish, writeTinyGuest } from './downloads.ts'
import { Host } from './host.ts'
import { DOMAINS, Servers, SERVERS_ADDRESS } from './servers.ts'

const LINK = { rateMbit: 200, rttMs: 20 }

export class PageLab {
  readonly #hosts = new Map<string, Host>()
  readonly #servers = new Servers()

  /** @param logs The folder for the logs of the peers. */
  async open(situation: Situation, logs: string, scratch: string): Promise<void> {
    const shared = join(scratch, 'shared')
    mkdirSync(join(shared, 'hosts'), { recursive: true })
    await this.#servers.open(shared)
    const image = await cloudImage(situation, scratch)
    await this.#servers.mirror.holdAsDebian(image)
    await this.#servers.mirror.holdAsDebian(image, '12', 'bookworm')

    const sites = Object.entries(situation.sites).map(([name, hosts], index) => ({
      name,
      peers: index === 0 ? [...hosts, LAPTOP] : hosts,
    }))
    const lab = await openLab({ ...LINK, sites })
    for (const { name: site, peers } of sites)
      for (const name of peers) {
        const namespace = lab.exec(site, name).at(-1) ?? ''
        const address = lab.address(site, name)
        const router = address.replace(/\d+$/, '1')
        const place = { name, site, namespace, address, router, shared, log: join(logs, `${name}.log`) }
        const host = new Host(place, await openMachine(name, namespace, router))
        await host.install(join(scratch, name))
        this.#hosts.set(name, host)
      }
    for (const [index, { peers }] of sites.entries()) await this.#equipRouter(this.host(peers[0]), index)

    const control = createServer((request, response) => {
      text(request)
        .then((words) => this.#act(lab, words.split('\n')))
        .then((answer) => response.end(answer))
        .catch((error: Error) => response.writeHead(500).end(`${error.message}\n`))
    })
    await once(control.listen(join(shared, 'control.sock')), 'listening')
  }

  /** Without a name it returns the first host. */
  host(name = this.#hosts.keys().next().value ?? ''): Host {
    const host = this.#hosts.get(name)
    if (host === undefined) throw new Error(`the lab has no host ${name}`)
    return host
  }

  async #act(lab: Lab, [caller, cwd = '', verb = '', word = '', url = '']: string[]): Promise<unknown> {
    const host = this.host(caller)
    const file = (): string => host.file(resolve(cwd, word))
    const actions: Record<string, () => unknown> = {
      unplug: () => this.host(word).unplug(),
      plug: () => this.host(word).plug(),
      cut: () => lab.down(word),
      mend: () => lab.up(word),
      iso: () => buildInstallerIso(file(), basename(word)),
      qcow2: () => writeTinyGuest(file()),
      serve: () => void this.#servers.mirror.files.set(url.replace('https://', ''), { file: file() }),
      registry: () => this.#servers.openRegistry(),
      mail: () => this.#servers.openMail(),
      guestfish: () => installGuestfish(host),
      // The lab's systemctl and systemd-notify use the rest.
      start: () => host.start(),
      stop: () => host.stop(),
      ready: () => host.noteReady(),
      state: () => (host.isActive ? 'active' : 'inactive'),
    }
    const action = actions[verb]
    if (action === undefined) throw new Error(`the lab has no action ${verb}`)
    return action()
  }

  async #equipRouter({ place: { namespace, router } }: Host, index: number): Promise<void> {
    const there = `ip netns exec ${namespace.replace(/\..*/, '')}`
    const lan = router.replace(/\.1$/, '')
    const dnsmasq = [
      'dnsmasq --conf-file=/dev/null --pid-file --leasefile-ro --no-resolv --no-hosts --no-ping --interface=br0',
      `--dhcp-range=${lan}.100,${lan}.199 --dhcp-sequential-ip --dhcp-authoritative '--local=/#/'`,
      `--address=/${DOMAINS.join('/')}/${SERVERS_ADDRESS}`,
      ...this.#hosts.values().map(({ place }) => `--host-record=${place.name},${place.address}`),
    ]
    await run([
      `${there} ip link add servers up type veth peer name site${index} netns ${process.pid}`,
      `ip link set site${index} up`,
      `ip route add ${lan}.0/24 via ${router} dev site${index} onlink`,
      `${there} ip route add ${SERVERS_ADDRESS} dev servers src ${router}`,
      `${there} ${dnsmasq.join(' ')}`,
    ])
  }
}
