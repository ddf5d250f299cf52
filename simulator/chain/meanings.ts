/**
 * The table of what each command does according to the manual. The checkers go by this table and never by the product's
 * code. A command without a row may change nothing of any VM.
 */
import { isMap } from '../../node/base/plain-data.ts'
import type { Vm } from './shops.ts'

/**
 * A parsed command line. `rest` has the arguments after the command's name. `flag` returns a flag's value, which is
 * empty for a switch.
 */
export type Args = { readonly rest: readonly string[]; readonly flag: (name: string) => string | undefined }

export type Meaning = {
  /** The VMs that the command affects, as a list of names or as a predicate. */
  readonly about: readonly string[] | ((vm: Vm) => boolean)
  /** Whether the command also affects each VM that appears at its site from a recovery point while it runs. */
  readonly restores?: boolean
  /** The values that properties of the affected VMs (aspects.ts) must have after the command has succeeded. */
  readonly sets?: Readonly<Record<string, string>>
  /** Matches further properties of the VMs that the command may change. */
  readonly touches?: RegExp
  /** Whether the command may take effect long after it has succeeded. */
  readonly isLasting?: boolean
  /** Whether the command rolls the VMs' disks back to an earlier state. */
  readonly goesBack?: boolean
  /** Whether the command abandons the VMs' current guests, which may then keep running beside new guests. */
  readonly forces?: boolean
  /**
   * Matches the data that the command may destroy, such as `disk 2`, `volume data`, `snapshot s1`, `history` or
   * `backups`.
   */
  readonly destroys?: RegExp
}

const ALL = /./
/** Matches the properties of a VM that restoring a recovery point may change. */
const HARDWARE =
  /^(?!exists|name|host|wanted|tag |services|labels|placement|dependsOn|failover|protect\.|backup )/
const DISKS = /^(disks|volume )/

const first = ({ rest }: Args): string[] => rest.slice(0, 1)
const hostNamed =
  (name = '') =>
  (vm: Vm): boolean =>
    name.split('/').at(-1) === vm.host.terms.name
/**
 * Selects the VMs whose current or previous host has this name. The previous host counts because other sites do not
 * learn of a move inside a site that is cut off.
 */
const lastSeenOn =
  (name = '') =>
  ({ formerHost, host }: Vm): boolean =>
    [host, formerHost].some((each) => each?.terms.name === name.split('/').at(-1))
/** Selects the VMs in the site of the named host. A host's name begins with the name of its site. */
const besideHost =
  (name = '') =>
  (vm: Vm): boolean =>
    name.split('/').at(-1)?.startsWith(`${vm.site}-`) === true
const atSite =
  (site: string | undefined) =>
  (vm: Vm): boolean =>
    site === undefined || vm.site === site
const tillsAt =
  (site: string | undefined) =>
  (vm: Vm): boolean =>
    vm.isOfFleet && atSite(site)(vm)
const restore = (about: string[], { flag }: Args): Meaning =>
  flag('as') === undefined ? { about, touches: HARDWARE, goesBack: true } : { about }
const rollout = (): Meaning => ({ about: tillsAt(undefined), touches: /^(disks|cloudInit)/, isLasting: true })
const takenByFleet = ({ flag }: Args): Meaning => ({
  about: tillsAt(flag('site')),
  touches: /^(?!exists|name|host)/,
  destroys: /^disk [2-9]/,
})
const balanced = ({ flag }: Args): Meaning => ({
  about: atSite(flag('site')),
  touches: /^host/,
  isLasting: true,
})

/** Matches these aspects of a VM's protection rule, and what the rule inherits, which any change of it may state. */
const ofRule = (...keys: string[]): RegExp =>
  new RegExp(`^protect\\.(${['inherit', 'without', ...keys].join('|')})$`)

