/**
 * The tables of commands that the simulated operators of a chain of shops type. Every operation that changes something
 * is reached by some row, which test/simulations/chain.test.ts checks. What a command may change, and what its success
 * promises, is in meanings.ts.
 */
import { returningVms } from '../../node/state/returning-vms.ts'
import { freeVolumes } from '../../node/state/volumes.ts'
import { slotted } from '../../node/vm/disk-slots.ts'
import { isContainer } from '../../node/vm/runtimes.ts'
import type { SimHost } from '../host.ts'
import type { Random } from '../random.ts'
import { SHORTEST_KEEP_MS } from './checkers/points.ts'
import { piped } from './script.ts'
import { FLEET, OFFICE, PLACES, type Shops, type Vm } from './shops.ts'
import { composeFile, drawSpec, fleetFile, ON_THE_LAN, type Till } from './traits.ts'

export type Desk = {
  readonly shops: Shops
  readonly dice: Random
  /** The host on which the command is typed. */
  readonly at: SimHost
  /** The VM that the operator is working on, which may have been deleted. `name` is how the command refers to it. */
  readonly vm: Vm
  readonly name: string
  readonly till: Till
  /** Returns a name that was never used before. */
  readonly fresh: (prefix: string) => string
}

/**
 * A kind of command: its weight relative to the other rows of its table, and a function that draws a command line. The
 * function returns no line if the command does not apply.
 */
export type Row = readonly [weight: number, draw: (desk: Desk) => string | false | undefined]

/** Every site has VMs of these names. */
export const NAMES = ['db', 'web', 'app']
/**
 * The average number of VMs per site above which operators create no more. More VMs would cost time, and commands would
 * hit the same VM less often.
 */
const VMS_PER_SITE = 2.5

const maybe = ({ dice }: Desk, flags: string, chance = 0.3): string => (dice.chance(chance) ? flags : '')
const anyHost = ({ dice, shops }: Desk): string => dice.pick(shops.cluster.hosts).terms.name
const neighbour = ({ dice, shops, vm }: Desk): string => dice.pick(shops.cluster.hostsOf(vm.site)).terms.name
const anySite = ({ dice, shops }: Desk): string => dice.pick(shops.sites)
const anyShop = ({ dice, shops }: Desk): string => dice.pick(shops.sites.slice(1))
const place = ({ dice }: Desk): string => dice.pick(['/nas', ...PLACES])
const hasRoom = ({ shops }: Desk): boolean => shops.vms().size < VMS_PER_SITE * shops.sites.length
const timeAgo = ({ shops }: Desk, ms: number): string =>
  new Date(shops.world.clock().wallMs() - ms).toISOString()
const meshOf = ({ at }: Desk) => at.node?.context.agreement.mesh.state
const otherVms = ({ shops, vm }: Desk): Vm[] => [...shops.vms().values()].filter(({ id }) => id !== vm.id)

function withOne<T>({ dice }: Desk, all: readonly T[], line: (one: T) => string): string | false {
  return all.length > 0 && line(dice.pick(all))
}

const volumesIn = ({ vm }: Desk): string[] => vm.spec.disks.flatMap(({ volume }) => volume ?? [])
const pointsOf = ({ shops, vm }: Desk) =>
  shops
    .up()
    .flatMap(({ node }) => node?.context.points.holdings.of(vm.id) ?? [])
    .map(({ point }) => point)
const snapshotsOf = (desk: Desk): string[] => pointsOf(desk).flatMap(({ snapshot }) => snapshot ?? [])
const placesOf = ({ shops, vm }: Desk): string[] =>
  PLACES.filter((path) =>
    shops.cluster.places.backupsIn(path).some(({ point }) => point.name === vm.record.name),
  )
const freeAt = (shops: Shops, site: string): string[] =>
  freeVolumes(shops.stateOf(site) ?? { vms: {} }).map(({ name }) => name)

type Supply = Pick<Desk, 'dice' | 'fresh' | 'shops'>

