/** What the rows of the tables are made of: one thing that is done to a VM, and what the VM must be afterwards. */
import { isDeepStrictEqual } from 'node:util'
import type { JobView, VmView } from '../../node/rpc/views.ts'
import type { VmSpec } from '../../node/vm/spec/spec.ts'
import { hardwareOf, type Picture } from './picture.ts'
import { HOME, type Order, peersOf, type Ran, siteOf, type Stage } from './stage.ts'
import {
  GAP,
  MIB,
  plainly,
  slotCount,
  slotted,
  type SlottedDisk,
  type SpecDisk,
} from '../../node/vm/disk-slots.ts'

export type Scene = {
  readonly stage: Stage
  /** As it was before this step. */
  readonly before: Picture
  /** Its host when the case began. */
  readonly home: string
  /** Types at the place of the case. */
  type(this: void, ...words: string[]): Promise<Ran>
  /** Does something while the peer of the VM's host is down. */
  whileDown<T>(this: void, signal: 'SIGTERM' | 'SIGKILL', run: () => Promise<T>): Promise<T>
}

export type Step = {
  readonly name: string
  /** @returns The command whose exit status counts. */
  run(scene: Scene): Promise<Ran | void>
  /** The VM after exit status 0. Values that may be any are taken from `now`. */
  after(this: void, before: Picture, now: Picture, home: string): Picture
  /** Whether the command must fail. Every other must succeed. */
  fails?(before: Picture): boolean
  /** The VM after a failure; as before by default. */
  afterFailure?(before: Picture, now: Picture): Picture
}

type Change = (before: Picture, now: Picture) => Picture

/** A command that ends a guest or destroys something needs the site, because it may be typed at another one. */
const fullName = ({ vm }: Picture): string => `${vm.site}/${vm.name}`
const same: Change = (before) => before
const isOff = ({ machine }: Picture): boolean => machine === undefined
const isPinned = ({ spec }: Picture): boolean => spec.policy === 'pinned'

const withState = (picture: Picture, state: VmView['state']): Picture => ({
  ...picture,
  vm: { ...picture.vm, state },
  machine: picture.machine && { ...picture.machine, isCounting: state === 'running' },
})

const off: Change = (before) => ({
  ...before,
  vm: { ...before.vm, state: 'stopped', wanted: 'stopped' },
  machine: undefined,
})

/** A start gives the guest the machine of its spec. */
const booted: Change = (before, now) => {
  const spec = hardwareOf(before.spec)
  const { devices = [] } = (isDeepStrictEqual(spec, before.machine?.spec) ? before : now).machine ?? {}
  return {
    ...before,
    vm: { ...before.vm, state: 'running', wanted: 'running' },
    machine: { spec, devices, isCounting: true, userData: before.userData },
    boots: before.boots + 1,
  }
}

/** A pause lasts until an operator ends it. Sleep is the guest's own, and ends with its memory. */
const stateAfterBoot = ({ vm }: Picture): VmView['state'] => (vm.state === 'paused' ? 'paused' : 'running')

const resumed: Change = (before) => withState(before, 'running')
const started: Change = (before, now) => (isOff(before) ? booted(before, now) : resumed(before, now))

/** Either is right. */
const oneOf =
  (first: Change, second: Change): Change =>
  (before, now) => {
    const one = first(before, now)
    return one.vm.wanted === now.vm.wanted && one.vm.state === now.vm.state ? one : second(before, now)
  }

// Power

const command = (verb: string, ...flags: string[]): Pick<Step, 'name' | 'run'> => ({
  name: ['vm', verb, ...flags].join(' '),
  run: ({ before, type }) => type('vm', verb, fullName(before), ...flags),
})

export const stop: Step = { ...command('stop'), after: off }
export const kill: Step = {
  ...command('stop', '--kill'),
  // Windows boots from SATA, where the firmware through which the test guest writes never flushes. A power cut may lose such writes.
  after: (before, now) => ({
    ...off(before, now),
    ...(before.spec.os === 'windows' && { count: now.count }),
  }),
}
/** A deletion ends the guest as a kill does. */
export const deleteAndUndelete: Step = {
  ...kill,
  name: 'vm delete, vm undelete',
  async run({ before, type }) {
    const ran = await type('vm', 'delete', fullName(before), '--yes')
    return ran.code === 0 ? type('vm', 'undelete', fullName(before)) : ran
  },
}
export const start: Step = { ...command('start'), after: started }
export const restart: Step = { ...command('restart'), after: booted }
export const resume: Step = { ...command('resume'), fails: isOff, after: resumed }
export const pause: Step = {
  ...command('pause'),
  fails: isOff,
  after: (before) => withState(before, 'paused'),
}
export const reset: Step = {
  ...command('reset'),
  fails: isOff,
  after: (before) => ({ ...withState(before, 'running'), boots: before.boots + 1 }),
}