/** The effect of each flag of `vm set` and `vm protect`. */
const FLAGS: Readonly<Record<string, (value: string) => Omit<Meaning, 'about'>>> = {
  cpus: (cpus) => ({ sets: { cpus } }),
  memory: () => ({ touches: /^memoryMiB/ }),
  pool: (pool) => ({ sets: { pool } }),
  barred: (barred) => ({ sets: { barred } }),
  'no-barred': () => ({ sets: { barred: '' } }),
  expendable: () => ({ sets: { expendable: 'true' } }),
  'no-expendable': () => ({ sets: { expendable: '' } }),
  'no-deletion-lock': () => ({ sets: { deletionLock: '' } }),
  policy: (policy) => ({ sets: { policy } }),
  tag: (tag) => ({ sets: { [`tag ${tag}`]: 'yes' }, touches: /^tag / }),
  forward: () => ({ touches: /^nics/ }),
  require: () => ({ touches: /^placement/ }),
  eject: () => ({ touches: /^disks/ }),
  cdrom: () => ({ touches: /^disks/ }),
  'user-data': () => ({ touches: /^cloudInit/ }),
  nic: () => ({ touches: /^nics/ }),
  image: () => ({ touches: /^disks/, destroys: /^disk 1$/ }),
  'disk-size': () => ({ touches: /^disks/ }),
  'add-disk': () => ({ touches: /^disks/ }),
  'remove-disk': (slot) => ({ touches: DISKS, destroys: new RegExp(`^disk ${slot}$`) }),
  volume: (volume) => ({ sets: { [`volume ${volume.split(':')[0]}`]: 'yes' } }),
  'remove-volume': (volume) => ({ sets: { [`volume ${volume}`]: '' } }),
  every: (every) => ({ sets: { 'protect.every': every }, touches: ofRule('keep') }),
  keep: (keep) => ({ sets: { 'protect.keep': keep }, touches: ofRule() }),
  off: () => ({ sets: { 'protect.every': '' }, touches: ofRule('keep') }),
  rpo(rpo) {
    if (rpo !== '0' && rpo !== 'off') return { sets: { 'protect.age': rpo }, touches: ofRule('replicas') }
    return { sets: { 'protect.standby': rpo === '0' ? 'yes' : '' }, touches: ofRule() }
  },
  replica: () => ({ touches: ofRule('replicas', 'age') }),
  'remote-rpo': (rpo) => ({ sets: { 'protect.age': rpo }, touches: ofRule('replicas') }),
  'no-replicas': () => ({ sets: { 'protect.replicas': '' }, touches: ofRule('age') }),
  'no-standby': () => ({ sets: { 'protect.standby': '' }, touches: ofRule() }),
  inherit: () => ({ touches: ofRule() }),
  default: () => ({ touches: /^protect\./ }),
  'no-backups': () => ({ touches: /^(protect\.|backup )/ }),
  none: () => ({ touches: /^(protect\.|backup )/ }),
  failover: (failover) => ({ sets: { failover } }),
}

function changed(args: Args): Meaning {
  const parts = Object.entries(FLAGS).flatMap(([name, meaning]) => {
    const value = args.flag(name)
    return value === undefined ? [] : meaning(value)
  })
  const all = parts.reduce<Meaning>(
    (sum, part) => ({ ...part, ...sum, sets: { ...sum.sets, ...part.sets } }),
    {
      about: first(args),
      isLasting: args.flag('queue') !== undefined,
    },
  )
  const touched = parts.flatMap(({ touches }) => touches?.source ?? [])
  return touched.length === 0 ? all : { ...all, touches: new RegExp(touched.join('|')) }
}

