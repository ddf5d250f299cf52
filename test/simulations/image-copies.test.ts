/** `image pin --copies` and the holders of fleets in simulated meshes, by the commands that an operator types. */
import test from 'ava'
import { VERSION } from '../../node/base/version.ts'
import { runCli } from '../../node/cli/program.ts'
import { CONTROL_MAJOR } from '../../node/endpoints/control/protocol.ts'
import type { Answer, Method } from '../../node/rpc/operations.ts'
import { LOST_MS } from '../../protocols/limits.ts'
import { must, ok } from '../../protocols/outcome.ts'
import { fakeIo } from '../node/cli/support.ts'
import { publish } from '../node/features/fleets/publish.ts'
import { Mesh } from '../node/mesh.ts'
import { longSerial } from '../tier.ts'

class Holders extends Mesh {
  readonly image = this.context('aa-1').agreement.site.state.images['base']?.image ?? ''

  constructor(...sites: NonNullable<ConstructorParameters<typeof Mesh>[0]>) {
    super(sites)
    this.run(30_000)
  }

  /** Returns the exit status of a command, and all that it prints. */
  async type(line: string, peer = 'aa-1'): Promise<string> {
    const io = fakeIo({
      env: { HOME: '/nonexistent' },
      nowMs: () => this.world.nowMs,
      sleep: (ms) => Promise.resolve(this.run(ms)),
      connect: () =>
        ok({
          hello: { version: VERSION, protocol: CONTROL_MAJOR, peer },
          isClosed: () => false,
          close: () => {},
          ask: (method, params) => {
            const outcome = this.typed(peer, method as Method, params as object)
            return Promise.resolve(outcome.ok ? ok({ value: outcome.value, asOf: '' }) : outcome)
          },
        }),
    })
    return `${await runCli(line.split(' '), io)} ${io.stderr}${io.stdout}`
  }

  /** Returns the hosts that protect the image from deletion, and that have chunks. */
  holders(kind = 'pin'): string {
    return this.cluster.hosts
      .filter(({ chunks, node }) => {
        const owners = node?.context.retention.references().get(this.image) ?? []
        return owners.some((each) => each.kind === kind) && chunks.held().size >= 24
      })
      .map(({ terms }) => terms.name)
      .join(' ')
  }

  remove(name: string): void {
    this.host(name).cutPower()
    this.run(90_000)
    must(this.typed('aa-1', 'peer.remove', { name: `${name.slice(0, 2)}/${name}`, force: true }))
  }
}

const site = (name: string, peers = 1, more = {}) => ({ name, peers, ...more })

test.serial('copies spread over sites, survive pruning, and follow the number until the unpin', async (t) => {
  const mesh = new Holders(site('aa', 3, { witnesses: 1 }), site('bb', 1, { metered: true }), site('cc'))
  t.regex(await mesh.type('image pin base --copies 0'), /^2 .*1 or more/)
  t.regex(await mesh.type('image pin base --copies 5'), /^2 .*only 4 hosts may hold base/)
  t.regex(await mesh.type('image pin base --copies 2 --peer bb-1'), /^2 .*--peer/)
  t.regex(await mesh.type('image pin none --copies 2'), /^8 /)
  t.regex(await mesh.type('image pin base --copies 2 --dry-run'), /^0 .*aa-1, ?cc-1/s)
  t.is(mesh.holders(), '')

  t.regex(await mesh.type('image pin base --copies 2'), /^0 .*keepers: +aa-1,cc-1\n/s)
  t.regex(await mesh.type('image pin aa/base --copies 4', 'cc-1'), /^0 .*keepers: +aa-1,aa-2,bb-1,cc-1\n/s)
  mesh.run(120_000)
  t.is(mesh.holders(), 'aa-1 aa-2 bb-1 cc-1')
  t.regex(await mesh.type('image pin base --copies 3'), /^0 .*keepers: +aa-.,bb-1,cc-1\n/s)
  t.regex(await mesh.type('image show base'), /aa-., ?bb-1, ?cc-1/)
  t.regex(await mesh.type('image list'), /aa-., ?bb-1, ?cc-1/)

  t.regex(await mesh.type('image rm base --yes'), /^0 /)
  for (const { terms } of mesh.cluster.hosts) await mesh.type('image prune --force --yes', terms.name)
  t.regex(mesh.holders(), /^aa-. bb-1 cc-1$/)
  t.regex(await mesh.type('image copies', 'bb-1'), /^0 .*base .* aa +3 /s)

  t.regex(await mesh.type('image unpin base', 'cc-1'), /^0 .*pinned: +no/s)
  mesh.run(5_000)
  t.is(mesh.holders(), '')
  await mesh.type('image prune --yes', 'cc-1')
  t.false(mesh.host('cc-1').manifests.has(mesh.image))
})

