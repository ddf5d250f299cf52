/** The key of a repository outlives its writer, changes after a theft, and secrets need it. */
import { writeFileSync } from 'node:fs'
import { join } from 'node:path'
import test, { type ExecutionContext } from 'ava'
import { failed, ok } from '../../../../protocols/outcome.ts'
import type { Access } from '../../../../storage/backup/backups.ts'
import { unusable } from '../../../../storage/backup/objects.ts'
import { Homelab } from '../setups/homelab.ts'

const MINUTE = 60_000
const URL = 'https://monitor.example/ping/secret-token'

async function labOf(t: ExecutionContext, ...sites: ConstructorParameters<typeof Homelab>[2]) {
  const lab = new Homelab(t, 1, sites)
  await lab.type('image import base /base --format raw')
  return lab
}

/** Returns the hosts that have something of a repository. */
function holders(
  lab: Homelab,
  place: string,
  has = ({ keys }: Access): boolean => keys.length > 0,
): string[] {
  const names: string[] = []
  for (const { node, terms } of lab.cluster.hosts)
    node?.context.ports.backups?.access(
      place,
      (access) => access.ok && has(access.value) && names.push(terms.name),
    )
  lab.run(100)
  return names.toSorted()
}

test.serial(
  'the key goes to the hosts that reach the repository, but to no witness and no other site',
  async (t) => {
    const lab = await labOf(t, { name: 'home', peers: 4, witnesses: 1 }, { name: 'shop', peers: 2 })
    const port = lab.context('home-3').ports.backups as object
    const { marker } = port as { marker: unknown }
    const unmounted = failed(unusable('/nas', 'it has no backups').failure)
    Object.assign(port, {
      marker: (...[, , done]: [never, never, (outcome: unknown) => void]) => done(unmounted),
    })
    await lab.type('site limit shop --yes')
    await lab.type('site protect --backup /nas')
    await lab.type('site protect --backup /usb', 0, 'shop-1')
    lab.run(20_000)
    t.deepEqual([holders(lab, '/nas'), holders(lab, '/usb')], [['home-1', 'home-2'], ['shop-1']])
    Object.assign(port, { marker })
    lab.run(MINUTE)
    t.deepEqual(holders(lab, '/nas'), ['home-1', 'home-2', 'home-3'])
  },
)

test.serial("a bucket's login is shared only on request", async (t) => {
  const lab = await labOf(t, { name: 'home', peers: 2 })
  Object.assign(lab.env, { AWS_ACCESS_KEY_ID: 'id', AWS_SECRET_ACCESS_KEY: 'hunter2' })
  await lab.type('site protect --backup s3://acme/godwit')
  lab.run(20_000)
  t.deepEqual(holders(lab, 's3://acme/godwit'), ['home-1'])
  await lab.type('site protect --backup s3://acme/godwit --share-login')
  lab.run(20_000)
  t.deepEqual(holders(lab, 's3://acme/godwit'), ['home-1', 'home-2'])
  for (const at of ['home-1', 'home-2'])
    t.notRegex(await lab.type('events --level debug -o json', 0, at), /hunter2|godwit-key-/)
})

test.serial(
  'another host takes over the VMs, volumes, set-up and calls of a lost writer, until it is back',
  async (t) => {
    const lab = await labOf(t, { name: 'home', peers: 3 }, { name: 'shop', peers: 1 })
    const callers: string[] = []
    for (const host of lab.cluster.hosts) host.onCall = () => (callers.push(host.terms.name), ok(undefined))
    await lab.type('vm create web --image base --host home-3')
    await lab.type('vm create till --image base --site shop')
    await lab.type(`site protect --backup /nas --every 1m --ping ${URL}`)
    await lab.type('site protect --site shop --backup /nas --every 1m')
    Object.assign(lab.context('shop-1').config, { guestAccess: 'site' })
    lab.run(30_000)
    lab.cluster.host('home-1').kill()
    lab.run(20_000)
    const { places } = lab.cluster
    const before = new Set(places.backupsIn('/nas').map(({ point }) => point.id))
    await lab.type('volume create photos', 0, 'home-2')
    await lab.type('vm set till --tag marked', 0, 'shop-1')
    callers.length = 0
    lab.run(3 * MINUTE)
    const later = places.backupsIn('/nas').flatMap(({ point }) => (before.has(point.id) ? [] : point.name))
    t.deepEqual([...new Set(later)].toSorted(), ['till', 'volume-photos', 'web'])
    t.regex([...(places.repositories.get('/nas')?.setups.values() ?? [])].join(), /marked/)
    t.regex([...new Set(callers)].join(), /^home-[23]$/)
    t.regex(
      await lab.type('events', 0, 'home-3'),
      /home-[23] writes the backups to \/nas, because home\/home-1 is lost/,
    )

    lab.cluster.host('home-1').start()
    lab.run(30_000)
    callers.length = 0
    lab.run(1.5 * MINUTE)
    t.deepEqual([...new Set(callers)], ['home-1'])

    // The URL follows an operator's change of the writer too, and no older copy undoes its end.
    await lab.type('site protect --backup /nas', 0, 'home-2')
    lab.run(1.5 * MINUTE)
    t.is(callers.at(-1), 'home-2')
    await lab.type('site protect --backup /nas --ping off', 0, 'home-2')
    await lab.type('site protect --backup /nas', 0, 'home-1')
    lab.run(10_000)
    callers.length = 0
    lab.run(1.5 * MINUTE)
    t.deepEqual(callers, [])
  },
)