function someVolume({ dice, fresh, shops }: Supply, site: string): string {
  const free = freeAt(shops, site)
  return free.length > 0 && dice.chance(0.8) ? dice.pick(free) : fresh('v')
}

export function creation(supply: Supply, site: string, name: string): string {
  const { dice } = supply
  const spec = drawSpec({ dice, name, site, volume: () => someVolume(supply, site) })
  if (dice.chance(0.2)) return `apply --yes ${piped({ vm: name, site, ...spec })}`
  return `vm create --site ${site} --yes ${!isContainer(spec) && dice.chance(0.4) ? '--early' : ''} ${piped({ name, ...spec })}`
}

export function revision(
  { dice, shops, till }: Pick<Desk, 'dice' | 'shops' | 'till'>,
  images: readonly string[],
): string {
  return `apply --yes --republish ${piped(fleetFile(till, dice.pick(images), shops.sites.slice(1)))}`
}

export const ON_A_VM: readonly Row[] = [
  [3, (d) => `vm start ${d.name}`],
  [2, (d) => `vm stop ${d.name} ${maybe(d, '--kill')}`],
  [4, (d) => `vm restart ${d.name} ${maybe(d, '--kill')}`],
  [0.5, (d) => `vm reset ${d.name}`],
  [0.5, (d) => `vm pause ${d.name}`],
  [10, (d) => d.shops.guestOf(d.vm)?.isPaused === true && `vm resume ${d.name}`],
  [1, (d) => `vm set ${d.name} --cpus ${1 + d.dice.below(4)}`],
  [
    0.7,
    (d) => `vm set ${d.name} --cpus ${d.vm.spec.cpus + 1} --memory ${d.vm.spec.memoryMiB + 128}MiB --now`,
  ],
  [1, (d) => `vm set ${d.name} --pool ${d.dice.pick(['bulk', 'default'])}`],
  [1, (d) => `vm set ${d.name} --tag ${d.fresh('t')} --${d.vm.spec.expendable ? 'no-' : ''}expendable`],
  [3, (d) => d.vm.record.wanted === 'stopped' && `vm set ${d.name} --barred transferred`],
  [6, (d) => d.vm.spec.barred !== undefined && `vm set ${d.name} --no-barred`],
  [0.5, (d) => `vm set ${d.name} --forward ${8_080 + d.dice.below(4)}:80`],
  [0.5, (d) => `vm set ${d.name} --require host!=${neighbour(d)}`],
  [
    1,
    (d) =>
      !isContainer(d.vm.spec) &&
      `vm set ${d.name} ${d.dice.pick(['--cdrom disc', '--cdrom disc --now', '--cdrom system-1', '--eject'])}`,
  ],
  [1, (d) => !isContainer(d.vm.spec) && `vm set ${d.name} --add-disk base ${maybe(d, '--now', 0.5)}`],
  [0.7, (d) => `vm set ${d.name} --disk-size 0=${1 + d.dice.below(3)}MiB --now`],
  [
    0.7,
    (d) =>
      withOne(d, slotted(d.vm.spec).slice(2), ({ slot }) => `vm set ${d.name} --remove-disk ${slot} --yes`),
  ],
  [
    3,
    (d) =>
      d.vm.spec.sidecars !== undefined &&
      `vm set ${d.name} --sidecar web --image ${d.dice.pick(['app-1', 'app-2'])}`,
  ],
  [3, (d) => isContainer(d.vm.spec) && `vm set ${d.name} --image ${d.dice.pick(['app-1', 'app-2'])}`],
  [
    3,
    (d) =>
      volumesIn(d).length < 2 &&
      `vm set ${d.name} --volume ${someVolume(d, d.vm.site)}${isContainer(d.vm.spec) ? `:/${d.fresh('m')}` : ''}`,
  ],
  [3, (d) => withOne(d, volumesIn(d), (name) => `vm set ${d.name} --remove-volume ${name}`)],
  [0.5, (d) => `vm rename ${d.name} ${d.dice.pick(['db', 'web', 'mail'])}`],
  [1, (d) => d.vm.record.name === FLEET && `vm seal ${d.name} --secret pay=env:PAY --for ${OFFICE}`],
  [4, (d) => `vm move ${d.name} --to ${neighbour(d)} --mode ${d.dice.pick(['auto', 'live', 'cold'])} --yes`],
  [
    3,
    (d) =>
      `vm move ${d.name} --to ${d.dice.pick([anySite(d), anyHost(d), 'auto'])} ${maybe(d, '--mode cold')} --yes`,
  ],
  [
    0.7,
    (d) =>
      withOne(
        d,
        otherVms(d).filter(({ site }) => site === d.vm.site),
        ({ address }) => `vm move ${d.name} ${address} --to auto --yes`,
      ),
  ],
  [3, (d) => `vm snapshot create ${d.name} ${d.fresh('s')}`],
  [
    0.5,
    (d) =>
      withOne(d, otherVms(d), ({ address }) => `vm snapshot create ${d.name},${address} ${d.fresh('s')}`),
  ],
  [4, (d) => withOne(d, snapshotsOf(d), (snapshot) => `vm snapshot restore ${d.name} ${snapshot} --yes`)],
  [1, (d) => withOne(d, snapshotsOf(d), (snapshot) => `vm snapshot delete ${d.name} ${snapshot} --yes`)],
  [
    2,
    (d) =>
      withOne(
        d,
        pointsOf(d),
        ({ atMs }) => `vm restore ${d.name} --at ${new Date(atMs + 1_000).toISOString()} --yes`,
      ),
  ],
  [0.7, (d) => hasRoom(d) && `vm copy ${d.name} ${d.dice.pick(['db', 'web', 'twin'])}`],
  [0.3, (d) => hasRoom(d) && `vm restore ${d.name} --at ${timeAgo(d, 0)} --as old --yes`],
  [1, (d) => `vm protect ${d.name} --yes --every ${20 + d.dice.below(30)}s`],
  [
    1.5,
    (d) =>
      `vm protect ${d.name} --replica ${d.dice.pick([neighbour(d), neighbour(d), anySite(d)])} --rpo 45s --failover manual --no-standby --yes`,
  ],
  [
    2.5,
    (d) =>
      `vm protect ${d.name} --yes --rpo 0 --failover ${d.dice.pick(['automatic', 'automatic', 'manual'])} --detach`,
  ],
  [0.4, (d) => `vm protect ${d.name} --yes --replica ${OFFICE} --rpo 45s --detach`],
  [0.3, (d) => `vm protect ${d.name} --none --yes`],
  [
    0.6,
    (d) =>
      `vm protect ${d.name} --yes ${d.dice.pick(['--off', '--no-replicas', '--no-standby', '--inherit'])}`,
  ],
  [1, (d) => d.at.terms.site === OFFICE && `vm replica delete ${d.name} --yes`],
  [3, (d) => `vm backup ${d.name} --to ${place(d)} --plain`],
  [
    1.5,
    (d) =>
      `vm backup ${d.name} --yes --to ${d.dice.pick(PLACES)} --plain ${d.dice.pick(['--every 1m', '--every 2m', '--off'])}`,
  ],
  [
    3,
    (d) =>
      withOne(
        d,
        placesOf(d),
        (path) =>
          `backup restore ${path} ${d.vm.address} ${maybe(d, `--at ${timeAgo(d, 15_000)}`)} --plain --yes`,
      ),
  ],
  [
    1,
    (d) => withOne(d, placesOf(d), (path) => `backup prune ${path} ${d.vm.address} --keep 5s --plain --yes`),
  ],
  [
    0.5,
    (d) => withOne(d, placesOf(d), (path) => `backup drill ${path} ${d.vm.address} --check selftest --plain`),
  ],
  [1, (d) => `vm delete ${d.name} ${maybe(d, '--purge')} --yes`],
  [1, (d) => `peer drain ${d.vm.host.terms.name} ${maybe(d, '--move-vms', 0.8)}`],
  [
    4,
    (d) =>
      d.vm.record.name === FLEET && revision(d, ['system-1', 'system-2', 'system-3', 'broken', 'broken']),
  ],
  [
    2,
    (d) =>
      d.vm.record.name === FLEET &&
      `fleet ${d.dice.pick(['hold', 'resume', 'resume', 'reset --yes'])} ${FLEET} --site ${d.vm.site}`,
  ],
]

