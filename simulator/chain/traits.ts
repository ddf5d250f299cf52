/**
 * Generates random specs for the VMs of a simulated retail chain from tables of traits. Every key of a spec is in some
 * row, which test/simulations/chain.test.ts checks.
 */
import type { Random } from '../random.ts'
import type { World } from '../world.ts'
import { FLEET, OFFICE } from './shops.ts'

type Keys = Record<string, unknown>
/** The inputs for generating a spec. `volume` returns the name of a free or new volume of the site. */
type SpecInputs = {
  readonly dice: Random
  readonly name: string
  readonly site: string
  readonly volume: () => string
}

const BACKUPS = { to: '/nas', via: `${OFFICE}/${OFFICE}-1`, every: '1m' }

/** A function that returns part of a spec. When the parts are combined, lists are concatenated and maps are merged. */
type Trait = (terms: SpecInputs) => Keys

const OF_ALL: readonly Trait[] = [
  () => ({ cpus: 2, expendable: true, project: 'retail', labels: { floor: 'shop' } }),
  () => ({ nics: [{ kind: 'network', network: 'shop', rateMbit: 10 }], tags: ['shop'], services: ['sales'] }),
  () => ({
    health: {
      checks: ['selftest'],
      interval: '20s',
      timeout: '5s',
      failures: 3,
      startPeriod: '1m',
      restarts: 2,
    },
  }),
  () => ({ protect: { every: '30s', keep: '1h,7d' } }),
  ({ site }) => ({ protect: { replicas: [site === OFFICE ? 'hill' : OFFICE], rpo: '1m' } }),
  ({ dice }) => ({
    protect: {
      backups: [
        {
          ...BACKUPS,
          keep: '1h,7d',
          ...(dice.chance(0.2) && { at: '02:30', drill: '1h', check: 'selftest' }),
        },
      ],
    },
  }),
  ({ dice }) => ({
    placement: {
      require: ['rack != 9'],
      prefer: [{ if: 'rack = 1', weight: 100 }],
      apart: [
        { group: 'spread', by: 'host', ...dice.pick([{ weight: 50 }, { max: 3, exceptFailover: true }]) },
      ],
      together: [{ group: 'shop', by: 'site', weight: 20 }],
      otherSites: dice.chance(0.3),
    },
  }),
  ({ dice, name }) => (name !== 'db' && dice.chance(0.5) ? { dependsOn: ['db'] } : {}),
  ({ dice }) => (dice.chance(0.5) ? { pool: 'bulk' } : {}),
  ({ dice }) => (dice.chance(0.1) ? { autostart: false } : {}),
]

const standby: Trait = ({ dice, site }) => {
  // A site with one host can have no standby, and few operators ask for one there.
  if (/^(cove|office)/.test(site) && dice.chance(0.9)) return {}
  const remote = site !== OFFICE && dice.chance(0.5) && { replicas: [OFFICE], remoteRpo: '1m' }
  return { protect: { rpo: '0', ...remote }, failover: dice.pick(['automatic', 'automatic', 'manual']) }
}

const OF_MACHINES: readonly Trait[] = [
  standby,
  ({ volume }) => ({ disks: [{ volume: volume(), image: 'base', sizeMiB: 1 }] }),
  () => ({ disks: [{ image: 'base', bus: 'scsi' }] }),
  () => ({ disks: [{ image: 'disc', media: 'cdrom' }], boot: 'disk' }),
  ({ dice }) => ({
    firmware: 'uefi',
    tpm: true,
    watchdog: true,
    secureBoot: dice.chance(0.3),
    freeze: false,
  }),
  ({ dice }) => ({
    ...dice.pick([{}, {}, { os: 'windows' }]),
    uuid: `00000000-0000-4000-8000-${1e11 + dice.below(1e11)}`,
  }),
  ({ dice }) => ({
    nics: [
      { kind: 'user', model: dice.pick(['e1000e', 'virtio']), forwards: [`${8_080 + dice.below(4)}:80`] },
    ],
  }),
  ({ dice }) => {
    const addresses = {
      address: '192.0.2.10/24',
      gateway: '192.0.2.1',
      address6: '2001:db8::10/64',
      gateway6: '2001:db8::1',
    }
    return dice.chance(0.4)
      ? {
          nics: [
            {
              kind: 'bridge',
              bridge: 'br0',
              vlan: 7,
              trunks: '10-12',
              ...addresses,
              nameServers: ['192.0.2.1'],
            },
          ],
        }
      : {}
  },
  ({ name }) => ({
    cloudInit: {
      userData: `#cloud-config\nhostname: ${name}\n`,
      metaData: 'local-hostname: shop',
      networkConfig: 'version: 2',
    },
  }),
  // The next two groups of spec keys are drawn rarely, because they rule out many other features.
  ({ dice }) => (dice.chance(0.15) ? { arch: 'arm64', os: 'other', secureBoot: false, watchdog: false } : {}),
  ({ dice }) =>
    dice.chance(0.15)
      ? { failover: 'manual', ...dice.pick([{ policy: 'pinned' }, { devices: ['printer'] }]) }
      : {},
]

const OF_CONTAINERS: readonly Trait[] = [
  ({ dice, volume }) => ({
    disks: [{ volume: volume(), sizeMiB: 1, mount: '/srv', readOnly: dice.chance(0.2) }],
  }),
  () => ({
    container: {
      entrypoint: ['/app'],
      command: ['serve', '$(MODE)'],
      expand: true,
      env: { MODE: 'shop' },
      user: 'app',
      workdir: '/srv',
      system: false,
    },
  }),
  (terms) => (terms.dice.chance(0.5) ? { isolation: 'vm', ...standby(terms) } : stack(terms)),
]