test.serial("after a theft the backups go on with a new key, which the owner's key opens", async (t) => {
  const lab = await labOf(t, { name: 'home', peers: 3 })
  await lab.type('vm create web --image base --host home-2')
  await lab.type('vm backup web --to /usb')
  await lab.type('site protect --backup /nas --every 1m')
  await lab.type('network create cloud --subnet 10.155.80.0/22')
  const doorOf = async (host: string, at: string) =>
    /PublicKey = (\S+)/.exec(
      await lab.type(`network join cloud anna --host ${host} --endpoint 192.0.2.1`, 0, at),
    )?.[1]
  const door = await doorOf('home-1', 'home-1')
  lab.run(20_000)
  const { places } = lab.cluster
  const stolen = places.repositories.get('/nas')?.key
  lab.cluster.host('home-1').kill()
  lab.run(20_000)
  const said = await lab.type('peer remove home-1 --stolen --since 1s --yes', 0, 'home-2')
  t.regex(said, /the backups in \/nas, \/usb; later backups get a new key, which/)
  t.regex(said, /the owner's key, if desk:\S+ was on that host/)
  const count = places.backupsIn('/nas').length
  lab.run(1.5 * MINUTE)
  const { key = '' } = places.repositories.get('/nas') ?? {}
  t.true(key !== stolen && places.backupsIn('/nas').length > count)
  t.deepEqual(
    holders(lab, '/nas', ({ keys }) => keys.includes(key)),
    ['home-2', 'home-3'],
  )
  t.regex((await doorOf('home-2', 'home-2')) ?? '', /=$/)
  t.false(JSON.stringify(lab.context('home-2').agreement.mesh.state).includes(door ?? ''))

  const blank = new Homelab(t, 2, [{ name: 'home', peers: 1 }])
  blank.inherit(lab)
  writeFileSync(join(blank.folder, 'old.key'), stolen ?? '')
  t.regex(await blank.type('backup list /nas --key-file old.key'), /opens only earlier backups/)
  t.is(await blank.type('backup key /nas --key-file owner.key'), `${key}\n`)

  await lab.type('owner-key create --yes', 0, 'home-2')
  lab.run(MINUTE)
  t.not(places.repositories.get('/nas')?.key, key)
})

test.serial('a VM with secrets goes into a plain repository only after a confirmation', async (t) => {
  const lab = await labOf(t, { name: 'home', peers: 1 })
  const app = {
    vm: 'app',
    disks: [{ image: 'base' }],
    secrets: { pay: { env: 'PAY' } },
    cloudInit: { userData: "#cloud-config\npay: '${secret.pay}'" },
  }
  const saved = (place: string) =>
    lab.cluster.places.backupsIn(place).flatMap(({ point, volume }) => (volume ? [] : point.name))
  await lab.type('vm create web --image base')
  await lab.type('site protect --backup /nas --plain')
  await lab.type(`apply -f - <<< ${JSON.stringify(app)}`)
  for (const line of [
    'vm backup app --to /usb',
    'vm backup app --every 1d --to /usb',
    'site protect --backup /usb',
  ])
    t.regex(
      await lab.type(`${line} --plain`, 2),
      /the secrets of app to \/usb without encryption, so it needs --yes/,
    )
  t.false(lab.cluster.places.repositories.has('/usb'))
  lab.run(MINUTE)
  t.deepEqual(saved('/nas'), ['web'])
  t.regex(await lab.type('events'), /it is not encrypted, and app has secrets/)

  await lab.type('vm backup app --to /nas', 2)
  await lab.type('vm backup app --to /nas --plain --yes')
  await lab.type('vm backup app --to /nas --plain')
  await lab.type('vm backup app --to /encrypted')
  t.deepEqual([...new Set(saved('/nas'))], ['web', 'app'])
})
