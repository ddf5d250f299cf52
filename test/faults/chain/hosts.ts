/** The machines of a chain. Each has a namespace, a cable and a disk that can lose power, and runs a peer from the Debian package. */
import { execFileSync } from 'node:child_process'
import { chmodSync, readFileSync, writeFileSync } from 'node:fs'
import { join } from 'node:path'
import { textOf } from '../../../node/base/files.ts'
import { createKey } from '../../../node/cli/credentials/signing-key.ts'
import { makeDebianPackage } from '../../../node/packaging/debian.ts'
import { logOf, Mesh, names, type Peer } from '../../e2e/support.ts'
import { type Lab, openLab } from '../../lab/lab.ts'
import { type Machine, openMachine } from '../../lab/machine.ts'
import { run } from '../../lab/namespaces.ts'
import { BROKEN_EXIT } from '../../lab/releases.ts'
import { VolatileDisk } from '../../lab/volatile-disk.ts'
import { System, VERSIONS } from './system.ts'

/** The number of hosts at each site. Two cores do not carry a third till through a week in 20 minutes. */
export const SITES = { office: 1, harbour: 2, kiosk: 1 } as const
type SiteName = keyof typeof SITES
export type Shop = Exclude<SiteName, 'office'>

/** Its image is sparse. */
const DISK_GIB = 32

export type Host = {
  /** In the mesh. A spare has that of the host which it replaces. */
  readonly name: string
  readonly site: SiteName
  /** Its port at the site's switch, which decides its namespace and its address. */
  readonly port: number
  readonly disk: VolatileDisk
  /** Undefined without power. */
  machine: Machine | undefined
  system: System | undefined
  peer: Peer
}

export const portsOf = (site: SiteName): number[] => Array.from({ length: SITES[site] }, (_, port) => port)

export const versionOf = (packageFile: string): string =>
  execFileSync('dpkg-deb', ['-f', packageFile, 'Version'], { encoding: 'utf8' }).trim()

export class Hosts {
  readonly mesh = new Mesh()
  readonly lab: Lab
  /** Those that were lost stay in the list, without power. */
  readonly all: Host[] = []
  /** Signs for the fleet of hosts. */
  readonly key = join(this.mesh.folder, 'hosts.key')
  /** What a new box has. */
  packageFile = ''
  /** Of the package that all hosts are to have. */
  version = ''

  private constructor(lab: Lab) {
    this.lab = lab
  }

  static async open(): Promise<Hosts> {
    const sites = (Object.keys(SITES) as SiteName[]).map((name) => ({
      name,
      peers: [...portsOf(name).map(String), 'client'],
    }))
    const lab = await openLab({ sites, rateMbit: 100, rttMs: 20 })
    if (lab.link === 'loopback') throw new Error(`no network namespaces: ${lab.why}`)
    return new Hosts(lab)
  }

  /** @param packageFile Without one, a package is made of this checkout. @param sites Those that get hosts. */
  async form(packageFile: string | undefined, sites = Object.keys(SITES) as SiteName[]): Promise<void> {
    const { folder } = this.mesh
    // QEMU runs as another user.
    chmodSync(folder, 0o755)
    this.packageFile = packageFile ?? makeDebianPackage('x64', folder, ['-Znone'])
    this.version = versionOf(this.packageFile)
    createKey({ cwd: folder, env: {} }, this.key)
    for (const site of sites) for (const port of portsOf(site)) await this.add(site, port)
    await this.mesh.form(...this.all.map(({ peer }) => peer))
  }

  get office(): Host {
    return this.all[0] as Host
  }

  /** The hosts whose peer runs. */
  running(site?: SiteName): Host[] {
    return this.all.filter((host) => host.peer.process !== undefined && (site ?? host.site) === host.site)
  }