const KERNEL_SETTINGS = {
  init: true,
  tty: true,
  restart: 'on-failure',
  stopSignal: 'SIGINT',
  stopSeconds: 20,
  after: [{ sidecar: 'web', until: 'started' }],
  addCapabilities: ['NET_ADMIN'],
  dropCapabilities: ['NET_RAW'],
  noNewPrivileges: true,
  readOnly: true,
  sysctls: { 'net.ipv4.ip_forward': '1' },
  ulimits: { nofile: [1_024, 4_096] },
  groups: ['video'],
  shmMiB: 16,
  hostname: 'app',
  hosts: { till: '192.0.2.7' },
  nameServers: ['192.0.2.1'],
  searchDomains: ['shop.example'],
  localTime: true,
}

function stack({ dice, volume }: SpecInputs): Keys {
  const mounts = [
    { path: '/etc/app', text: '$(MODE)', expand: true, executable: true, readOnly: true },
    { path: '/cache', tmpfs: true },
    ...(dice.chance(0.3) ? [{ path: '/films', folder: 'media', subpath: 'films' }] : []),
  ]
  const shares = [{ sidecar: 'web', path: '/www', subpath: 'www', readOnly: true }]
  return {
    ...(dice.chance(0.3) && { cpus: 0.5, memory: 'none' }),
    container: {
      mounts,
      ...KERNEL_SETTINGS,
      ...(dice.chance(0.3) && { devices: [dice.pick(['gpu', 'stick'])] }),
    },
    sidecars: { web: { command: ['serve'] } },
    disks: [
      { volume: volume(), sizeMiB: 1, mount: '/html', seed: false, shares },
      { image: 'app-1', sidecar: 'web' },
    ],
  }
}

/** Generates a random spec. A VM named `app` is a container. */
export function drawSpec(terms: SpecInputs): Keys {
  const { dice, name } = terms
  const share = dice.pick([0.3, 0.6, 1])
  const [least, traits] =
    name === 'app'
      ? [{ runtime: 'container', disks: [{ image: 'app-1' }, { sizeMiB: 64 }] }, OF_CONTAINERS]
      : [{ disks: [{ image: 'base' }], nics: [{ kind: 'user' }] }, OF_MACHINES]
  return [...OF_ALL, ...traits]
    .filter(() => dice.chance(share))
    .map((trait) => trait(terms))
    .reduce(joined, least)
}

/** The settings that all revisions of the fleet share: the spec keys of its VM, and the site of its first wave. */
export type Till = { readonly keys: Keys; readonly pilot: string }

/**
 * Draws what holds for a whole run: the fleet's settings, and the share of the kinds of commands that the week leaves
 * out. Every call returns the same values, and fresh dice for the week.
 */
export function drawHabits(world: World): { dice: Random; share: number; till: Till } {
  const dice = world.random('week')
  return { dice, share: dice.pick([0, 0.4, 0.75]), till: drawTill(dice) }
}

function drawTill(dice: Random): Till {
  const traits: Keys[] = [
    { nics: [{ kind: 'network', network: 'shop' }] },
    { disks: [{ volume: 'sales', image: 'base', sizeMiB: 1 }] },
    { protect: { replicas: [OFFICE], rpo: '1m' } },
    { protect: { backups: [BACKUPS] } },
    { tpm: true },
    { cloudInit: { userData: '#cloud-config\npassword: ${secret.pay}\n' } },
  ]
  const share = dice.pick([0.5, 1])
  return {
    keys: traits.filter(() => dice.chance(share)).reduce(joined, {}),
    pilot: dice.pick(['harbour', 'hill', 'cove']),
  }
}

/**
 * Returns the fleet's file for a revision with `image`. A simulated guest writes its counter to its first disk, so the
 * first disk holds the data and the second holds the system.
 */
export const fleetFile = ({ keys, pilot }: Till, image: string, sites: readonly string[]): Keys => ({
  fleet: FLEET,
  sites,
  ...('cloudInit' in keys && { secrets: { pay: { env: 'PAY' } } }),
  vm: joined({ disks: [{ image: 'base' }, { image, replace: true }], nics: [{ kind: 'user' }] }, keys),
  update: { waves: [`name = ${pilot}`, '100%'], checks: ['selftest'], deadline: '40s', bake: '3s' },
})

function joined(one: Keys, other: Keys): Keys {
  const all = { ...one }
  for (const [key, value] of Object.entries(other)) {
    const had = all[key]
    if (Array.isArray(had)) all[key] = [...new Set([...(had as unknown[]), ...(value as unknown[])])]
    else all[key] = typeof had === 'object' ? joined(had as Keys, value as Keys) : value
  }
  return all
}

/** A Compose file whose web server gets an image. */
export const composeFile = (image: string): Keys => ({
  name: 'mill',
  services: {
    web: {
      image: `registry.example/${image}:1`,
      environment: { DB_PASSWORD: image },
      depends_on: { db: { condition: 'service_healthy' } },
    },
    db: {
      image: 'registry.example/app-1:1',
      healthcheck: { test: 'selftest', interval: '5s' },
      networks: { default: { ipv4_address: '10.179.0.9' } },
    },
  },
})

export const ON_THE_LAN = {
  name: 'porch',
  disks: [{ image: 'base' }],
  mounts: [{ folder: 'media', path: '/films', subpath: 'films', readOnly: true }],
  cloudInit: { userData: `#cloud-config\nssh_authorized_keys: [ssh-ed25519 ${'A'.repeat(68)}]\n` },
  nics: [
    {
      kind: 'lan',
      byPermission: true,
      default: 'deny',
      rules: [
        { action: 'allow', from: '192.0.2.0/24', port: '22' },
        { action: 'allow', protocol: 'icmp', icmpType: 'echo-request' },
      ],
    },
  ],
}