/** The commands for a VM whose host has been unreachable for a while. */
export const ON_A_LOST_VM: readonly Row[] = [
  [5, (d) => `vm failover ${d.vm.address} --force --yes ${maybe(d, '--early', 0.5)}`],
  [1.5, (d) => hasRoom(d) && `vm failover ${d.vm.address} --as ${d.dice.pick(NAMES)} --yes`],
  [1, (d) => `vm failover --host ${d.vm.site}/${d.vm.host.terms.name} --force --yes`],
  [2, (d) => `vm delete ${d.vm.address} ${maybe(d, '--force', 0.7)} ${maybe(d, '--purge')} --yes`],
  [2, (d) => withOne(d, placesOf(d), (path) => `vm restore ${d.vm.address} --from ${path} --plain --yes`)],
  [2, (d) => `vm set ${d.vm.address} --cpus ${1 + d.dice.below(4)} --queue --expires 2m`],
  [
    4,
    (d) =>
      d.shops.cluster.hostsOf(d.vm.site).every((host) => d.shops.away.has(host)) &&
      `site recover ${d.vm.site} --to ${d.at.terms.site} --force --yes ${maybe(d, '--recover-mesh')} ${maybe(d, '--publish-ports')} ${maybe(d, '--early', 0.5)}`,
  ],
]