const ordered = (order: Order, after: Change): Step => ({
  name: `the guest is told to ${order}`,
  run: ({ before, stage }) => stage.order(before.vm.id, order),
  after,
})
export const fallAsleep = ordered('sleep', (before) => withState(before, 'asleep'))
export const shutDownFromInside = ordered('shut down', off)

// Changes of the spec

const withSpec = (before: Picture, changes: Partial<VmSpec>): Picture => {
  const spec = { ...before.spec, ...changes }
  const { cpus, memoryMiB, name } = spec
  return { ...before, spec, vm: { ...before.vm, cpus, memoryMiB, name } }
}

export const setMemory: Step = {
  name: 'vm set --memory',
  run: ({ before: { spec }, type }) => type('vm', 'set', spec.name, '--memory', `${spec.memoryMiB + 16}MiB`),
  after: (before) => withSpec(before, { memoryMiB: before.spec.memoryMiB + 16 }),
}

export const set = (flags: readonly string[], changes: Partial<VmSpec>): Step => ({
  ...command('set', ...flags),
  after: (before) => withSpec(before, changes),
})

export const protect: Step = {
  ...command('protect', '--keep', '9d', '--yes'),
  after: (before) =>
    withSpec(before, { protect: { ...(before.spec.protect ?? { inherit: true }), keep: '9d' } }),
}

/** Changes one disk, and restarts the guest. `change` returns the flags, the slot, and the disk that is in it afterwards. */
const diskChange = (
  name: string,
  change: (disks: SlottedDisk[]) => [flags: string[], slot: number, disk?: SpecDisk],
): Step => ({
  name,
  async run({ before, type }) {
    const ran = await type('vm', 'set', fullName(before), ...change(slotted(before.spec))[0])
    return ran.code === 0 ? type('vm', 'restart', fullName(before)) : ran
  },
  after(before, now) {
    const own = slotted(before.spec)
    const [, slot, disk] = change(own)
    const all = [...own.filter((each) => each.slot !== slot), ...(disk ? [{ ...disk, slot }] : [])]
    const after = booted(withSpec(before, { disks: plainly(all.toSorted((a, b) => a.slot - b.slot)) }), now)
    const bytes = disk?.sizeMiB === undefined ? GAP.bytes : disk.sizeMiB * MIB
    const content = now.disks[slot]?.startsWith(`${bytes} bytes`) ? now.disks[slot] : `${bytes} bytes`
    return { ...after, disks: before.disks.toSpliced(slot, slot < slotCount(own) ? 1 : 0, content ?? '') }
  },
})

/** The size by which these steps know the disk of their trait. */
export const GROWING_MIB = 3
export const LEAVING_MIB = 5
const slotOfSize = (disks: SlottedDisk[], size: number): number =>
  disks.find(({ sizeMiB }) => sizeMiB === size)?.slot ?? -1

export const growDisk = diskChange('vm set --disk-size', (disks) => {
  const slot = slotOfSize(disks, GROWING_MIB)
  return [['--disk-size', `${slot}=4MiB`], slot, { sizeMiB: 4 }]
})
export const addDisk = diskChange('vm set --add-disk', (disks) => [
  ['--add-disk', '1MiB'],
  slotCount(disks),
  { sizeMiB: 1 },
])
export const removeDisk = diskChange('vm set --remove-disk', (disks) => {
  const slot = slotOfSize(disks, LEAVING_MIB)
  return [['--remove-disk', String(slot), '--yes'], slot]
})

export const rename: Step = {
  name: 'vm rename',
  run: ({ before: { spec }, type }) => type('vm', 'rename', spec.name, `new-${spec.name}`),
  after: (before) => ({
    ...withSpec(before, { name: `new-${before.spec.name}` }),
    neighbourDependsOn: before.neighbourDependsOn?.map((name) => `new-${name}`),
  }),
}

// Recovery points

