/** A new machine takes over from a lost office with the recovery key, and what shops refuse. The shops are behind NAT. */
import { generateKeyPairSync } from 'node:crypto'
import { mkdtempSync, rmSync, writeFileSync } from 'node:fs'
import { tmpdir } from 'node:os'
import { join } from 'node:path'
import test, { type ExecutionContext } from 'ava'
import type { Succession } from '../../node/cluster/data-folder/successor/first-logs.ts'
import { setLimits } from '../../node/state/mesh-commands/site-rights.ts'
import { siteNamed } from '../../node/state/mesh.ts'
import { Cluster } from '../../simulator/cluster.ts'
import { simGuestImage } from '../../simulator/guest.ts'
import type { SimHost } from '../../simulator/host.ts'
import { realKeys } from '../../simulator/peer-keys.ts'
import { recoverOn, signedBy, type SimRecovery } from '../../simulator/network/strangers.ts'
import { Terminals } from '../../simulator/terminals.ts'
import { KEY, SIGNER, SIGNING_KEY } from '../../simulator/upgrades.ts'
import { World } from '../../simulator/world.ts'
import { ABILITIES } from '../pairs/simulated.ts'

const SHOPS = ['north', 'south', 'west']
const MINUTE_MS = 60_000
const OWNER = { secret: KEY, key: SIGNER }

class Chain {
  readonly world = new World(1)
  readonly cwd = mkdtempSync(join(tmpdir(), 'godwit-recovery-key-'))
  readonly terminals = new Terminals(this.world, { cwd: this.cwd, env: {} })
  readonly cluster: Cluster
  readonly #t: ExecutionContext

  constructor(t: ExecutionContext) {
    this.#t = t
    t.timeout(120_000)
    t.teardown(() => rmSync(this.cwd, { recursive: true }))
    writeFileSync(join(this.cwd, 'safe.key'), SIGNING_KEY)
    const images = new Map([
      ['/base', simGuestImage({ bytes: 16_384, chunkBytes: 4_096, seed: 1, dataChunks: 2 })],
    ])
    const sites = ['office', ...SHOPS].map((name) => ({ name, peers: 1 }))
    this.cluster = new Cluster(this.world, { sites, memoryMiB: 4_096, images, keysOf: realKeys })
    for (const host of this.cluster.hosts) host.abilities = ABILITIES
  }

  play(story: () => Promise<void>, { areLimited = true } = {}): Promise<void> {
    const all = async (): Promise<void> => {
      await this.terminals.wait((done) => this.cluster.form(done))
      await this.terminals.sleep(20_000)
      if (areLimited) await this.type('site limit --all --yes')
      await this.type('recovery-key set safe.key')
      await this.type('image import base /base')
      await story()
    }
    return this.terminals.drive(all(), 3_600_000, () => {})
  }

  async type(line: string, at = 'office-1', exit = 0): Promise<string> {
    const { code, err, out } = await this.terminals.type(this.cluster.host(at), line.split(' '))
    this.#t.is(code, exit, `${line}\n${out}${err}`)
    return out + err
  }

  /** The shops lose their connections, and then the office burns down. */
  async burn(): Promise<void> {
    await this.terminals.sleep(MINUTE_MS)
    for (const shop of SHOPS) {
      this.cluster.network.putBehindNat(shop)
      this.cluster.network.cutSite(shop)
    }
    this.cluster.host('office-1').cutPower()
    await this.terminals.sleep(5 * MINUTE_MS)
    this.cluster.network.heal()
  }

  /** Adds a machine at the office's old address, or at the given one. */
  unbox(name: string, address?: string): SimHost {
    const { terms } = this.cluster.host('office-1')
    const box = this.cluster.add({ ...terms, name, ...realKeys(name) })
    box.abilities = ABILITIES
    box.plug()
    this.cluster.network.giveAddress(box.terms.id, address ?? this.cluster.network.addressOf(terms.id))
    return box
  }

  recover(box: SimHost, order: Partial<SimRecovery> = {}): Promise<Succession | undefined> {
    return this.terminals.wait((done) => recoverOn(this.world, box, { waitMs: MINUTE_MS, ...order }, done))
  }