export const ON_A_DELETED_VM: readonly Row[] = [
  [2, (d) => withOne(d, placesOf(d), (path) => `backup restore ${path} ${d.vm.address} --plain --yes`)],
  [1, (d) => creation(d, d.vm.site, d.dice.pick(NAMES))],
  [3, (d) => `vm undelete ${d.name}`],
  [0.5, (d) => `vm purge ${d.name} --yes`],
  [1, (d) => pointsOf(d).length > 0 && `vm restore ${d.name} --at ${timeAgo(d, 0)} --yes`],
]

const drained = (desk: Desk): string[] =>
  Object.values(meshOf(desk)?.peers ?? {}).flatMap(({ draining, name }) => (draining ? name : []))

/** Returns the sites that have VMs to get back. */
function awaiting(desk: Desk): string[] {
  const mesh = meshOf(desk)
  const sites = Object.values(mesh?.sites ?? {})
  return sites.flatMap(({ id, name }) => (mesh && returningVms(mesh, id).length > 0 ? name : []))
}

export const ON_THE_MESH: readonly Row[] = [
  [4, (d) => hasRoom(d) && creation(d, anySite(d), d.dice.pick(NAMES))],
  [8, (d) => withOne(d, drained(d), (name) => `peer drain ${name} --undo ${maybe(d, '--move-back')}`)],
  [
    6,
    (d) =>
      d.shops.dead.size === 0 &&
      withOne(
        d,
        drained(d).filter((name) => name.startsWith('harbour')),
        (name) => `peer remove harbour/${name} --yes`,
      ),
  ],
  [1, (d) => `peer label ${anyHost(d)} rack=${1 + d.dice.below(2)}`],
  [2, (d) => `peer sleep ${d.dice.pick([neighbour(d), 'harbour-3'])}`],
  [
    8,
    (d) =>
      withOne(
        d,
        d.shops.cluster.hosts.filter(({ power }) => power.isOff),
        ({ terms }) => `peer wake ${terms.name}`,
      ),
  ],
  [1, (d) => `rebalance --site ${d.vm.site} --even --cold`],
  [
    1,
    (d) =>
      `policy apply --yes --site ${d.vm.site} ${piped({ mode: d.dice.pick(['recommend', 'confirm', 'auto']), even: d.dice.chance(0.5) })}`,
  ],
  [
    1,
    (d) =>
      withOne(
        d,
        d.shops.sites.filter((site) => d.shops.stateOf(site)?.policies),
        (site) => `policy rollback --site ${site}`,
      ),
  ],
  [1, (d) => `raft transfer --group site/${d.vm.site} --to ${neighbour(d)}`],
  [0.5, (d) => `raft transfer --to ${anyHost(d)}`],
  [0.5, (d) => `site witness hill ${d.dice.pick([`${OFFICE}-1`, 'cove-1', '--remove'])}`],
  [1.5, (d) => d.shops.areLimited && `site grant ${anyShop(d)} --site ${anySite(d)} ${maybe(d, '--undo')}`],
  [0.5, (d) => `site protect --yes ${d.dice.pick(['--every 40s', '--off'])}`],
  [0.5, (d) => `site recover ${d.vm.site} --to ${OFFICE} --drill --yes`],
  [0.7, (d) => `site evacuate ${d.vm.site} --to ${anySite(d)} ${maybe(d, '--detach')}`],
  [4, (d) => withOne(d, awaiting(d), (site) => `site return ${site} ${maybe(d, '--detach')}`)],
  [2, (d) => revision(d, ['system-1', 'system-2', 'system-3', 'broken'])],
  [1.5, (d) => `fleet ${d.dice.pick(['pause', 'resume', 'resume', 'rollback --yes'])} ${FLEET}`],
  [1, (d) => `volume create ${d.vm.site}/${d.fresh('v')} --size 1MiB ${maybe(d, '--image base', 0.7)}`],
  [
    1.5,
    (d) =>
      withOne(
        d,
        freeAt(d.shops, d.vm.site),
        (name) => `volume delete ${d.vm.site}/${name} ${maybe(d, '--purge')} --yes`,
      ),
  ],
  [
    3,
    (d) =>
      withOne(d, d.shops.stateOf(d.vm.site)?.deletedVolumes ?? [], ({ volume: { name } }) =>
        d.dice.chance(0.7)
          ? `volume undelete ${d.vm.site}/${name}`
          : `volume purge ${d.vm.site}/${name} --yes`,
      ),
  ],
  [0.5, (d) => `backup restore ${place(d)} --all --plain --yes`],
  [1, () => 'image prune --yes'],
  [1, (d) => withOne(d, d.at.disks.keptCopies(), ({ name }) => `image kept ${name} --delete --yes`)],
  [
    4,
    (d) =>
      withOne(
        d,
        d.shops
          .up()
          .flatMap(({ node }) => node?.context.jobs.list() ?? [])
          .filter(({ state }) => state === 'running'),
        ({ id }) => `job cancel ${id} --yes`,
      ),
  ],
  [1, (d) => withOne(d, Object.keys(meshOf(d)?.tokens ?? {}).slice(-1), (id) => `token revoke ${id}`)],
]

