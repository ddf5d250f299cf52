/** `site restore` and the backups of a set-up, by the command line against simulated peers. */
import { writeFileSync } from 'node:fs'
import { join } from 'node:path'
import test, { type ExecutionContext } from 'ava'
import type { RestoreStep } from '../../../../node/rpc/operations/setups.ts'
import { laptopsOf } from '../../../../node/state/network-entries.ts'
import { networkNamed } from '../../../../node/state/networks.ts'
import { specOf } from '../../../../node/vm/spec/stored-spec.ts'
import { realKeys } from '../../../../simulator/peer-keys.ts'
import { ABILITIES } from '../../../pairs/simulated.ts'
import { furnish, Homelab, SECRET } from './homelab.ts'

const HOME = { name: 'home', peers: 1 }
const PARENTS = { name: 'parents', peers: 1 }
const RESTORE = 'site restore /nas --key-file owner.key'

async function furnished(t: ExecutionContext, sites = [HOME]): Promise<Homelab> {
  const lab = new Homelab(t, 1, sites)
  await furnish(lab)
  return lab
}

function blankAfter(t: ExecutionContext, old: Homelab, site = HOME, bridges?: string[]): Homelab {
  const lab = new Homelab(t, 2, [site], bridges)
  lab.inherit(old)
  return lab
}

/** Returns what clients and guests see of the network `cloud` at a host. */
function networkAt(lab: Homelab, at?: string) {
  const { agreement, config, ports } = lab.context(at)
  const network = networkNamed(agreement.mesh.state, 'cloud')
  const entry = network?.entries?.[config.identity.peer]
  return {
    firewall: [network?.subnet, network?.project, network?.default, network?.rules],
    addresses: ['app', 'db'].map((name) => lab.vm(name, at).addresses?.map(({ address }) => address)),
    ports: entry?.ports.map(({ port, targetPort, vm }) => [port, targetPort, vm === lab.vm('app', at).id]),
    laptops: laptopsOf(network ?? {}).map(({ address, key, name }) => [name, key, address]),
    door: [entry?.laptops?.port, ports.routers.laptopKey(network?.id ?? '')],
  }
}

const stepsIn = (printed: string): string[] =>
  (JSON.parse(printed.slice(printed.indexOf('{'))) as { items: RestoreStep[] }).items.map(
    ({ action, kind, name }) => `${kind} ${name}: ${action}`,
  )

test.serial('one command brings a site back on a blank host, with all that was around its VMs', async (t) => {
  const old = await furnished(t)
  const stored = JSON.stringify([...(old.cluster.places.repositories.get('/nas')?.setups ?? [])])
  t.false(stored.includes(SECRET))
  const lab = blankAfter(t, old)

  t.deepEqual(stepsIn(await lab.type(`${RESTORE} --dry-run --json`)), [
    'project family: restore',
    'network cloud: restore',
    'image base: by hand',
    'vm db: restore',
    'vm app: restore',
    'vm spare: restore',
    'port home-1:8080/tcp: restore',
    'laptop anna: restore',
    'policy home: restore',
  ])
  t.deepEqual(
    [lab.context().agreement.site.state.vms, lab.context().agreement.mesh.state.networks],
    [{}, undefined],
  )

  await lab.type(RESTORE)
  t.deepEqual(lab.running(), ['home/app', 'home/db'])
  t.deepEqual(networkAt(lab), networkAt(old))
  for (const name of ['app', 'db', 'spare']) {
    const [before, after] = [old, lab].map((each) => specOf(each.vm(name)))
    t.like(after, {
      barred: undefined,
      protect: before?.protect,
      dependsOn: before?.dependsOn,
      tags: before?.tags,
    })
  }
  t.regex(await lab.type('policy show'), /spare: true/)
  t.regex(await lab.type('project show family'), /\b8\b/)
  const { id, name } = lab.vm('app')
  const sealed = lab.cluster.hosts[0]?.userData.get(id) ?? ''
  lab
    .context()
    .secrets.fill(id, { name, project: 'family' }, sealed, (filled) =>
      t.true(filled.ok && filled.value.includes(SECRET)),
    )

  t.regex(await lab.type('status'), /delete no backups until: godwit site confirm/)
  t.false(stepsIn(await lab.type(`${RESTORE} --json`)).some((step) => /restore/.test(step)))
  await lab.type('site confirm')
  t.notRegex(await lab.type('status'), /site confirm|owner/)
  // A new VM gets an address that nothing has had.
  await lab.type('vm copy db db-2')
  const { addresses, laptops } = networkAt(lab)
  t.false([...addresses, ...laptops].flat().includes(lab.vm('db-2').addresses?.[0]?.address))
})