test.serial('a site keeps its last copy of a named image, although another site has one', async (t) => {
  const mesh = new Holders(site('aa'), site('bb'))
  t.regex(await mesh.type('image pin base --copies 2'), /^0 /)
  t.regex(await mesh.type('image unpin base'), /^0 /)
  mesh.run(120_000)
  t.regex(await mesh.type('image prune --dry-run'), /base .*stays +no other copy is known at this site/)
  for (const at of ['aa-1', 'bb-1']) await mesh.type('image prune --yes', at)
  t.deepEqual(
    ['aa-1', 'bb-1'].map((at) => mesh.host(at).manifests.has(mesh.image)),
    [true, false],
  )
})

test.serial(
  'a pinned image is used by its name after its only host is lost, and after its site is removed',
  async (t) => {
    const mesh = new Holders(site('aa', 3), site('bb'), site('cc'), site('dd'))
    mesh.ask('bb-1', 'image.import', { name: 'own', path: 'next.raw', format: 'raw' })
    mesh.run(5_000)
    t.regex(await mesh.type('image pin own --copies 2', 'bb-1'), /^0 /)
    mesh.host('bb-1').cutPower()
    mesh.run(90_000)
    t.regex(await mesh.type('image pull bb/own --dry-run', 'cc-1'), /^0 /)
    t.regex(await mesh.type('image pull bb/own', 'cc-1'), /^0 /)
    t.regex(await mesh.type('image rename own other', 'cc-1'), /^0 /)
    must(mesh.typed('aa-1', 'peer.remove', { name: 'bb/bb-1', force: true }))
    t.regex(await mesh.type('site remove bb --yes'), /^0 /)
    t.regex(await mesh.type('image pull own', 'dd-1'), /^0 /)

    t.regex(await mesh.type('image pin own --copies 5'), /^0 /)
    mesh.remove('aa-3')
    mesh.run(30_000)
    t.regex(
      mesh.problemText('aa-1', 'few-image-copies'),
      /^Image own has too few copies.*4 of 5; only 4 hosts may hold it/,
    )
  },
)

longSerial('a silent holder is replaced only once it is lost, and the surplus is released', async (t) => {
  const mesh = new Holders(site('aa', 2), site('bb'))
  t.regex(await mesh.type('image pin base --copies 2'), /^0 .*keepers: +aa-1,bb-1\n/s)
  const { rpc } = mesh.context('aa-1')
  const sent: string[] = []
  Object.assign(rpc, { onSent: (_: string, method: string) => void sent.push(method) })
  mesh.run(120_000)
  mesh.cluster.network.cutSite('bb')
  mesh.run(LOST_MS - 300_000)
  t.false(sent.some((method) => method.startsWith('image.')))
  t.is(mesh.holders(), 'aa-1 bb-1')
  t.is(mesh.problemText('aa-1', 'few-image-copies'), '')
  mesh.run(480_000)
  t.is(mesh.holders(), 'aa-1 aa-2 bb-1')
  mesh.cluster.network.heal('bb')
  mesh.run(300_000)
  t.regex(mesh.holders(), /^aa-. bb-1$/)
})

test.serial(
  'a removed holder is replaced, and status names the image while no host can take it',
  async (t) => {
    const mesh = new Holders(site('aa', 3), site('bb'))
    t.regex(await mesh.type('image pin base --copies 3'), /^0 /)
    const spare = mesh.holders().includes('aa-2') ? 'aa-3' : 'aa-2'
    mesh.host(spare).chunks.full = true
    mesh.remove('bb-1')
    mesh.run(30_000)
    t.regex(mesh.problemText('aa-1', 'few-image-copies'), /aa\/base has too few copies.*2 of 3/)
    t.regex(await mesh.type('image pin base --copies 3'), new RegExp(`^7 .*warning: ${spare} .*disk`, 's'))
    mesh.host(spare).chunks.full = false
    mesh.run(300_000)
    t.is(mesh.holders(), 'aa-1 aa-2 aa-3')
    t.is(mesh.problemText('aa-1', 'few-image-copies'), '')
  },
)

test.serial('a limited site gets a copy only while it has a grant', async (t) => {
  const mesh = new Holders(site('aa', 2), site('bb'))
  must(mesh.typed('aa-1', 'site.limit', { name: 'bb' }))
  t.regex(await mesh.type('image pin base --copies 3'), /^2 .*only 2 hosts/)
  t.regex(await mesh.type('image pin base --copies 2'), /^0 .*keepers: +aa-1,aa-2\n/s)
  t.regex(await mesh.type('image unpin base', 'bb-1'), /^3 /)
  t.like(mesh.answer('bb-1', 'image.keep', { image: mesh.image }), { ok: false })
  t.is(mesh.host('bb-1').chunks.held().size, 0)
  must(
    mesh.typed('aa-1', 'site.grant', { name: 'bb', grant: { kind: 'role', site: 'aa', role: 'operator' } }),
  )
  mesh.run(30_000)
  t.regex(mesh.holders(), /^aa-. bb-1$/)
})