const MEANINGS: Readonly<Record<string, (args: Args) => Meaning>> = {
  'vm start': ({ flag, rest }) => ({
    about: rest,
    sets: { wanted: 'running' },
    forces: flag('force') !== undefined,
  }),
  'vm restart': ({ rest }) => ({ about: rest, sets: { wanted: 'running' } }),
  'vm stop': ({ rest }) => ({ about: rest, sets: { wanted: 'stopped' } }),
  'vm pause': ({ rest }) => ({ about: rest }),
  'vm set': changed,
  'vm protect': (args) => ({ ...changed(args), about: args.rest }),
  'vm rule add': (args) => ({ about: first(args), touches: /^nics/ }),
  'vm seal': (args) => ({ about: first(args), touches: /^cloudInit/ }),
  'vm rename': (args) => ({ about: first(args), sets: { name: args.rest[1] ?? '' } }),
  'vm move': ({ rest }) => ({ about: rest, touches: /^host/ }),
  'vm copy': (args) => ({ about: first(args) }),
  'vm delete': ({ flag, rest }) => ({
    about: rest,
    sets: { exists: '' },
    touches: ALL,
    destroys: /^(disk|snapshot|history)/,
    forces: flag('force') !== undefined,
    // After a forced deletion, the VM's volumes continue from the standby's copy, which may be older.
    goesBack: flag('force') !== undefined,
  }),
  'vm undelete': ({ rest }) => ({
    about: rest,
    sets: { exists: 'yes', wanted: 'stopped' },
    // The VM takes back the volumes that its deletion has freed, and loses the devices that another VM holds.
    touches: /^(disks|volume |devices)/,
  }),
  'vm purge': ({ rest }) => ({ about: rest, destroys: /^(disk|snapshot|history)/ }),
  'vm snapshot create': ({ rest }) => ({ about: rest[0]?.split(',') ?? [] }),
  'vm snapshot restore': (args) => restore(first(args), args),
  'vm snapshot delete': (args) => ({
    about: first(args),
    destroys: new RegExp(`^snapshot ${args.rest[1]}$`),
  }),
  'vm restore': (args) => restore(first(args), args),
  'vm replica delete': (args) => ({ about: first(args) }),
  'vm backup': ({ flag, rest }) => {
    const every = flag('off') ?? flag('every')
    return {
      about: rest,
      ...(every !== undefined && { sets: { [`backup ${flag('to')}`]: every }, touches: ofRule() }),
    }
  },
  'backup restore': (args) => restore(args.rest.slice(1), args),
  // The command creates the VMs that the mesh lacks, barred until its last step, and changes no other.
  'site restore': () => ({
    about: ({ spec }) => spec.barred?.startsWith('it was restored') === true,
    restores: true,
    touches: /^(barred|wanted)$/,
  }),
  'site release': () => ({
    about: ({ spec }) => spec.barred?.includes('in the old mesh') === true,
    touches: /^(barred|wanted)$/,
  }),
  'backup prune': ({ rest }) => ({ about: rest.slice(1), destroys: /^backups/ }),
  'vm failover': ({ flag, rest }) => ({
    about: rest.length > 0 ? rest : lastSeenOn(flag('host')),
    // The command acts as `site recover` for one VM if its site is silent. orders.ts records that once it happens.
    touches: new RegExp(`^host|${HARDWARE.source}`),
    goesBack: true,
    forces: true,
  }),
  'site recover': ({ flag, rest }) =>
    flag('drill') === undefined
      ? { about: atSite(rest[0]), touches: ALL, goesBack: true, forces: true }
      : { about: [] },
  'site evacuate': ({ flag, rest }) => ({
    about: atSite(rest[0]),
    touches: /^(host|name)/,
    isLasting: flag('detach') !== undefined,
  }),
  // The checkers do not follow where each VM came from, so any VM outside the site may return to it.
  'site return': ({ flag, rest }) => ({
    about: (vm) => vm.site !== rest[0],
    touches: /^(host|name)/,
    isLasting: flag('detach') !== undefined,
  }),
  // A token with `--replaces` takes effect later, when the spare joins.
  'token create': ({ flag }) =>
    flag('replaces') === undefined
      ? { about: [] }
      : {
          about: lastSeenOn(flag('replaces')),
          touches: ALL,
          goesBack: true,
          forces: true,
          isLasting: true,
          destroys: /^disk/,
        },
  'volume delete': ({ rest }) => ({ about: () => true, destroys: new RegExp(`^volume (.*/)?${rest[0]}$`) }),
  'volume undelete': () => ({ about: [] }),
  'peer drain': ({ flag, rest }) => ({
    about: flag('move-back') === undefined ? hostNamed(rest[0]) : () => true,
    touches: /^host/,
  }),
  'peer sleep': ({ rest }) => ({ about: besideHost(rest[0]), touches: /^host/ }),
  rebalance: balanced,
  'policy apply': balanced,
  'fleet rollback': rollout,
  'fleet reset': takenByFleet,
  'fleet adopt': takenByFleet,
}

export function meaningOf(
  words: readonly string[],
  stdin = '{}',
): Meaning & Args & { readonly command: string } {
  const command = Object.keys(MEANINGS).find((name) => `${words.join(' ')} `.startsWith(`${name} `))
  const after = words.slice(command?.split(' ').length ?? 2)
  const flagsAt = after.findIndex((word) => word.startsWith('-'))
  const args: Args = {
    rest: flagsAt < 0 ? after : after.slice(0, flagsAt),
    flag: (name) =>
      words.includes(`--${name}`)
        ? (words[words.indexOf(`--${name}`) + 1] ?? '').replace(/^-.*/, '')
        : undefined,
  }
  const meaning = words[0] === 'apply' ? applied(stdin) : MEANINGS[command ?? '']?.(args)
  if (args.flag('dry-run') !== undefined) return { ...args, command: 'dry run', about: [] }
  return { ...args, command: command ?? words.slice(0, 2).join(' '), about: [], ...meaning }
}

function applied(stdin: string): Meaning {
  const { host, name, services, site, vm } = JSON.parse(stdin) as Record<string, unknown>
  if (isMap(services))
    return {
      about: ({ spec }) => spec.stack === name,
      touches: /^(?!exists|name|host$)/,
      destroys: /^disk 1$/,
    }
  if (typeof host === 'object') return { about: [] }
  return typeof vm === 'string'
    ? { about: [`${String(site)}/${vm}`], touches: /^(?!exists|name|host)/ }
    : rollout()
}