test.serial('a change is in the repository within a minute, and --at goes back before it', async (t) => {
  const old = await furnished(t)
  const before = new Date(old.world.clock().wallMs()).toISOString()
  old.run(2_000)
  await old.type('network rule default cloud allow')
  await old.type('vm set app --tag intruder')
  await old.type('vm delete spare --yes')
  old.run(60_000)
  const versions = old.cluster.places.repositories.get('/nas')?.setups.size
  old.run(120_000)
  t.is(old.cluster.places.repositories.get('/nas')?.setups.size, versions)

  const lab = blankAfter(t, old)
  t.regex(
    await lab.type(`${RESTORE} --dry-run`),
    /spare +by hand.*deleted.*godwit backup restore \/nas \w+-\w+/,
  )
  await lab.type(`${RESTORE} --at ${before}`)
  t.is(networkAt(lab).firewall[2], 'deny')
  t.deepEqual([specOf(lab.vm('app')).tags, lab.vm('spare').wanted], [['app'], 'stopped'])
})

test.serial('a VM gets its newest settings, and not those of its last backup', async (t) => {
  const old = await furnished(t)
  await old.type('vm rename app front')
  await old.type('vm set front --tag closed')
  await old.type('vm stop db')
  old.run(60_000)
  const lab = blankAfter(t, old)
  t.regex(await lab.type(RESTORE), /vm front: it starts when db runs/)
  t.deepEqual([specOf(lab.vm('front')).tags, lab.vm('db').wanted], [specOf(old.vm('front')).tags, 'stopped'])
})

test.serial('another name, path, bridge or less memory do not stop a restore', async (t) => {
  const old = await furnished(t)
  const small = new Homelab(t, 2, [{ name: 'flat', peers: 1, memoryMiB: 2_048 }], ['br0'])
  small.inherit(old, '/usb')
  t.regex(
    await small.type('site restore /usb --key-file owner.key'),
    /spare: .*no host has room for its 4096 MiB/,
  )
  t.deepEqual(small.running(), ['flat/app', 'flat/db'])
  t.like(specOf(small.vm('db')).protect?.backups, [{ to: '/usb', via: 'flat/flat-1' }])
  t.regex(await small.type('vm start spare', 4), /no host has room/)
  await small.type('vm set spare --memory 256MiB --nic bridge=br0 --no-barred')
  await small.type('vm start spare')

  const mapped = new Homelab(t, 3, [HOME], ['br0'])
  mapped.inherit(old)
  await mapped.type(`${RESTORE} --map-bridge vmbr0=br0`)
  t.like(specOf(mapped.vm('spare')), { memoryMiB: 4_096, barred: undefined, nics: [{ bridge: 'br0' }] })
})

test.serial(
  'a restore that was cut short is finished by repeating it, and never becomes the newest set-up',
  async (t) => {
    const old = await furnished(t)
    const lab = blankAfter(t, old)
    const [host] = lab.cluster.hosts
    const killWhenHalfway = (): void => {
      if (Object.keys(lab.context().agreement.site.state.vms).length < 2) lab.world.after(5, killWhenHalfway)
      else host?.kill()
    }
    lab.world.after(5, killWhenHalfway)
    lab.world.after(20_000, () => host?.start())
    await lab.type(RESTORE).catch(() => {})
    lab.run(90_000)
    await lab.type(RESTORE)
    t.deepEqual(lab.running(), ['home/app', 'home/db'])
    t.deepEqual(networkAt(lab), networkAt(old))
    t.is(specOf(lab.vm('spare')).barred, undefined)
  },
)