test.serial('a damaged copy does not count until it is repaired', async (t) => {
  const mesh = new Holders(site('aa'), site('bb'))
  t.regex(await mesh.type('image pin base --copies 2'), /^0 /)
  const { chunks } = mesh.host('bb-1')
  const [id = ''] = chunks.held().keys()
  // The repair has to wait while the store is full.
  chunks.full = true
  chunks.damage(id)
  mesh.run(300_000)
  t.regex(mesh.problemText('aa-1', 'few-image-copies'), /1 of 2; bb-1 has a damaged copy/)
  chunks.full = false
  mesh.run(600_000)
  t.is(mesh.problemText('aa-1', 'few-image-copies'), '')
  t.deepEqual(mesh.value('bb-1', 'image.vouch', { images: [mesh.image] }), { held: [true] })
})

longSerial('a damaged copy displaces no copy of a host that is cut off', async (t) => {
  const mesh = new Holders(...['aa', 'bb', 'cc', 'dd', 'ee'].map((name) => site(name)))
  t.regex(await mesh.type('image pin base --copies 3'), /^0 .*keepers: +aa-1,bb-1,cc-1\n/s)
  mesh.run(120_000)
  const holders = () => mesh.context('aa-1').agreement.mesh.state.pins?.[mesh.image]?.keepers ?? []
  for (const name of ['bb', 'cc']) mesh.cluster.network.cutSite(name)
  const { chunks } = mesh.host('aa-1')
  chunks.damage([...chunks.held().keys()][0] ?? '')
  mesh.run(LOST_MS + 120_000)
  // The command would wait for the repair, so only its request is sent.
  must(mesh.typed('aa-1', 'image.copies.set', { name: 'base', copies: 1 }))
  mesh.run(120_000)
  t.is(holders().length, 3)
})

test.serial('no copy is released before the holder that stays has looked at its own', async (t) => {
  const mesh = new Holders(site('aa'), site('bb'))
  t.regex(await mesh.type('image pin base --copies 2'), /^0 /)
  mesh.run(120_000)
  const { chunks } = mesh.host('aa-1')
  const [id = ''] = chunks.held().keys()
  chunks.damage(id)
  chunks.read(id, () => {})
  t.regex(await mesh.type('image pin base --copies 1'), /^0 /)
  const holders = () => mesh.context('aa-1').agreement.mesh.state.pins?.[mesh.image]?.keepers ?? []
  mesh.until('a copy is released', () => holders().length === 1)
  t.true(mesh.cluster.hosts.some((host) => host.terms.id === holders()[0] && host.chunks.held().has(id)))
})

test.serial('a host that has pruned the image from an undone drain does not confirm it', async (t) => {
  const mesh = new Holders(site('aa', 2))
  const heir = mesh.host('aa-2')
  const offer = { from: mesh.host('aa-1').terms.id, what: { image: mesh.image, bytes: 64 * 4_096 } }
  const drain = (undo: boolean): void => {
    mesh
      .context('aa-1')
      .agreement.proposeMesh({ kind: 'peer-drain', peer: offer.from, draining: !undo }, must)
    mesh.run(5_000)
  }
  const isStored = () => mesh.value<Answer<'sleep.inherit'>>('aa-2', 'sleep.inherit', offer).isStored
  const write = heir.chunks.write.bind(heir.chunks)
  heir.chunks.write = (...terms) => void mesh.world.after(3_000, () => write(...terms))
  drain(false)
  t.false(isStored())
  mesh.run(15_000)
  t.regex(await mesh.type('image prune --yes', 'aa-2'), /base .*stays/, 'a drained host is no second copy')
  drain(true)
  t.regex(await mesh.type('image prune --yes', 'aa-2'), /base .*goes/)
  drain(false)
  mesh.until('the heir confirms the image', isStored)
  t.deepEqual(mesh.value('aa-2', 'image.vouch', { images: [mesh.image] }), { held: [true] })
})

test.serial('a sleeping holder counts, and a sleeping host is not chosen', async (t) => {
  const mesh = new Holders(site('aa'), site('bb', 2))
  t.regex(await mesh.type('image pin base --copies 3'), /^0 /)
  t.regex(await mesh.type('peer sleep bb-2', 'bb-1'), /^0 /)
  mesh.run(60_000)
  t.regex(await mesh.type('image pin base --copies 3'), /^0 .*keepers: +aa-1,bb-1,bb-2\n/s)
  await mesh.type('image unpin base')
  t.regex(await mesh.type('image pin base --copies 3'), /^7 .*bb-2 is asleep/s)
})

test.serial('a fleet replaces a holder that was removed', (t) => {
  const mesh = new Holders(site('aa', 3), site('bb', 1), site('cc', 1))
  publish(mesh, { sites: {}, template: { vm: { disks: [{ image: 'base' }] } } })
  mesh.run(5_000)
  t.is(mesh.holders('fleet'), 'aa-1 bb-1 cc-1')
  mesh.remove('cc-1')
  mesh.run(30_000)
  t.regex(mesh.holders('fleet'), /^aa-1 aa-. bb-1$/)
})
