/** What a spare, `site recover` and `site return` bring back besides disks, by the command line against simulated peers. */
import { writeFileSync } from 'node:fs'
import { join } from 'node:path'
import test, { type ExecutionContext } from 'ava'
import { laptopsOf } from '../../../../node/state/network-entries.ts'
import { networkNamed } from '../../../../node/state/networks.ts'
import { audienceOf } from '../../../../node/vm/user-data/envelope.ts'
import { splitSealed } from '../../../../node/vm/user-data/sealed-user-data.ts'
import { decodeToken } from '../../../../protocols/join/token.ts'
import { type Done, must, ok } from '../../../../protocols/outcome.ts'
import { realKeys } from '../../../../simulator/peer-keys.ts'
import { furnish, Homelab, SECRET } from '../setups/homelab.ts'

const HOME = { name: 'home', peers: 1 }
const PARENTS = { name: 'parents', peers: 1 }
const PROTECT = 'site protect --replica parents --rpo 10s'
const RECOVER = 'site recover home --to parents --force --recover-mesh'
const REPLACE = 'token create --replaces home/home-1'

/** Furnishes the site `home`. Commands are typed there, until its host loses power. */
async function furnished(t: ExecutionContext, sites = [PARENTS, HOME]): Promise<Homelab> {
  const lab = new Homelab(t, 1, sites)
  const type = lab.type.bind(lab)
  const desk = (): string => (lab.cluster.host('home-1').node ? 'home-1' : 'parents-1')
  lab.type = (line, code, at?: string) => type(line, code, at ?? desk())
  await furnish(lab)
  return lab
}

function burn(lab: Homelab): void {
  lab.run(60_000)
  lab.cluster.host('home-1').cutPower()
  lab.run(60_000)
}

/** Joins the machine `box` with the token that a command has printed. */
function plug(lab: Homelab, printed: string): void {
  const { abilities, terms } = lab.cluster.host('home-1')
  const box = lab.cluster.add({ ...terms, name: 'box', ...realKeys('box') })
  box.abilities = abilities
  const token = must(decodeToken(printed.trim().split('\n').at(-1) ?? ''))
  lab.cluster.joinWith(box, token, { unanswered: [] }, must)
  lab.run(90_000)
}

/** Returns the ports of a host, and what the files of its laptops name. */
function doorsAt(lab: Homelab, at: string) {
  const { agreement, config, ports } = lab.context(at)
  const network = networkNamed(agreement.mesh.state, 'cloud')
  const { laptops, ports: published = [] } = network?.entries?.[config.identity.peer] ?? {}
  return {
    ports: published.map(({ port, targetPort, vm }) => [port, targetPort, vm]),
    laptops: laptops && { ...laptops, key: ports.routers.laptopKey(network?.id ?? '') },
  }
}

function secretAt(lab: Homelab, at: string): boolean {
  const { id, name } = lab.vm('app', at)
  let has = false
  const stored = lab.cluster.host(at).userData.get(id) ?? ''
  lab.context(at).secrets.fill(id, { name, project: 'family' }, stored, (filled) => {
    has = filled.ok && filled.value.includes(SECRET)
  })
  return has
}

test.serial(
  'a spare gets the secrets, ports and laptops, also of a VM that was off when they were shared',
  async (t) => {
    const lab = await furnished(t)
    await lab.type('vm stop app')
    t.regex(
      await lab.type(`${PROTECT} --yes`),
      /do not come back from parents, unless you add --share-secrets/,
    )
    lab.run(60_000)
    t.regex(
      await lab.type(`${PROTECT} <<< y`),
      /May parents have the secrets of home\?.*shared with parents/s,
    )
    t.notRegex(await lab.type(`${PROTECT} <<< n`), /May parents/)
    const before = doorsAt(lab, 'home-1')
    burn(lab)
    t.false(JSON.stringify(lab.context().agreement.mesh.state).includes(SECRET))

    t.regex(await lab.type(`${REPLACE} --dry-run`), /gets port 8080\/tcp of network cloud and laptop anna/)
    plug(lab, await lab.type(`${REPLACE} --force --yes`))
    await lab.type('vm start home/app')
    t.deepEqual([doorsAt(lab, 'box'), secretAt(lab, 'box')], [before, true])
    t.notRegex(await lab.type('status'), /Left behind/)

    // A thief has the key of the laptops, so the spare must not go on using it.
    await lab.type('peer remove home/home-1 --stolen --since ever --yes')
    lab.run(10_000)
    t.deepEqual(doorsAt(lab, 'box'), { ...before, laptops: undefined })
    t.regex(await lab.type('status'), /Left behind.*laptop anna/)
    await lab.type('network join cloud anna --host home/home-1 --endpoint 192.0.2.1')
    t.not(doorsAt(lab, 'box').laptops?.key, before.laptops?.key)
  },
)

