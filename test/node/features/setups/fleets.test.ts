/** The images and fleets of a site come back with `site restore`. */
import { writeFileSync } from 'node:fs'
import { join } from 'node:path'
import test, { type ExecutionContext } from 'ava'
import { unseal } from '../../../../node/vm/user-data/envelope.ts'
import { ownerKeyIn } from '../../../../node/vm/user-data/owner-key.ts'
import { decodeToken } from '../../../../protocols/join/token.ts'
import { must } from '../../../../protocols/outcome.ts'
import { realKeys } from '../../../../simulator/peer-keys.ts'
import { ABILITIES } from '../../../pairs/simulated.ts'
import { Homelab, SECRET } from './homelab.ts'

const HOME = { name: 'home', peers: 1 }
const RESTORE = 'site restore /nas --key-file owner.key'

const fleetFor = (sites: string[]): string =>
  JSON.stringify({
    fleet: 'till',
    sites,
    secrets: { pay: { env: 'PAY' } },
    vm: {
      disks: [{ image: 'till-1.0', replace: true }, { size: '1MiB' }],
      cloudInit: { userData: "#cloud-config\npay: '${secret.pay}'" },
    },
  })

/** Runs a fleet whose image the first site has, and protects the site `home`. */
async function protectedFleet(lab: Homelab, file: string) {
  await lab.type('image import till-1.0 /base --format raw')
  await lab.type(`apply -f - --wait <<< ${file}`)
  await lab.type('site protect --backup /nas --every 1d', 0, 'home-1')
  lab.run(90_000)
  writeFileSync(join(lab.folder, 'owner.key'), lab.ownerKey)
}

async function isBack(t: ExecutionContext, lab: Homelab, file: string, at: string): Promise<void> {
  lab.run(120_000)
  t.regex(await lab.type('fleet status till'), /home +\d.* current/)
  await lab.type(`diff -f - --detailed-exitcode <<< ${file}`)
  const { id, name, origin } = lab.vm('till', at)
  t.truthy(origin, 'the VM is from its backup')
  t.true(lab.running().includes('home/till'))
  t.is(lab.cluster.host(at).disks.renewalOf(id), undefined, 'it has kept its restored system disk')
  const sealed = lab.cluster.host(at).userData.get(id) ?? ''
  lab
    .context(at)
    .secrets.fill(id, { name }, sealed, (filled) => t.true(filled.ok && filled.value.includes(SECRET)))
  t.notRegex(await lab.type(`${RESTORE} --dry-run`, 0, at), / restore +/)
}

test.serial('a fleet comes back in a new mesh with its image, its secrets and its VM', async (t) => {
  const old = new Homelab(t, 1, [HOME])
  const file = fleetFor(['home'])
  await protectedFleet(old, file)
  t.false(JSON.stringify([...(old.cluster.places.repositories.get('/nas')?.setups ?? [])]).includes(SECRET))
  t.regex(await old.type('backup list /nas'), /image:till-1-0-/)
  const [, image] =
    /(\S+image:\S+) is no VM; if it is gone: godwit site restore/.exec(
      await old.type('backup restore /nas --all --yes'),
    ) ?? []
  t.regex(await old.type(`volume restore ${image} --from /nas`, 2), /is an image, and no volume/)
  const lab = new Homelab(t, 2, [HOME])
  lab.inherit(old)
  await lab.type(RESTORE)
  await isBack(t, lab, file, 'home-1')
  await lab.type('vm create other --image till-1.0')
})

async function rejoined(t: ExecutionContext, peers = 3) {
  const lab = new Homelab(t, 1, [{ name: 'parents', peers }, HOME])
  const file = fleetFor(['home', 'parents'])
  if (peers === 1) await lab.type('site protect --replica parents --share-secrets', 0, 'home-1')
  await protectedFleet(lab, file)
  lab.cluster.host('home-1').cutPower()
  lab.run(60_000)
  // A recovery of the mesh restarts this peer, which then reads the former site's log from its disk.
  lab.cluster.host('parents-1').kill()
  lab.cluster.host('parents-1').start()
  lab.run(30_000)
  await lab.type('peer remove home/home-1 --force --yes')
  await lab.type('site remove home --force --yes')
  const box = lab.cluster.add({ ...lab.cluster.host('home-1').terms, name: 'home-2', ...realKeys('box') })
  box.abilities = ABILITIES
  lab.cluster.join(box, lab.cluster.host('parents-1'), () => {})
  lab.run(90_000)
  return { file, lab }
}

test.serial(
  'a fleet waits for the restore of a site that has joined again, and then takes its VM back',
  async (t) => {
    const { file, lab } = await rejoined(t)
    t.deepEqual(lab.running(), ['parents/till'])
    t.regex(await lab.type('status'), /A fleet has no VMs at home.*godwit fleet resume till --site home/s)
    await lab.type(RESTORE, 0, 'home-2')
    await isBack(t, lab, file, 'home-2')
    const copies = lab.cluster.hosts.flatMap(({ node }) => node?.context.copies.get('site/home') ?? [])
    t.deepEqual(
      copies.map(({ state }) => state),
      [lab.context('home-2').agreement.site.state],
      "the copy of the former site's log has given way to one of the new site's",
    )
  },
)