test.serial('in a new mesh, a VM that another site could run stays off until it is released', async (t) => {
  const old = await furnished(t, [HOME, PARENTS])
  await old.type('vm protect db spare --replica parents')
  old.run(60_000)
  const lab = blankAfter(t, old)
  const said = await lab.type(RESTORE)
  t.regex(said, /another mesh, with parents.*join it first/s)
  t.regex(said, /vm db: without its replicas at parents/)
  t.deepEqual(lab.running(), ['home/app'])
  t.regex(await lab.type('vm start db', 4), /may run in the old mesh, at parents/)
  await lab.type(RESTORE)
  t.deepEqual(lab.running(), ['home/app'])
  t.deepEqual(stepsIn(await lab.type('site release --dry-run --json')), [
    'vm db: restore',
    'vm spare: restore',
  ])
  t.deepEqual(lab.running(), ['home/app'])
  await lab.type('site release')
  t.deepEqual([lab.running(), specOf(lab.vm('spare')).barred], [['home/app', 'home/db'], undefined])
  t.regex(await lab.type('site release'), /no VM of this site waits/)
})

test.serial('a site comes back into the mesh that has survived it, whose set-up wins', async (t) => {
  const lab = new Homelab(t, 1, [{ name: 'parents', peers: 3 }, HOME])
  const type = lab.type.bind(lab)
  lab.type = (line, code, at?: string) => type(line, code, at ?? 'home-1')
  await furnish(lab)
  lab.type = type
  const before = networkAt(lab, 'home-1')
  writeFileSync(join(lab.folder, 'owner.key'), lab.ownerKey)
  lab.cluster.host('home-1').cutPower()
  lab.run(60_000)
  await lab.type('network rule remove cloud 2')
  await lab.type('peer remove home/home-1 --force --yes')
  await lab.type('site remove home --force --yes')
  const box = lab.cluster.add({ ...lab.cluster.host('home-1').terms, name: 'home-2', ...realKeys('box') })
  box.abilities = { ...ABILITIES, bridges: ['vmbr0'] }
  lab.cluster.join(box, lab.cluster.host('parents-1'), () => {})
  lab.run(30_000)

  t.regex(await lab.type(RESTORE, 0, 'home-2'), /cloud +keep.*rules differ/)
  t.deepEqual(lab.running(), ['home/app', 'home/db'])
  const after = networkAt(lab, 'home-2')
  t.deepEqual({ ...after, firewall: [] }, { ...before, firewall: [] })
  t.is(networkNamed(lab.context().agreement.mesh.state, 'cloud')?.rules.length, 1)
  t.like(specOf(lab.vm('db', 'home-2')).protect?.backups, [{ via: 'home/home-2' }])
})

test.serial('a newer replica in the surviving mesh wins over the backup', async (t) => {
  const lab = new Homelab(t, 1, [{ name: 'parents', peers: 3 }, HOME])
  for (const line of [
    'image import base /base --format raw',
    'vm create web --image base',
    'site protect --replica parents --rpo 10s --backup /nas',
  ])
    await lab.type(line, 0, 'home-1')
  lab.run(180_000)
  writeFileSync(join(lab.folder, 'owner.key'), lab.ownerKey)
  const { id } = lab.vm('web', 'home-1')
  lab.cluster.host('home-1').cutPower()
  lab.run(60_000)
  const held = lab.cluster
    .hostsOf('parents')
    .flatMap(({ node }) => node?.context.points.holdings.of(id) ?? [])
  const newest = held
    .map(({ point }) => point)
    .toSorted((a, b) => a.atMs - b.atMs)
    .at(-1)
  await lab.type('peer remove home/home-1 --force --yes')
  await lab.type('site remove home --force --yes')
  const box = lab.cluster.add({ ...lab.cluster.host('home-1').terms, name: 'home-2', ...realKeys('box') })
  box.abilities = ABILITIES
  lab.cluster.join(box, lab.cluster.host('parents-1'), () => {})
  lab.run(30_000)
  t.regex(await lab.type(RESTORE, 0, 'home-2'), /web +restore .*from a replica, which is newer/)
  const jobs = lab.context('home-2').jobs.list()
  t.is(
    jobs.find(({ kind, subject }) => kind === 'backup-restore' && subject === 'web')?.result['point'],
    newest?.id,
  )
  t.deepEqual(lab.running(), ['home/web'])
})

