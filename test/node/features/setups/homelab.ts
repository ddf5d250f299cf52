/** Simulated meshes that share a NAS, for tests in which a site is lost and comes back. */
import assert from 'node:assert/strict'
import { mkdtempSync, rmSync, writeFileSync } from 'node:fs'
import { tmpdir } from 'node:os'
import { join } from 'node:path'
import type { ExecutionContext } from 'ava'
import type { SiteVm } from '../../../../node/state/site.ts'
import { Cluster } from '../../../../simulator/cluster.ts'
import { simGuestImage } from '../../../../simulator/guest.ts'
import { realKeys } from '../../../../simulator/peer-keys.ts'
import { Terminals } from '../../../../simulator/terminals.ts'
import { World } from '../../../../simulator/world.ts'
import { ABILITIES } from '../../../pairs/simulated.ts'

export const SECRET = 'correct horse battery staple'
const CHUNK_BYTES = 4_096

type Sites = ConstructorParameters<typeof Cluster>[1]['sites']

export class Homelab {
  readonly world: World
  readonly cluster: Cluster
  readonly terminals: Terminals
  readonly env = { PAY: SECRET }
  readonly folder = mkdtempSync(join(tmpdir(), 'godwit-homelab-'))

  /** @param seed Meshes with different seeds share no id and no key. */
  constructor(t: ExecutionContext, seed: number, sites: Sites, bridges = ['vmbr0'], folders: string[] = []) {
    t.teardown(() => rmSync(this.folder, { recursive: true }))
    this.world = new World(seed)
    const image = simGuestImage({ seed: 1, bytes: 16 * CHUNK_BYTES, chunkBytes: CHUNK_BYTES, dataChunks: 2 })
    this.cluster = new Cluster(this.world, {
      sites,
      memoryMiB: 16_384,
      images: new Map([['/base', image]]),
      keysOf: (name) => realKeys(`${name} ${seed}`),
    })
    for (const host of this.cluster.hosts) host.abilities = { ...ABILITIES, arch: 'x86_64', bridges, folders }
    this.terminals = new Terminals(this.world, { cwd: this.folder, env: this.env })
    this.cluster.form(() => {})
    this.run(15_000)
  }

  run(ms: number): void {
    this.world.run(this.world.nowMs + ms)
  }

  /** Returns what the command has printed, and fails unless it exits with `code`. Text after ` <<< ` is its input, at a terminal if it is y or n. */
  async type(line: string, code = 0, at = this.cluster.hosts[0]?.terms.name ?? ''): Promise<string> {
    const [command = '', input] = line.split(' <<< ')
    const typing = this.terminals.type(
      this.cluster.host(at),
      command.split(' '),
      input,
      /^[yn]$/.test(input ?? ''),
    )
    const ran = await this.terminals.drive(typing, this.world.nowMs + 600_000, () => {})
    assert.equal(ran.code, code, `${line}\n${ran.err}${ran.out}`)
    return ran.err + ran.out
  }

  context(at = this.cluster.hosts[0]?.terms.name ?? '') {
    const { node } = this.cluster.host(at)
    assert(node, `${at} has no peer`)
    return node.context
  }

  vm(name: string, at?: string): SiteVm {
    const vm = Object.values(this.context(at).agreement.site.state.vms).find((each) => each.name === name)
    assert(vm, `the site has no ${name}`)
    return vm
  }

  running(): string[] {
    const names = this.cluster.hosts.flatMap(({ hypervisor, terms }) =>
      [...hypervisor.host.guests.values()].map(({ machine }) => `${terms.site}/${machine.name}`),
    )
    return names.toSorted()
  }

  /** The text of the owner's key that the first backup has made. */
  get ownerKey(): string {
    return [...this.terminals.files].find(([path]) => path.endsWith('.key'))?.[1] ?? ''
  }

  /** Mounts the NAS of another mesh at `path`, and puts its owner's key into `owner.key`. */
  inherit(old: Homelab, path = '/nas'): void {
    const repository = old.cluster.places.repositories.get('/nas')
    assert(repository)
    this.cluster.places.repositories.set(path, repository)
    writeFileSync(join(this.folder, 'owner.key'), old.ownerKey)
    this.run(Math.max(0, old.world.nowMs - this.world.nowMs))
  }
}

const piped = (document: object): string => `apply -f - <<< ${JSON.stringify(document)}`

/** Gives the first site a project, a network with rules, a port and a laptop, and three VMs with nightly backups. */
export async function furnish(lab: Homelab): Promise<void> {
  const disks = [{ image: 'base' }]
  const app = {
    vm: 'app',
    project: 'family',
    disks,
    nics: [{ kind: 'network', network: 'cloud' }],
    dependsOn: ['db'],
    tags: ['app'],
    secrets: { pay: { env: 'PAY' } },
    cloudInit: { userData: "#cloud-config\npay: '${secret.pay}'" },
  }
  for (const line of [
    'image import base /base --format raw',
    'project create family --cpus 8',
    'network create cloud --subnet 10.155.80.0/22 --project family',
    'network rule default cloud deny',
    'network rule add cloud allow --from lan --to app --port 80',
    'network rule add cloud allow --from laptops --to app',
    piped({ vm: 'db', project: 'family', disks, nics: [{ kind: 'network', network: 'cloud' }] }),
    piped(app),
    'vm create spare --image base --nic bridge=vmbr0 --memory 4GiB --no-start',
    'network publish cloud app:80 --port 8080',
    'network join cloud anna --host home-1 --endpoint 192.0.2.1',
    `policy apply -f - --yes <<< ${JSON.stringify({ spare: true })}`,
    'vm backup db app spare --to /nas --every 1d',
  ])
    await lab.type(line)
  lab.run(60_000)
}