test.serial(
  'a site that has joined again under its name gets a copy of its log, and shares its secrets again',
  async (t) => {
    const { lab } = await rejoined(t, 1)
    const { hosts } = lab.context('home-2').agreement.site.state
    t.deepEqual(lab.context('parents-1').copies.get('site/home')?.state.hosts, hosts)
    t.regex(await lab.type(RESTORE, 0, 'home-2'), /its secrets are shared with parents/)
    const parents = lab.context('parents-1').config.identity.site
    t.deepEqual(lab.context('home-2').agreement.site.state.escrow, [parents])
  },
)

/** Runs a fleet at a site of one host, which then loses its power for good. */
async function burnt(t: ExecutionContext) {
  const lab = new Homelab(t, 1, [{ name: 'parents', peers: 1 }, HOME])
  const file = fleetFor(['home'])
  await protectedFleet(lab, file)
  await lab.type('site protect --replica parents --share-secrets', 0, 'home-1')
  lab.run(90_000)
  lab.cluster.host('home-1').cutPower()
  lab.run(60_000)
  return { file, lab }
}

/** Lets the host `box` replace the lost one. Returns what the command for its token has said. */
async function addSpare(lab: Homelab): Promise<string> {
  const said = await lab.type('token create --replaces home/home-1 --force --yes')
  const box = lab.cluster.add({ ...lab.cluster.host('home-1').terms, name: 'box', ...realKeys('box') })
  box.abilities = ABILITIES
  lab.cluster.joinWith(box, must(decodeToken(said.trim().split('\n').at(-1) ?? '')), { unanswered: [] }, must)
  lab.run(90_000)
  return said
}

test.serial('a spare that has found no log gets its fleet back with site restore', async (t) => {
  const { file, lab } = await burnt(t)
  lab.context('parents-1').copies.get = () => undefined
  t.regex(await addSpare(lab), /rule for replicas and backups.* are lost with that log/)
  t.regex(await lab.type('status', 0, 'box'), /fleet till is held there.*godwit site restore/s)
  await lab.type(RESTORE, 0, 'box')
  await isBack(t, lab, file, 'box')
})

test.serial(
  "site restore seals a fleet's secrets for a spare, which can then make a new VM of it",
  async (t) => {
    const { file, lab } = await burnt(t)
    await addSpare(lab)
    t.regex(
      await lab.type(RESTORE, 0, 'box'),
      /fleet +till +restore .*its secrets are sealed for the new hosts/,
    )
    await isBack(t, lab, file, 'box')
    const { id } = lab.vm('till', 'box')
    await lab.type('vm delete home/till --yes', 0, 'box')
    await lab.type('fleet reset till --site home --yes', 0, 'box')
    lab.run(120_000)
    t.true(lab.running().includes('home/till') && lab.vm('till', 'box').id !== id)
  },
)

test.serial("a leader that has joined after a fleet's sealing saves its secrets for the owner", async (t) => {
  const old = new Homelab(t, 1, [HOME])
  const file = fleetFor(['home'])
  await old.type('image import till-1.0 /base --format raw')
  await old.type(`apply -f - --wait <<< ${file}`)
  await old.type('site protect --backup /nas --every 1d')
  const box = old.cluster.add({ ...old.cluster.host('home-1').terms, name: 'home-2', ...realKeys('box') })
  old.cluster.join(box, old.cluster.host('home-1'), () => {})
  old.run(60_000)
  const { record } = await new Promise<{ record?: unknown }>((resolve) => {
    const { config, rpc } = old.context('home-2')
    rpc.call(config.identity.peer, 'setup.read', { subject: 'fleet-till' }, (told) => resolve(must(told)))
    old.run(10_000)
  })
  const { revision } = JSON.parse((record as { revision: string }).revision)
  t.truthy(unseal(revision.sites.home.sealed, ownerKeyIn(old.ownerKey) as Buffer))
})

test.serial('a fleet stays held while its restored VM may also run at another site', async (t) => {
  const old = new Homelab(t, 1, [HOME, { name: 'parents', peers: 1 }])
  const file = fleetFor(['home', 'parents'])
  await old.type('site protect --replica parents')
  await protectedFleet(old, file)
  const lab = new Homelab(t, 2, [HOME])
  lab.inherit(old)
  t.regex(await lab.type(RESTORE), /fleet till: it is held here/)
  lab.run(120_000)
  t.deepEqual(lab.running(), [])
  lab.run(3_600_000)
  const status = await lab.type('status')
  t.regex(status, /Restored, but held: till/)
  t.notRegex(status, /has stopped/)
  await lab.type('site release')
  await isBack(t, lab, fleetFor(['home']), 'home-1')
})
