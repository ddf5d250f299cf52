/**
 * What a VM can have, what can be done to it, and where the command is typed. Every row of one table meets every row of the others
 * (cases.ts). A new feature adds its row here.
 */
import { AWAY, BRIDGE, HOME, LAYOUTS, peersOf, POOL, type Terminal } from './stage.ts'
import * as step from './steps.ts'

export type Trait = {
  /** Keys of its spec. Lists are added to those of other traits. `n` is different for each VM of a mesh. */
  readonly spec?: (n: number, neighbour: string) => object
  /** The spec of another VM, which is created for it. */
  readonly neighbour?: (name: string) => object
  /** Done to it once it runs, in the order of the table. */
  readonly steps?: readonly step.Step[]
  /** A VM has one trait of each. */
  readonly slots?: readonly string[]
  /** It changes what actions do, so another trait has not met an action in a VM with this one. */
  readonly masks?: true
}

const layouts = LAYOUTS.map((machine): [string, Trait] => [
  `layout ${machine}`,
  { slots: ['layout'], spec: () => ({ machine }) },
])

export const TRAITS: Readonly<Record<string, Trait>> = {
  ...Object.fromEntries(layouts),
  'a forward': { spec: (n) => ({ nics: [{ forwards: [`${8_000 + n}:22`] }] }) },
  'a bridge': { spec: () => ({ nics: [{ kind: 'bridge', bridge: BRIDGE }] }) },
  'a network': {
    spec: () => ({ nics: [{ kind: 'network', network: 'shop' }], tags: ['web'], services: ['www'] }),
  },
  'a fixed MAC': { spec: (n) => ({ nics: [{ mac: `52:54:00:00:00:${n.toString(16).padStart(2, '0')}` }] }) },
  UEFI: { slots: ['firmware'], spec: () => ({ firmware: 'uefi', memoryMiB: 128 }) },
  'Windows with a TPM': {
    slots: ['layout'],
    spec: () => ({ os: 'windows', tpm: true, disks: [{ sizeMiB: 2, bus: 'scsi' }] }),
  },
  'a CD': { spec: () => ({ disks: [{ image: 'disc', media: 'cdrom' }] }) },
  'an ejected CD': { spec: () => ({ disks: [{ image: 'disc', media: 'cdrom', ejected: true }] }) },
  'several disks': { spec: () => ({ disks: [{ image: 'data' }, { sizeMiB: 2 }] }) },
  'a volume': { spec: (n) => ({ disks: [{ image: 'data', volume: `v${n}` }] }) },
  'two CPUs and a watchdog': { spec: () => ({ cpus: 2, watchdog: true }) },
  'user data': { spec: (n) => ({ cloudInit: { userData: `#cloud-config\npassword: wörd-${n}\n` } }) },
  'rules of placement': {
    spec: (n) => ({
      placement: {
        require: ['not broken'],
        together: [{ group: `g${n}`, weight: 1 }],
        apart: [{ group: `h${n}`, by: 'site', max: 4 }],
      },
    }),
  },
  'a pool': { spec: () => ({ pool: POOL }) },
  'a project': { spec: () => ({ project: 'retail' }) },
  'no autostart': { spec: () => ({ autostart: false }) },
  'a dependency': {
    slots: ['neighbour'],
    neighbour: () => ({}),
    spec: (_, neighbour) => ({ dependsOn: [neighbour] }),
  },
  'a dependant': { slots: ['neighbour'], neighbour: (name) => ({ dependsOn: [name] }) },
  'a grown disk': { spec: () => ({ disks: [{ sizeMiB: step.GROWING_MIB }] }), steps: [step.growDisk] },
  // Layout 1 keeps the number of its disks.
  'an added disk': { slots: ['layout'], steps: [step.addDisk] },
  'a removed disk': {
    slots: ['layout'],
    spec: () => ({ disks: [{ sizeMiB: step.LEAVING_MIB }, { image: 'data' }] }),
    steps: [step.removeDisk],
  },
  'a pending change': { steps: [step.setMemory] },
  protected: { slots: ['rule'], spec: () => ({ protect: { every: '5s' } }) },
  'a synchronous copy': { slots: ['rule'], spec: () => ({ protect: { rpo: 0 } }) },
  armed: { slots: ['rule'], spec: () => ({ protect: { rpo: 0 }, failover: 'automatic' }) },
  pinned: { masks: true, spec: () => ({ policy: 'pinned' }) },
  paused: { masks: true, slots: ['state'], steps: [step.pause] },
  // Guests of later layouts cannot sleep, nor can the test guest with UEFI.
  asleep: {
    masks: true,
    slots: ['state', 'layout', 'firmware'],
    spec: () => ({ machine: 2 }),
    steps: [step.fallAsleep],
  },
  stopped: { masks: true, slots: ['state'], steps: [step.stop] },
  'shut down from inside': { masks: true, slots: ['state'], steps: [step.shutDownFromInside] },
}