test.serial('without consent no secret leaves the site, and what is left behind is named', async (t) => {
  const lab = await furnished(t)
  const home = lab.cluster.host('home-1')
  home.cutPower()
  home.alertTargets = []
  home.start()
  lab.run(30_000)
  await lab.type(`${PROTECT} <<< n`)
  const { ports } = doorsAt(lab, 'home-1')
  burn(lab)

  t.regex(await lab.type(`${REPLACE} --dry-run`), /behind: laptop anna.*behind: the alerts of home-1/s)
  plug(lab, await lab.type(`${REPLACE} --force --yes`))
  t.deepEqual([doorsAt(lab, 'box'), lab.running()], [{ ports, laptops: undefined }, ['home/db']])
  t.regex(await lab.type('status'), /Left behind.*laptop anna.*Left behind.*alerts of home-1/s)
  await lab.type('network join cloud anna --host home/home-1 --endpoint 192.0.2.1')
  t.notRegex(await lab.type('status'), /laptop anna/)
})

test.serial("a spare's site says that its monitor is not called, until it has the URL again", async (t) => {
  const lab = await furnished(t)
  const ping = 'site protect --backup /nas --ping https://monitor.example/token'
  await lab.type(`${PROTECT} --share-secrets`)
  await lab.type(ping)
  burn(lab)
  t.regex(await lab.type(`${REPLACE} --dry-run`), /behind: the --ping of the backups that home-1 wrote/)
  plug(lab, await lab.type(`${REPLACE} --force --yes`))
  t.regex(await lab.type('status'), /Left behind.*--ping/)
  writeFileSync(join(lab.folder, 'owner.key'), lab.ownerKey)
  await lab.type(`${ping} --key-file owner.key`, 0, 'box')
  lab.run(10_000)
  t.notRegex(await lab.type('status'), /--ping/)
})

test.serial(
  "a spare that has saved the set-up meanwhile still gets the lost host's configuration",
  async (t) => {
    const lab = await furnished(t)
    Object.assign(lab.context('home-1').ports, {
      readConfig: (done: Done<string>) => done(ok(btoa('alerts: {}'))),
    })
    await lab.type(`${PROTECT} --share-secrets --backup /nas`)
    burn(lab)
    plug(lab, await lab.type(`${REPLACE} --force --yes`))
    writeFileSync(join(lab.folder, 'owner.key'), lab.ownerKey)
    await lab.type('site restore /nas --key-file owner.key --dry-run', 0, 'box')
    lab.run(120_000)
    t.regex(
      await lab.type('site restore /nas --key-file owner.key', 0, 'box'),
      /the configuration of home-1 is in/,
    )
  },
)

test.serial('nobody is advised to fail over or delete a VM that a spare is bringing back', async (t) => {
  const lab = await furnished(t)
  await lab.type(`${PROTECT} --share-secrets`)
  burn(lab)
  const { rpc } = lab.context('parents-1')
  const call = rpc.call.bind(rpc)
  rpc.call = (...terms) => (terms[1] === 'vm.failover.plan' ? undefined : call(...terms))
  plug(lab, await lab.type(`${REPLACE} --force --yes`))
  t.regex(await lab.type('status'), /A spare is replacing that host.*godwit job list/s)
  writeFileSync(join(lab.folder, 'owner.key'), lab.ownerKey)
  const restore = 'site restore /nas --key-file owner.key'
  t.regex(
    await lab.type(`${restore} --dry-run`, 0, 'box'),
    /db .*a spare is still replacing the host of home\/db/,
  )
  const said = await lab.type(restore, 7, 'box')
  t.regex(said, /a spare is still replacing the host of home\/db/)
  t.notRegex(said, /--force/)
})