  async start(box: SimHost): Promise<void> {
    await this.terminals.wait((done) => box.start(done))
    await this.terminals.sleep(MINUTE_MS)
  }

  meshAt(host: string) {
    return (this.cluster.host(host).node as NonNullable<SimHost['node']>).context.agreement.mesh
  }

  /** Returns the shops that have the log of this host. */
  followers({ terms }: SimHost): string[] {
    return SHOPS.filter((shop) => this.meshAt(`${shop}-1`).state.peers[terms.id] !== undefined)
  }
}

test.serial('shops follow the new office, also one that returns later, and their replicas go there', (t) => {
  const chain = new Chain(t)
  return chain.play(async () => {
    await chain.type('image import base /base', 'north-1')
    await chain.type('vm create till --image base --memory 64MiB', 'north-1')
    await chain.type('vm protect till --replica office --rpo 30s', 'north-1')
    await chain.burn()
    chain.cluster.network.cutSite('west')
    const box = chain.unbox('office-2')
    const view = await chain.recover(box)
    t.like(view, { silent: ['west'], others: [], removed: ['office/office-1'], vms: null })
    t.is(view?.from.length, 2)
    await chain.start(box)
    t.deepEqual(chain.followers(box), ['north', 'south'])

    box.kill()
    await chain.start(box)
    chain.cluster.network.heal()
    await chain.terminals.sleep(2 * MINUTE_MS)
    t.deepEqual(chain.followers(box), SHOPS)
    t.regex(await chain.type('vm replica list', 'office-2'), /till/)
    t.regex(await chain.type('site list -c name,rights', 'office-2'), /north +limited/)
    await chain.type('image import base /base', 'office-2')
    await chain.type('vm create books --image base --memory 64MiB', 'office-2')
    t.log(await chain.type('status', 'office-2'))
  })
})

test.serial('a shop whose line fails just after it has found the new office still follows', (t) => {
  const chain = new Chain(t)
  return chain.play(async () => {
    await chain.burn()
    const box = chain.unbox('office-2')
    await chain.recover(box)
    box.start()
    const { authority } = (chain.cluster.host('north-1').node as NonNullable<SimHost['node']>).context
    while (authority.successor === undefined) await chain.terminals.sleep(5)
    chain.cluster.network.cutSite('north')
    await chain.terminals.sleep(3 * MINUTE_MS)
    t.deepEqual(chain.followers(box), ['south', 'west'])
    chain.cluster.network.heal()
    await chain.terminals.sleep(MINUTE_MS)
    t.deepEqual(chain.followers(box), SHOPS)
  })
})

test.serial('a shop sends nothing to another key or a revoked key', (t) => {
  const chain = new Chain(t)
  return chain.play(async () => {
    chain.cluster.network.cutSite('west')
    await chain.type('recovery-key revoke --yes')
    await chain.type('recovery-key show', 'office-1', 8)
    await chain.burn()
    const box = chain.unbox('office-2')
    // This thief knows the public key, as every shop does, but signs with a key of his own.
    const thief = { secret: generateKeyPairSync('ed25519').privateKey, key: SIGNER }
    t.is(await chain.recover(box, { signer: thief }), undefined)
    // Only the shop that has missed the revocation still obeys the key.
    t.regex((await chain.recover(box))?.from.join() ?? '', /^west\/west-1 \(\w+\)$/)
  })
})

test.serial('a signature counts only for its mesh, its generation and its peer, and only once', (t) => {
  const chain = new Chain(t)
  return chain.play(async () => {
    await chain.burn()
    const box = chain.unbox('office-2')
    await chain.recover(box)
    for (const shop of SHOPS) chain.cluster.network.cutSite(shop)
    await chain.start(box)
    const { state } = chain.meshAt('office-2')
    const right = state.successor as NonNullable<typeof state.successor>
    const claim = { mesh: state.mesh, generation: right.generation, peer: right.peer }
    chain.cluster.network.heal('north')
    for (const signature of [
      signedBy(OWNER, 'recovery', { ...claim, mesh: 'another' }),
      signedBy(OWNER, 'recovery', { ...claim, generation: claim.generation + 1 }),
      signedBy(OWNER, 'recovery', { ...claim, peer: realKeys('other').id }),
      signedBy(OWNER, 'log', claim),
    ]) {
      state.successor = { ...right, signature }
      await chain.terminals.sleep(MINUTE_MS)
      t.deepEqual(chain.followers(box), [])
    }
    state.successor = right
    chain.cluster.network.heal()
    await chain.terminals.sleep(MINUTE_MS)
    t.deepEqual(chain.followers(box), SHOPS)

    // The new office is lost too. The next one removes it, and its signature does not bring it back.
    box.cutPower()
    const next = chain.unbox('office-3')
    await chain.terminals.sleep(MINUTE_MS)
    await chain.recover(next)
    await chain.start(next)
    t.deepEqual(chain.followers(next), SHOPS)
    next.cutPower()
    await chain.start(box)
    await chain.terminals.sleep(2 * MINUTE_MS)
    t.deepEqual(chain.followers(box), [])
  })
})