test.serial(
  'after a rehearsal beside the live site, the owner has to say which site comes back',
  async (t) => {
    const live = await furnished(t)
    const rehearsal = blankAfter(t, live)
    await rehearsal.type(RESTORE)
    rehearsal.run(60_000)
    live.run(rehearsal.world.nowMs - live.world.nowMs + 60_000)
    await live.type('vm backup db --to /nas')
    const lab = new Homelab(t, 3, [HOME])
    lab.inherit(live)
    const { site } = live.context().config.identity
    t.regex(await lab.type(RESTORE, 2), new RegExp(`several sites named home.*--from-site ${site} or`, 's'))
    const { items } = JSON.parse(
      await lab
        .type(`${RESTORE} --from-site ${site} --dry-run --json`)
        .then((said) => said.slice(said.indexOf('{'))),
    ) as { items: RestoreStep[] }
    const newest = live.cluster.places
      .backupsIn('/nas')
      .findLast(({ point }) => point.vm === live.vm('db').id)
    t.is(Date.parse(items.find(({ name }) => name === 'db')?.from ?? ''), newest?.point.atMs ?? 0)
  },
)

test.serial('a rehearsal is not taken for the site that has written nothing since', async (t) => {
  const live = await furnished(t)
  const rehearsal = blankAfter(t, live)
  await rehearsal.type(RESTORE)
  await rehearsal.type('vm backup db spare --to /nas')
  const lab = new Homelab(t, 3, [HOME])
  lab.inherit(live)
  const { site } = live.context().config.identity
  t.regex(await lab.type(RESTORE, 2), new RegExp(`only a rehearsal.*--from-site ${site} or`, 's'))
  const { id } = live.vm('spare')
  t.regex(await lab.type('backup restore /nas spare --yes', 2), new RegExp(`name one by its id: ${id}`))
  t.regex(await lab.type('backup restore /nas --all --yes', 2), /do not tell which VM spare is/)
  await lab.type(`backup restore /nas ${id} --yes --no-start`)
})

test.serial('a rehearsal whose restore has not ended is not taken for the site either', async (t) => {
  const live = await furnished(t)
  const rehearsal = blankAfter(t, live)
  writeFileSync(join(rehearsal.folder, 'nas.key'), await live.type('backup key /nas'))
  await rehearsal.type('site restore /nas --key-file nas.key', 7)
  await rehearsal.type('vm backup spare --to /nas')
  const lab = new Homelab(t, 3, [HOME])
  lab.inherit(live)
  const said = await lab.type('backup restore /nas spare --key-file owner.key --yes', 2)
  t.regex(said, new RegExp(`name one by its id: ${live.vm('spare').id}`))
})

test.serial('the restore of a site does not call the VMs of its rehearsal deleted', async (t) => {
  const live = await furnished(t)
  const rehearsal = blankAfter(t, live)
  await rehearsal.type(RESTORE)
  await rehearsal.type('vm clone spare trial')
  await rehearsal.type('vm backup trial --to /nas')
  const lab = new Homelab(t, 3, [HOME])
  lab.inherit(live)
  const { site } = live.context().config.identity
  t.regex(await lab.type(`${RESTORE} --from-site ${site} --dry-run`), /trial .* or in a rehearsal/)
})

test.serial('a held VM is restored although its disks take long to write', async (t) => {
  const old = await furnished(t, [HOME, PARENTS])
  await old.type('vm protect db spare --replica parents')
  old.run(60_000)
  const lab = blankAfter(t, old)
  const { disks } = lab.context().ports.drivers
  const prepare = disks.prepare.bind(disks)
  disks.prepare = (...terms) => void lab.world.after(15_000, () => prepare(...terms))
  await lab.type(RESTORE)
  t.regex(await lab.type('status'), /Restored, but held: db and spare/)
})

test.serial('a held VM is not released before it has its secrets', async (t) => {
  const old = await furnished(t, [HOME, PARENTS])
  await old.type('vm protect app --replica parents')
  old.run(60_000)
  const lab = blankAfter(t, old)
  writeFileSync(join(lab.folder, 'nas.key'), await old.type('backup key /nas'))
  await lab.type('site restore /nas --key-file nas.key', 7)
  t.regex(await lab.type('site release', 7), /app +by hand .*it stays off: .*its restore has not ended/)
  await lab.type(RESTORE)
  t.regex(await lab.type('status'), /Restored, but held: app.*godwit site release/s)
  await lab.type('site release')
  t.deepEqual(lab.running(), ['home/app', 'home/db'])
})