  /** Plugs in a new machine, whose peer has not joined yet. A spare has no name of its own. */
  async add(site: SiteName, port: number, replaced?: Host): Promise<Host> {
    const name = `${site}-${this.all.filter((host) => host.site === site).length + 1}`
    const disk = new VolatileDisk(join(this.mesh.folder, name))
    await disk.make(DISK_GIB)
    const peer = await this.mesh.peer(name, site, {
      address: this.lab.address(site, String(port)),
      driver: 'tcg',
      memoryMiB: 1_024,
      folder: join(disk.folder, 'data'),
      markDir: join(disk.folder, 'marks'),
      launcher: `${VERSIONS}/current/node/godwit.js`,
    })
    const config = readFileSync(peer.config, 'utf8')
    writeFileSync(
      peer.config,
      `${replaced ? config.replace(/^name: .*/m, `joinDir: ${disk.folder}`) : config}upgrade: { signers: [${textOf(`${this.key}.pub`).trim()}] }\n`,
    )
    const host: Host = {
      name: replaced?.name ?? name,
      site,
      port,
      disk,
      machine: undefined,
      system: undefined,
      peer,
    }
    this.all.push(host)
    await this.#powerOn(host)
    return host
  }

  /** The cable goes first, so that no connection is closed in order. */
  async cutPower(host: Host): Promise<void> {
    await this.cable(host, 'down')
    const { machine } = host
    host.system?.close()
    host.machine = host.system = undefined
    await Promise.all([this.mesh.kill(host.peer), machine?.close()])
    await host.disk.cutPower()
  }

  async boot(host: Host): Promise<void> {
    await this.#powerOn(host)
    // An updater may restart the peer at once.
    const isUpgrading = host.system?.record().trial !== undefined
    if (!isUpgrading) await this.mesh.up(host.peer)
    else if (host.peer.process === undefined) this.mesh.launch(host.peer)
  }

  async cable(host: Host, state: 'down' | 'up'): Promise<void> {
    const router = this.#namespace(host).replace(/\.\w+$/, '')
    await run([`ip -n ${router} link set lan${host.port} ${state}`])
  }

  /** The host of each QEMU that has a till, by the kernel's list of processes. */
  guests(): Host[] {
    return names('/proc')
      .map((pid) => textOf(`/proc/${pid}/cmdline`))
      .filter((line) => line.includes('\0-name\0guest=till') && !line.includes('keeper'))
      .flatMap((line) => this.all.filter(({ peer }) => line.includes(`${peer.folder}/`)))
  }

  /** The peers that have ended unasked. */
  crashes(): string[] {
    return this.all.flatMap(({ name, peer: { process } }) => {
      const end = process?.exitCode ?? process?.signalCode ?? null
      return end === null || end === BROKEN_EXIT || process?.killed === true
        ? []
        : `the peer of ${name} has ended with ${end}`
    })
  }

  /** A peer logs nothing but its bugs as errors. */
  bugs(): string[] {
    return this.all.flatMap(({ name, peer }) =>
      readFileSync(logOf(peer), 'utf8')
        .split('\n')
        .filter((line) => /"level":"error"|\ba bug\b/.test(line))
        .map((line) => `${name} has logged ${line}`),
    )
  }

  close(): Promise<void> {
    for (const { system } of this.all) system?.close()
    return this.mesh.close(async () => {
      for (const { machine } of this.all) await machine?.close()
      await this.lab.close()
      for (const { disk } of this.all) disk.close()
    })
  }

  /** A machine sees the mounts of the time when it was opened, so each boot needs a new one. */
  async #powerOn(host: Host): Promise<void> {
    host.machine = await openMachine(host.name, this.#namespace(host), '127.0.0.1')
    // Linux shares the CPU out by session. Each guest has its own, and would starve peers that have one together.
    const prefix = ['setsid', ...host.machine.prefix, 'env', `GODWIT_CONFIG=${host.peer.config}`]
    host.peer = { ...host.peer, prefix, node: `${VERSIONS}/current/bin/node` }
    host.system = new System(this.mesh, host.machine, host.peer, host.disk.folder)
    await host.system.boot(this.packageFile)
    // A new kernel knows none of the old connections.
    await host.machine.sh('ss --kill --tcp state connected')
    await this.cable(host, 'up')
    // Nor does it wait for an ARP reply that was asked for without a cable, whose timeout would fail the first connection.
    await host.machine.sh('ip neighbour flush all')
  }

  #namespace({ port, site }: Host): string {
    return this.lab.exec(site, String(port)).at(-1) ?? ''
  }
}