/** Sequences of commands that are typed in order at one peer. */
export const ERRANDS: readonly (readonly string[])[] = [
  [
    'image import extra /extra --format raw',
    'image verify extra',
    'image export extra extra.raw',
    'image rename extra spare',
    'image rm spare --yes',
  ],
  [
    'vm create sample --image base --tpm',
    'vm export sample exported --format raw',
    'vm delete sample --yes',
    'vm import exported',
    'vm delete sample --yes',
  ],
  ['image pull disc', 'image pin disc', 'image unpin disc'],
  ['project create lab', 'project set retail --cpus 900', 'project delete lab --yes'],
  ['network create lab --subnet 10.178.0.0/16', 'network rule default lab deny', 'network delete lab --yes'],
  ['network rule add shop deny --from shop --to shop --port 23', 'network rule remove shop 1'],
  ['network publish shop sales:80 --port 9080', 'network unpublish shop 9080'],
  ['network route shop', 'network route shop --remove'],
  ['network join shop laptop --host office-1 --endpoint 192.0.2.1', 'network leave shop laptop --yes'],
  ['backup restore /nas --all --plain --yes'],
  [
    'vm create ledger --image base',
    'vm backup ledger --to /tape --plain',
    'backup disconnect /tape',
    'vm delete ledger --yes',
  ],
  [
    'vm create journal --image base',
    'vm backup journal --to /reel --plain',
    'vm delete journal --yes',
    'site restore /reel --plain',
    'site release',
    'site confirm',
    'vm delete journal --yes',
  ],
  [
    'vm create notary --image base',
    'vm protect notary --replica harbour',
    'site protect --share-secrets',
    'vm delete notary --yes',
    'site protect --no-share-secrets',
  ],
  ['owner-key create --yes', 'owner-key set --site hill --yes'],
  ['backup verify /nas --plain', 'site protect --every 40s', 'site protect --off --yes'],
  [
    `policy apply --yes ${piped({ even: true })}`,
    `policy apply --yes ${piped({ spare: true })}`,
    'policy rollback',
  ],
  [
    ...['1s', '2s'].map(
      (bake) =>
        `apply --yes --wait ${piped({ fleet: 'kiosk', sites: [OFFICE], vm: { disks: [{ image: 'base' }] }, update: { bake } })}`,
    ),
    'fleet rollback kiosk --yes --wait',
    `fleet release kiosk --site ${OFFICE}`,
    `vm delete ${OFFICE}/kiosk --yes`,
    'fleet delete kiosk --yes',
  ],
  [
    'token create',
    'token create --role viewer',
    'token create --role admin --mesh',
    'token create --site new --limited',
  ],
  ['peer sleep harbour-3', 'peer wake harbour-3'],
  [
    'vm create diary --site harbour --image base',
    `vm protect harbour/diary --every 5s --keep ${SHORTEST_KEEP_MS / 1_000}s --replica ${OFFICE} --rpo 45s --yes`,
  ],
  [
    'image pin base --copies 3 --timeout 1m',
    'image copies',
    'image pin base --copies 2 --timeout 1m',
    'image unpin base',
  ],
  // Two sites have a VM of one name. Whichever site types this, it can end only its own.
  [
    'vm create memo --site harbour --image base',
    `vm create memo --site ${OFFICE} --image base`,
    'vm delete memo --yes',
    'vm stop memo --kill',
    'vm delete memo --yes',
    `vm delete harbour/memo ${OFFICE}/memo --yes`,
  ],
  [
    'volume create album --size 1MiB --image base',
    'site protect --backup /vault --every 30s --plain --yes --ping https://monitor.example/nightly',
    'vm create clerk --image base',
    'vm protect clerk --no-backups --yes',
    'vm delete clerk --yes',
    'site protect --backup /vault --off --yes',
    'volume delete album --yes',
    'volume restore album --from /vault --plain',
  ],
  [
    'vm create vault --image base --deletion-lock',
    'vm delete vault --yes',
    'vm set vault --no-deletion-lock',
    'vm delete vault --yes',
    'vm undelete vault',
    'vm start vault',
    'vm delete vault --yes',
    'vm purge vault --yes',
  ],
  [
    'volume create attic --size 1MiB --image base',
    'volume delete attic --yes',
    'volume undelete attic',
    'volume delete attic --yes',
    'volume purge attic --yes',
  ],
  [
    ...['app-1', 'app-2'].map((image) => `apply --yes ${piped(composeFile(image))}`),
    'vm delete mill-web mill-db --yes',
  ],
  [
    `vm create ${piped(ON_THE_LAN)}`,
    'vm rule add porch deny --to 192.0.2.1',
    "vm set porch --user-data - <<< '#!/bin/sh'",
    'vm restart porch --boot network',
    'vm copy porch porch-2',
    'vm delete porch porch-2 --yes',
  ],
]