test.serial('a purge leaves its host no image of the user data', async (t) => {
  const lab = await furnished(t)
  await lab.type(PROTECT + ' --no-share-secrets')
  await lab.type('vm snapshot create app first')
  lab.run(60_000)
  const { points, ports } = lab.context('home-1')
  const { id } = lab.vm('app', 'home-1')
  const seen = new Set<string>()
  for (const line of [
    'vm delete app --yes',
    'vm undelete app',
    'vm backup app --to /nas',
    'vm delete app --purge --yes',
  ]) {
    for (const { point } of points.holdings.of(id)) seen.add(point.userData?.image ?? '')
    await lab.type(line)
    lab.run(20_000)
  }
  t.true(seen.size > 0 && !seen.has(''))
  t.deepEqual(
    [...seen].filter((image) => ports.manifests.has(image)),
    [],
  )
})

for (const [how, ...lines] of [
  ['a spare', `${REPLACE} --force --yes`],
  ['a plain token', 'peer remove home/home-1 --force --yes', 'token create --site home'],
])
  test.serial(`a site that held the majority is recovered, and returns to a host with ${how}`, async (t) => {
    const lab = await furnished(t, [HOME, PARENTS])
    await lab.type(`${PROTECT} --share-secrets`)
    const before = doorsAt(lab, 'home-1')
    burn(lab)

    t.regex(await lab.type(`${RECOVER} --dry-run`), /left behind: port 8080.*--publish-ports.*laptop anna/s)
    await lab.type(`${RECOVER} --yes`)
    t.deepEqual([lab.running(), secretAt(lab, 'parents-1')], [['parents/app', 'parents/db'], true])
    t.deepEqual(doorsAt(lab, 'parents-1').ports, [])
    t.regex(
      await lab.type('status'),
      /Left behind.*port 8080.*network publish cloud app:80 --port 8080\/tcp/s,
    )
    t.regex(await lab.type(`${RECOVER} <<< y`), /Open port 8080\/tcp of network cloud to the LAN of parents/)
    t.notRegex(await lab.type('status'), /Left behind.*port/)

    let printed = ''
    for (const line of lines) printed = await lab.type(line)
    plug(lab, printed)
    t.deepEqual(doorsAt(lab, 'parents-1').ports, before.ports)
    await lab.type('site return home')
    lab.run(10_000)
    t.deepEqual([lab.running(), secretAt(lab, 'box')], [['home/app', 'home/db'], true])
    t.deepEqual([doorsAt(lab, 'box'), doorsAt(lab, 'parents-1').ports], [before, []])
    t.notRegex(await lab.type('status'), /Left behind/)

    // The VM has come home with a copy of its secrets for the parents, which later replicas must not repeat.
    await lab.type('site protect --no-share-secrets', 0, 'box')
    const stored = lab.cluster.host('box').userData.get(lab.vm('app', 'box').id) ?? ''
    const sitesIn = (text: string) => splitSealed(text).envelopes.map((each) => audienceOf(each).site)
    const sent: string[] = []
    const holders = [lab.cluster.host('parents-1').terms.id]
    lab.context('box').secrets.forHolders(stored, holders, (text) => sent.push(must(text)))
    t.deepEqual([stored, ...sent].map(sitesIn), [['home', 'parents'], ['home']])
  })

test.serial('the removal of a stolen holder names the secrets that were shared with it', async (t) => {
  const lab = await furnished(t, [HOME, PARENTS])
  await lab.type(`${PROTECT} --share-secrets`)
  lab.cluster.host('parents-1').cutPower()
  lab.run(60_000)
  t.regex(
    await lab.type('peer remove parents/parents-1 --stolen --since ever --yes'),
    /shared by the sites home/,
  )
})

