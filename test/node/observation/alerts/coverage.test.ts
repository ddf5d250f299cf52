/** Which site sends the alerts of a site that has no targets of its own. */
import test from 'ava'
import { ok } from '../../../../protocols/outcome.ts'
import { TypedMesh } from '../../typed-mesh.ts'

const MINUTE = 60_000

/** The shop cc has a VM with backups. The sites aa and bb have alert targets, and cc has none. */
class Sites extends TypedMesh {
  readonly #sent: string[] = []

  constructor(shopPeers = 1, withTargets = ['aa-1', 'bb-1']) {
    super(['aa', 'bb', 'cc'].map((name) => ({ name, peers: name === 'cc' ? shopPeers : 1 })))
    for (const host of withTargets.map((name) => this.host(name))) {
      const name = host.terms.site
      const note = ({ rule, state, subject }: Record<'rule' | 'state' | 'subject', string>): void =>
        void this.#sent.push(`${name}: ${rule} ${subject} ${state}`)
      host.alertTargets = [{ name: 'hook', send: ({ alerts }, done) => done(ok(alerts.forEach(note))) }]
      host.kill()
      host.start()
    }
    this.run(MINUTE)
  }

  /** Lets a drill of a backup of the shop's VM pass or fail. */
  async drill(passes: boolean): Promise<void> {
    for (const host of this.cluster.hostsOf('cc'))
      host.lifeOf = () => (passes ? { sign: 'agent' } : { deadEnd: 'firmware' })
    await this.type('backup drill /nas till --plain', 'cc-1', passes ? 0 : 1)
  }

  /** Returns the alerts that are sent in the next minutes. */
  sentIn(minutes: number): string[] {
    this.run(minutes * MINUTE)
    return this.#sent.splice(0)
  }
}

async function withFailedDrill(prepare = '', mesh = new Sites()): Promise<Sites> {
  await mesh.type('vm create till --image aa/base --host cc-1 --yes', 'cc-1')
  await mesh.type('vm backup till --to /nas --plain', 'cc-1')
  if (prepare !== '') await mesh.type(prepare, prepare.includes('aa') ? 'bb-1' : 'aa-1')
  await mesh.drill(false)
  return mesh
}

test("a shop's alert is sent once, stays while the shop is silent, and is resolved once", async (t) => {
  const mesh = await withFailedDrill()
  const [first = '', ...others] = mesh.sentIn(5)
  const watcher = first.slice(0, 2)
  t.deepEqual([first, others], [`${watcher}: backup-failed cc/till firing`, []])

  const mend = mesh.cluster.cutOff(mesh.host('cc-1'))
  t.deepEqual(mesh.sentIn(12), [`${watcher}: site-lost cc firing`])
  mend()
  t.deepEqual(mesh.sentIn(8), [`${watcher}: site-lost cc resolved`])

  // The other site takes over, and repeats nothing.
  mesh.host(`${watcher}-1`).cutPower()
  const heir = watcher === 'aa' ? 'bb' : 'aa'
  t.deepEqual(mesh.sentIn(7), [`${heir}: site-lost ${watcher} firing`])
  await mesh.drill(true)
  t.deepEqual(mesh.sentIn(8), [`${heir}: backup-failed cc/till resolved`])
})

for (const [limited, trusted] of [
  ['aa', 'bb'],
  ['bb', 'aa'],
])
  test(`the limited site ${limited} does not displace ${trusted}`, async (t) => {
    const mesh = await withFailedDrill(`site limit ${limited} --yes`)
    t.deepEqual(mesh.sentIn(5), [`${trusted}: backup-failed cc/till firing`])
  })

test("a VM's alert is not resolved when its host falls silent", async (t) => {
  const mesh = await withFailedDrill('', new Sites(3, ['aa-1']))
  t.deepEqual(mesh.sentIn(5), ['aa: backup-failed cc/till firing'])
  mesh.host('cc-1').cutPower()
  t.deepEqual(mesh.sentIn(12), ['aa: peer-lost cc/cc-1 firing'])
})

test('another site reports for a site whose only peer with targets is lost', (t) => {
  const mesh = new Sites(3, ['aa-1', 'cc-2'])
  mesh.host('cc-2').cutPower()
  t.deepEqual(mesh.sentIn(12), ['aa: peer-lost cc/cc-2 firing'])
})