test.serial('the laptops of a stolen host do not come back', async (t) => {
  const lab = new Homelab(t, 1, [{ name: 'parents', peers: 3 }, HOME])
  const type = lab.type.bind(lab)
  lab.type = (line, code, at?: string) => type(line, code, at ?? 'home-1')
  await furnish(lab)
  lab.type = type
  writeFileSync(join(lab.folder, 'owner.key'), lab.ownerKey)
  lab.cluster.host('home-1').cutPower()
  lab.run(60_000)
  await lab.type('peer remove home/home-1 --stolen --yes')
  await lab.type('site remove home --force --yes')
  const box = lab.cluster.add({ ...lab.cluster.host('home-1').terms, name: 'home-2', ...realKeys('box') })
  box.abilities = { ...ABILITIES, bridges: ['vmbr0'] }
  lab.cluster.join(box, lab.cluster.host('parents-1'), () => {})
  lab.run(30_000)
  t.regex(await lab.type(RESTORE, 7, 'home-2'), /laptop anna: its host was stolen, so it needs a new file/)
  t.deepEqual(networkAt(lab, 'home-2').laptops, [])
})

test.serial("the repository's own key restores all but what is sealed for the owner", async (t) => {
  const old = await furnished(t)
  const lab = blankAfter(t, old)
  writeFileSync(join(lab.folder, 'nas.key'), await old.type('backup key /nas'))
  t.regex(
    await lab.type('backup restore /nas db --key-file nas.key --yes', 2),
    /cloud \(10\.155\.80\.0\/22\).*site restore/s,
  )
  const said = await lab.type('site restore /nas --key-file nas.key', 7)
  t.regex(said, /laptop anna: .*needs the owner's key/)
  t.regex(said, /vm app: .*secrets/)
  t.deepEqual(lab.running(), ['home/db'])
  t.regex(await lab.type('status'), /!! The restore of home has not ended/)
  await lab.type(RESTORE)
  t.deepEqual(lab.running(), ['home/app', 'home/db'])
  t.deepEqual(networkAt(lab), networkAt(old))
})

test.serial(
  "a site's rule and its free volumes come back, and prune nothing until they are confirmed",
  async (t) => {
    const old = new Homelab(t, 1, [HOME])
    for (const line of [
      'image import base /base --format raw',
      'site protect --backup /nas --every 1m --keep 1m',
      'volume create photos --image base',
      'vm create web --image base',
      'vm create toy --image base',
      'vm protect toy --no-backups --yes',
    ])
      await old.type(line)
    old.run(100_000)
    const lab = blankAfter(t, old)
    t.regex(await lab.type(RESTORE, 7), /toy +lost/)
    t.regex(await lab.type('volume list'), /photos/)
    t.is(lab.context().agreement.site.state.protect, old.context().agreement.site.state.protect)
    const count = () =>
      lab.cluster.places.backupsIn('/nas').filter(({ point }) => point.vm === lab.vm('web').id).length
    lab.run(330_000)
    t.true(count() >= 5)
    await lab.type('site confirm')
    lab.run(120_000)
    t.true(count() <= 3)
  },
)

test.serial('a restore names the rule that called a monitor, and has not its URL', async (t) => {
  const old = await furnished(t)
  await old.type('site protect --backup /nas --every 7h --keep 3d --ping https://monitor.example/token')
  await old.type('vm backup db --to /nas --every 1h --ping https://monitor.example/token')
  old.run(60_000)
  t.notRegex(JSON.stringify([...(old.cluster.places.repositories.get('/nas')?.setups ?? [])]), /monitor/)
  const lab = blankAfter(t, old)
  const said = await lab.type(RESTORE)
  const rule = lab.context().agreement.site.state.protect
  const [, line] = /no backup holds its URL: godwit (.*) URL/.exec(said) ?? t.fail(said)
  await lab.type(`${line} https://monitor.example/token`)
  t.is(lab.context().agreement.site.state.protect, rule)
  t.deepEqual(
    stepsIn(await lab.type(`${RESTORE} --dry-run --json`)).filter((step) => step.startsWith('ping')),
    ['ping db: by hand', 'ping home: keep'],
  )
})