export type Action = {
  readonly steps: readonly step.Step[]
  /** It concerns a whole host, so its VMs take turns. Those of other actions are in the mesh together. */
  readonly isAlone?: true
}

const away = (): string => AWAY

const moves = (['live', 'warm', 'cold', 'auto'] as const).flatMap((mode): [string, Action][] => [
  [
    `${mode} move inside its site, and back`,
    { steps: [step.move(step.nextHost, mode), step.move(step.back, mode)] },
  ],
  [`${mode} move to another site, and back`, { steps: [step.move(away, mode), step.move(step.back, mode)] }],
])

export const ACTIONS: Readonly<Record<string, Action>> = {
  ...Object.fromEntries(moves),
  'batch of moves to another site': { steps: [step.moveInBatch(away)] },
  'move with --dry-run': { steps: [step.planMove(away)] },
  'cancelled move inside its site': { steps: [step.cancelMove(step.nextHost)] },
  'cancelled move to another site': { steps: [step.cancelMove(away)] },
  'stop and start while its move waits': {
    steps: [step.cancelMove(away, step.stop), step.cancelMove(away, step.start)],
  },
  'move whose peer is killed': { isAlone: true, steps: [step.moveWhilePeerDies(away)] },
  drain: { isAlone: true, steps: [step.drain()] },
  'drain to another site': { isAlone: true, steps: [step.drain(AWAY)] },
  'drain, and move back': { isAlone: true, steps: [step.drainAndMoveBack(AWAY)] },
  'evacuation of its site, and return': { isAlone: true, steps: [step.evacuate(AWAY), step.returnHome] },
  'restart of its peer': { isAlone: true, steps: [step.restartPeer('SIGTERM'), step.restartPeer('SIGKILL')] },
  'start and stop while its peer is down': {
    isAlone: true,
    steps: [step.whilePeerIsDown('start'), step.whilePeerIsDown('stop')],
  },
  'set, and restart': {
    steps: [step.setMemory, step.set(['--no-autostart'], { autostart: false }), step.restart],
  },
  'snapshot, set, and restore': { steps: [step.snapshot, step.setMemory, step.restore] },
  'snapshot, delete, undelete, and restore': {
    steps: [step.snapshot, step.setMemory, step.deleteAndUndelete, step.start, step.restore],
  },
  protect: { steps: [step.protect] },
  rebalance: { isAlone: true, steps: [step.rebalance] },
  rename: { steps: [step.rename] },
  'stop and start': { steps: [step.stop, step.start] },
  'start and kill': { steps: [step.start, step.kill] },
  'pause and resume': { steps: [step.pause, step.resume] },
  reset: { steps: [step.reset] },
}

/** Peers that run. `host`: the VM's, which may be down. `leader`: of the group of the first site. */
type Roles = { readonly host: string; readonly leader: string }

const follower = ({ host, leader }: Roles): string =>
  peersOf(HOME).find((peer) => peer !== host && peer !== leader) as string

export const PLACES: Readonly<Record<string, (roles: Roles) => Terminal>> = {
  'its host': ({ host }) => ({ peer: host }),
  'the leader': ({ leader }) => ({ peer: leader }),
  'a follower': (roles) => ({ peer: follower(roles) }),
  'another site': () => ({ peer: peersOf(AWAY).at(-1) as string }),
  'a laptop': (roles) => ({ peer: follower(roles), isRemote: true }),
}
