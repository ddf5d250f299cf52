/** A simulated office and shop, at which the real command line types. */
import { mkdtempSync, rmSync, writeFileSync } from 'node:fs'
import { tmpdir } from 'node:os'
import { join } from 'node:path'
import type { ExecutionContext } from 'ava'
import { findToken } from '../../protocols/join/pasted-token.ts'
import { decodeToken, type Token } from '../../protocols/join/token.ts'
import { must, type Outcome } from '../../protocols/outcome.ts'
import { Cluster } from '../../simulator/cluster.ts'
import { type SimGuestImage, simGuestImage } from '../../simulator/guest.ts'
import type { SimHost } from '../../simulator/host.ts'
import { realKeys } from '../../simulator/peer-keys.ts'
import { Terminals } from '../../simulator/terminals.ts'
import { World } from '../../simulator/world.ts'
import { ABILITIES } from '../pairs/simulated.ts'

export const TILL = `fleet: till
sites: [shop]
secrets: { pay: { env: PAY } }
vm:
  memory: 64
  labels: { floor: shop }
  disks: [{ image: base, replace: true }]
  nics: [{ kind: network, network: lan }]
  protect: { replicas: [office], rpo: 1m }
  cloudInit: { userData: "#cloud-config\\npay: '\${secret.pay}'" }
update: { bake: 0s }
`

type More = { readonly images?: ReadonlyMap<string, SimGuestImage>; readonly sites?: readonly string[] }

export class Shops {
  readonly world = new World(1)
  readonly cwd = mkdtempSync(join(tmpdir(), 'godwit-spares-'))
  readonly terminals = new Terminals(this.world, { cwd: this.cwd, env: { PAY: 'sesame' } })
  readonly cluster: Cluster
  readonly #t: ExecutionContext

  constructor(t: ExecutionContext, shopHosts: number, offices = 1, more: More = {}) {
    this.#t = t
    t.teardown(() => rmSync(this.cwd, { recursive: true }))
    const images = new Map([
      ['/base', simGuestImage({ bytes: 64 * 4_096, chunkBytes: 4_096, seed: 1, dataChunks: 8 })],
      ...(more.images ?? []),
    ])
    const sites = [
      { name: 'office', peers: offices },
      { name: 'shop', peers: shopHosts },
      ...(more.sites ?? []).map((name) => ({ name, peers: 1 })),
    ]
    this.cluster = new Cluster(this.world, { sites, memoryMiB: 4_096, images, keysOf: realKeys })
    for (const host of this.cluster.hosts) host.abilities = ABILITIES
  }

  play(story: () => Promise<void>): Promise<void> {
    const all = async (): Promise<void> => {
      await this.terminals.wait((done) => this.cluster.form(done))
      await this.terminals.sleep(20_000)
      await this.type('image import base /base')
      await story()
    }
    return this.terminals.drive(all(), 3_600_000, () => {})
  }

  /** @returns Standard output, and then standard error. */
  async type(line: string, exit = 0, at = 'office-1'): Promise<string> {
    const { code, err, out } = await this.terminals.type(this.cluster.host(at), line.split(' '))
    this.#t.is(code, exit, `${line}\n${out}${err}`)
    return out + err
  }

  async until(what: string, holds: () => unknown, ms = 120_000): Promise<number> {
    const begunMs = this.world.nowMs
    while (!(await holds())) {
      if (this.world.nowMs > begunMs + ms)
        this.#t.fail(`${what}\n${await this.type('job list -o wide')}${await this.type('status')}`)
      await this.terminals.sleep(500)
    }
    return this.world.nowMs - begunMs
  }

  async applies(text: string): Promise<string> {
    writeFileSync(join(this.cwd, 'fleet.yaml'), text)
    return this.type('apply -f fleet.yaml')
  }

  /** The till runs at the limited shop, with a replica at the office. */
  async opens(fleet: string): Promise<SimHost> {
    await this.type('network create lan --subnet 10.77.0.0/16')
    for (const { terms } of this.cluster.hostsOf('shop'))
      await this.type(`peer label ${terms.name} floor=shop`)
    await this.applies(fleet)
    await this.until('the till runs', () => this.hostsWithGuests().length > 0)
    await this.type('site limit shop --yes')
    await this.type('site grant shop --network lan')
    await this.terminals.sleep(90_000)
    return this.hostsWithGuests()[0] as SimHost
  }

  hostsWithGuests(): SimHost[] {
    return this.cluster.hosts.filter(({ hypervisor }) => hypervisor.runningGuests().length > 0)
  }

  async plugs(name: string, token: Token): Promise<{ box: SimHost; joined: Outcome<undefined> }> {
    const box = this.cluster.add({ ...this.cluster.host('shop-1').terms, name, ...realKeys(name) })
    // The box has no memory for new VMs, so whatever comes back on it has to use the reserve.
    box.abilities = { ...ABILITIES, reservedMemoryMiB: 4_096 }
    const joined = await this.terminals.wait<Outcome<undefined>>((done) =>
      this.cluster.joinWith(box, token, { unanswered: [] }, done),
    )
    return { box, joined }
  }

  /** Types a command that prints a token. */
  async token(flags: string, at = 'office-1'): Promise<Token> {
    return must(findToken(await this.type(`token create ${flags}`, 0, at)))
  }

  async ordersSpare({ terms }: SimHost, flags = ''): Promise<{ token: Token; said: string }> {
    await this.terminals.sleep(60_000)
    const said = await this.type(`token create --replaces shop/${terms.name} --force${flags} --yes`)
    return { token: must(decodeToken(said.split('\n')[0] ?? '')), said }
  }
}