export const snapshot: Step = {
  name: 'vm snapshot create',
  run: ({ before, type }) => type('vm', 'snapshot', 'create', before.vm.name, 'saved'),
  after: same,
}

const isGeneration = (device: string): boolean => device.includes('vmgenid')

/** Any other id tells the guest that its disks have gone back. */
const withNewGeneration: Change = ({ machine, ...before }, now) => {
  const renewed = (old: string): string =>
    now.machine?.devices.find((device) => isGeneration(device) && device !== old) ?? 'a new vmgenid'
  const devices = machine?.devices.map((device) => (isGeneration(device) ? renewed(device) : device)) ?? []
  return { ...before, machine: machine && { ...machine, devices } }
}

/** Follows `snapshot` and `setMemory`, which it undoes. */
export const restore: Step = {
  name: 'vm snapshot restore',
  run: ({ before, type }) => type('vm', 'snapshot', 'restore', fullName(before), 'saved', '--yes'),
  after(before, now) {
    const earlier = { ...withSpec(before, { memoryMiB: before.spec.memoryMiB - 16 }), count: now.count }
    return isOff(before) ? earlier : booted(withNewGeneration(earlier, now), now)
  },
}

// Moves

export type Mode = 'live' | 'warm' | 'cold' | 'auto'
/** The word after `--to`. */
type Target = (before: Picture, home: string) => string

export const nextHost: Target = (_, home) => peersOf(HOME).find((peer) => peer > home) ?? `${HOME}-1`
export const back: Target = (_, home) => home

/** The guest arrives as it was, unless it is powered off for the move. */
function moved(before: Picture, now: Picture, to: string, mode: Mode): Picture {
  const { host: from } = before.vm
  const hosts = peersOf(to).length === 0 ? [to] : peersOf(to).filter((peer) => peer !== from)
  const host = hosts.find((each) => each === now.vm.host) ?? hosts.join(' or ')
  const there = { ...before, hosts: [host], vm: { ...before.vm, host, site: siteOf(hosts[0] ?? '') } }
  return mode === 'cold' && !isOff(before) ? withState(booted(there, now), stateAfterBoot(before)) : there
}

const moveWords = ({ before, home }: Scene, to: Target, mode: Mode): string[] =>
  ['vm', 'move', before.vm.name, '--to', to(before, home)].concat(mode === 'auto' ? [] : ['--mode', mode])

export const move = (to: Target, mode: Mode): Step => ({
  name: `vm move --mode ${mode}`,
  async run(scene) {
    const ran = await scene.type(...moveWords(scene, to, mode), '-o', 'json')
    if (ran.code !== 0 || mode === 'auto' || isOff(scene.before)) return ran
    const said = (JSON.parse(ran.out) as { item: JobView }).item.result['mode']
    if (said !== mode) throw new Error(`the job says that its mode was ${said}`)
    return ran
  },
  fails: isPinned,
  after: (before, now, home) => moved(before, now, to(before, home), mode),
})

export const planMove = (to: Target): Step => ({
  name: 'vm move --dry-run',
  run: (scene) => scene.type(...moveWords(scene, to, 'auto'), '--dry-run'),
  fails: isPinned,
  after: same,
})

/** The move has sent its data, and waits for hours that are half a day away. `meanwhile` is done before the cancel. */
export const cancelMove = (to: Target, meanwhile?: Step): Step => ({
  name: `vm move --cutover-window, ${meanwhile ? `${meanwhile.name}, ` : ''}job cancel`,
  async run(scene) {
    const { before, stage, type } = scene
    const hour = (later: number): string => `${String((stage.hourOfDay() + later) % 24).padStart(2, '0')}:00`
    const window = ['--cutover-window', `${hour(12)}-${hour(13)}`]
    const begun = await type(...moveWords(scene, to, 'auto'), ...window, '--detach')
    if (begun.code !== 0) return begun
    await stage.until('the move to wait', async () => (await jobOf(stage, before))?.phase === 'waiting')
    const ran = await meanwhile?.run(scene)
    const cancelled = await type('job', 'cancel', begun.out.trim())
    return ran?.code ? ran : cancelled
  },
  fails: isPinned,
  after: meanwhile?.after ?? same,
})