test.serial(
  'on a spare, site restore brings back what no replica holds, and the backups go on',
  async (t) => {
    const lab = await furnished(t)
    await lab.type('volume create photos --image base')
    await lab.type(`${PROTECT} --share-secrets --backup /nas`)
    writeFileSync(join(lab.folder, 'owner.key'), lab.ownerKey)
    burn(lab)
    plug(lab, await lab.type(`${REPLACE} --force --yes`))
    t.regex(await lab.type('volume list', 0, 'box'), /photos +home +lost/)
    t.regex(await lab.type('status', 0, 'box'), /a spare gets the key.*godwit site restore \/nas/)
    await lab.type('site restore /nas --key-file owner.key', 0, 'box')
    lab.run(120_000)
    t.regex(await lab.type('volume list', 0, 'box'), /photos +home +free/)
    t.notRegex(await lab.type('status', 0, 'box'), /!!/)
    await lab.type('vm create fresh --image base', 0, 'box')

    // An interrupted restore leaves an image's manifest without its chunks.
    const plan = () => lab.type('site restore /nas --key-file owner.key --dry-run', 0, 'box')
    t.notRegex(await plan(), /image +base +restore/)
    const { chunks } = lab.context('box').ports
    chunks.has = (ids, done) => done(ok(ids.map(() => false)))
    t.regex(await plan(), /image +base +restore/)
  },
)

test.serial('the token for a spare says how a VM without a replica comes back', async (t) => {
  const lab = await furnished(t)
  await lab.type('vm protect db --no-replicas --yes')
  await lab.type(`${PROTECT} --share-secrets --backup /nas`)
  writeFileSync(join(lab.folder, 'owner.key'), lab.ownerKey)
  burn(lab)
  t.regex(
    await lab.type(`${REPLACE} --dry-run`),
    /db has no recovery point.*godwit vm delete home\/db --force, and godwit site restore/,
  )
  plug(lab, await lab.type(`${REPLACE} --force --yes`))
  await lab.type('vm delete home/db --force --yes', 0, 'box')
  await lab.type('site restore /nas --key-file owner.key', 0, 'box')
  lab.run(60_000)
  t.deepEqual(lab.running(), ['home/app', 'home/db'])
})

test.serial("the advice for a writer that has left keeps the VMs in their site's rule", async (t) => {
  const lab = new Homelab(t, 1, [HOME, PARENTS])
  await lab.type('image import base /base --format raw')
  await lab.type('vm create web --image base')
  await lab.type('site protect --site home --backup /nas', 0, 'parents-1')
  await lab.type('peer remove parents/parents-1 --force --yes')
  lab.run(60_000)
  t.regex(
    await lab.type('status'),
    /web at home is not backed up.*godwit site protect --site home --backup \/nas/s,
  )
})

test.serial('a spare opens nothing of a stolen host', async (t) => {
  const lab = await furnished(t)
  await lab.type(`${PROTECT} --share-secrets`)
  burn(lab)
  await lab.type('peer remove home/home-1 --stolen --since ever --yes')
  t.regex(await lab.type(`${REPLACE} --dry-run`), /left behind: port 8080.*left behind: laptop anna/s)
  plug(lab, await lab.type(`${REPLACE} --force --yes`))
  const network = networkNamed(lab.context().agreement.mesh.state, 'cloud') ?? {}
  t.deepEqual([doorsAt(lab, 'box').ports, laptopsOf(network)], [[], []])
  t.regex(await lab.type('status'), /Left behind.*port 8080/)
})

test.serial('a container with a folder comes back on a spare, and goes home after a recovery', async (t) => {
  const lab = new Homelab(t, 1, [{ ...PARENTS, peers: 3 }, HOME], ['vmbr0'], ['media'])
  for (const line of [
    'image import app rootfs:/base',
    'run films --image app --folder media:/films --nic none',
    'run clips --image app --folder media:/clips --nic none',
    PROTECT,
  ])
    await lab.type(line, 0, 'home-1')
  t.regex(await lab.type('vm move films --to parents', 4, 'home-1'), /mounts the folder media/)
  burn(lab)
  await lab.type('vm failover home/clips --to parents --force --yes')
  t.regex(await lab.type(`${REPLACE} --dry-run`), /left behind: the files in folder media of films/)
  plug(lab, await lab.type(`${REPLACE} --force --yes`))
  t.deepEqual(lab.running(), ['home/films', 'parents/clips'])
  t.regex(await lab.type('site return home --dry-run'), /the files in folder media stay on parents/)
  await lab.type('site return home')
  t.deepEqual(lab.running(), ['home/clips', 'home/films'])
  t.regex(await lab.type('status'), /Left behind.*media of clips.*Left behind.*media of films/s)
})