test.serial('the log of a shop that lies is shown and outvoted, and the owner can correct it', (t) => {
  const chain = new Chain(t)
  return chain.play(async () => {
    await chain.burn()
    const { state } = chain.meshAt('west-1')
    setLimits(state, siteNamed(state, 'west')?.id ?? '', undefined)
    const box = chain.unbox('office-2')
    const view = await chain.recover(box)
    t.regex(view?.facts.join('\n') ?? '', /site west is limited/)
    t.regex(JSON.stringify(view?.others), /"from":\["west\/west-1 .*"has":\["site west is TRUSTED/)

    box.cutPower()
    const other = chain.unbox('office-3')
    const corrected = await chain.recover(other, { from: 'west', limit: ['west'], without: ['west/west-1'] })
    t.regex(corrected?.facts.join('\n') ?? '', /site west is limited; hosts: none/)
    await chain.start(other)
    t.deepEqual(chain.followers(other), ['north', 'south'])
  })
})

test.serial('a mistyped name of the lost site is refused', async (t) => {
  const chain = new Chain(t)
  const played = chain.play(async () => {
    await chain.burn()
    await chain.recover(chain.unbox('office-2'), { siteName: 'ofice' })
  })
  await t.throwsAsync(played, { message: 'the mesh has no site named ofice' })
})

test.serial('an office at a new address is found after one command at each shop', (t) => {
  const chain = new Chain(t)
  return chain.play(async () => {
    await chain.burn()
    t.regex(await chain.type('peer address office-1 192.0.2.300', 'north-1', 2), /is not an address/)
    t.regex(await chain.type('peer address office-1 203.0.113.7', 'north-1', 5), /keeps trying it/)
    const box = chain.unbox('office-2', '/ip4/203.0.113.7/tcp/4710')
    t.deepEqual((await chain.recover(box))?.silent, ['south', 'west'])
    await chain.start(box)
    t.regex(await chain.type('peer address office 203.0.113.7', 'south-1'), /successor/)
    await chain.terminals.sleep(MINUTE_MS)
    t.deepEqual(chain.followers(box), ['north', 'south'])
  })
})

test.serial('a host with signers follows only a key that is one of them', (t) => {
  const chain = new Chain(t)
  return chain.play(async () => {
    await chain.burn()
    chain.cluster.host('south-1').signers.push(SIGNER)
    chain.cluster.host('west-1').signers.push(`${SIGNER.slice(0, -1)}A`)
    const box = chain.unbox('office-2')
    await chain.recover(box)
    await chain.start(box)
    t.deepEqual(chain.followers(box), ['north', 'south'])
  })
})

test.serial("a trusted caller's copy of the office's log brings the office's VMs back", (t) => {
  const chain = new Chain(t)
  const story = async (): Promise<void> => {
    await chain.type('vm create books --image base --memory 64MiB')
    await chain.type('vm protect books --replica north --rpo 30s')
    await chain.terminals.sleep(MINUTE_MS)
    await chain.burn()
    const box = chain.unbox('office-2')
    t.like(await chain.recover(box), { vms: 1 })
    await chain.start(box)
    await chain.type('vm failover books --force --yes', 'office-2')
    t.regex(await chain.type('vm list -c name,host,state', 'office-2'), /books +office-2 +running/)
  }
  return chain.play(story, { areLimited: false })
})