/** The command follows the move to its end, or says how to. */
export const moveWhilePeerDies = (to: Target): Step => ({
  name: 'vm move, and its peer is killed',
  async run(scene) {
    const { before, stage, type, whileDown } = scene
    let isOver = false
    const moving = type(...moveWords(scene, to, 'auto'), '--bwlimit', '8Mbit').finally(() => (isOver = true))
    await stage.until('the move to begin', async () => isOver || (await jobOf(stage, before)) !== undefined)
    await whileDown('SIGKILL', async () => {})
    const ran = await moving
    const job = /godwit (?:--peer \S+ )?job watch ([\w/-]+)/.exec(ran.err)?.[1]
    return ran.code === 0 || job === undefined ? ran : type('job', 'watch', job)
  },
  fails: isPinned,
  after: (before, now, home) => moved(before, now, to(before, home), 'auto'),
})

async function jobOf(stage: Stage, { vm }: Picture): Promise<JobView | undefined> {
  const jobs = await stage.ask<JobView[]>(vm.host, 'job.list', {})
  return jobs.ok
    ? jobs.value.find(({ state, subject }) => state === 'running' && subject === vm.name)
    : undefined
}

/** Without `to`, into the other hosts of its site. */
export const drain = (to?: string): Step => ({
  name: 'peer drain --move-vms',
  async run({ before: { vm }, type }) {
    const ran = await type('peer', 'drain', vm.host, '--move-vms', ...(to === undefined ? [] : ['--to', to]))
    const undone = await type('peer', 'drain', vm.host, '--undo')
    return undone.code === 0 ? ran : undone
  },
  fails: isPinned,
  after: (before, now) => moved(before, now, to ?? before.vm.site, 'auto'),
})

export const drainAndMoveBack = (to: string): Step => ({
  name: 'peer drain --undo --move-back',
  async run({ before: { vm }, type }) {
    const ran = await type('peer', 'drain', vm.host, '--move-vms', '--to', to)
    const undone = await type('peer', 'drain', vm.host, '--undo', '--move-back')
    return undone.code === 0 ? ran : undone
  },
  fails: isPinned,
  after: (before, now) => moved(before, now, before.vm.host, 'auto'),
})

export const evacuate = (to: string): Step => ({
  name: 'site evacuate',
  run: ({ type }) => type('site', 'evacuate', HOME, '--to', to),
  fails: isPinned,
  after: (before, now) => moved(before, now, to, 'auto'),
})

/** A pinned VM has never left. */
export const returnHome: Step = {
  name: 'site return',
  run: ({ type }) => type('site', 'return', HOME),
  after: (before, now, home) => (isPinned(before) ? before : moved(before, now, home, 'auto')),
}

/** A rule against its host gives the plan a step. Pinned, it stays, and the plan says so. */
export const rebalance: Step = {
  name: 'rebalance',
  async run({ before, type }) {
    const { host, name, site } = before.vm
    if (!isPinned(before)) await type('vm', 'set', name, '--require', `host != ${host}`)
    return type('rebalance', '--site', site, '--cold')
  },
  after(before, now) {
    if (isPinned(before)) return before
    const placement = { ...before.spec.placement, require: [`host != ${before.vm.host}`] }
    return moved(withSpec(before, { placement }), now, before.vm.site, 'auto')
  },
}

/** Beside a name that no VM has, so that the command is a batch, and this VM its only move. */
export const moveInBatch = (to: Target): Step => ({
  name: 'vm move of several VMs',
  async run(scene) {
    const ran = await scene.type(...moveWords(scene, to, 'auto').toSpliced(3, 0, 'no-such-vm'))
    if (ran.code === 0 || !/The moves are job/.test(ran.err))
      throw new Error(`no plan that fails: ${ran.err}`)
    return ran.code === 7 ? { ...ran, code: 0 } : ran
  },
  fails: isPinned,
  after: (before, now, home) => moved(before, now, to(before, home), 'auto'),
})

// Its peer

export const restartPeer = (signal: 'SIGTERM' | 'SIGKILL'): Step => ({
  name: `${signal} to its peer`,
  run: ({ whileDown }) => whileDown(signal, async () => {}),
  after: same,
})

/** The command cannot confirm its effect. It may be recorded, and performed when the peer is back. */
export const whilePeerIsDown = (verb: 'start' | 'stop'): Step => ({
  name: `vm ${verb} while its peer is down`,
  run: ({ before, type, whileDown }) =>
    whileDown('SIGKILL', () => type('vm', verb, fullName(before), '--timeout', '5s')),
  fails: () => true,
  after: same,
  afterFailure: oneOf(same, verb === 'start' ? started : off),
})
