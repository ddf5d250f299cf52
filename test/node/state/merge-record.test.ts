/** A record's version, and its merge with a log that was recovered. Whole peers: test/simulations/chain/. */
import { isDeepStrictEqual } from 'node:util'
import test from 'ava'
import { endingNothing } from '../../../node/state/commands.ts'
import { loggedRecord, mergeRecords, type WholeRecord } from '../../../node/state/merge-record.ts'
import { generationOf, recovered } from '../../../node/state/recovery.ts'
import { SITE, type SiteCommand } from '../../../node/state/site-machine.ts'
import type { SiteState } from '../../../node/state/site.ts'
import { FEATURE_LEVEL } from '../../../protocols/features.ts'
import { RECORD_COUNTERS_MAX } from '../../../protocols/limits.ts'
import { must } from '../../../protocols/outcome.ts'
import { joinVersions, partsAhead, raiseVersion } from '../../../protocols/record-version.ts'
import { recordOf } from '../../../protocols/vm-record.ts'
import { World } from '../../../simulator/world.ts'
import { fc, testProp } from '../../properties.ts'
import { PEERS, randomCommand } from '../../upgrade/random-commands.ts'

const vm = 'harbour1-01J00000000000000000000001'
const SPEC = { name: 'db', cpus: 1, memoryMiB: 64, disks: [{ sizeMiB: 1 }], labels: {} }

class Log {
  readonly state: SiteState

  constructor(state?: SiteState) {
    this.state = structuredClone(state) ?? SITE.empty()
    if (state !== undefined) return
    for (const id of PEERS)
      this.apply({
        kind: 'host-commit',
        id,
        name: id,
        cpus: 64,
        memoryMiB: 9_999,
        diskBytes: 2 ** 40,
        driver: 'tcg',
        labels: {},
      })
    this.apply({
      kind: 'vm-create',
      vm,
      name: 'db',
      spec: JSON.stringify(SPEC),
      disks: [],
      host: PEERS[0]!,
      wanted: 'running',
    })
  }

  get record(): WholeRecord {
    return { version: [], ...loggedRecord(this.state, this.state.vms[vm]!) }
  }

  /** The keys of the spec, beside the wanted state. */
  get values() {
    const { deleting, spec, wanted } = this.record
    return { ...(JSON.parse(spec) as object), wanted, deleting }
  }

  apply(command: SiteCommand): this {
    must(SITE.apply(this.state, SITE.command.decode(SITE.command.encode(command))))
    return this
  }

  set(changes: object): this {
    return this.apply({
      kind: 'vm-spec',
      vm,
      name: 'db',
      spec: JSON.stringify({ ...JSON.parse(this.record.spec), ...changes }),
    })
  }

  want(wanted: 'running' | 'stopped'): this {
    return this.apply({ kind: 'vm-want', vm, wanted, kill: false })
  }

  moveTo(host: string): this {
    return this.apply({ kind: 'vm-migrated', vm, host, epoch: this.record.epoch })
  }

  recover(generation = 5): Log {
    return new Log({ ...this.state, recovery: recovered(generation, PEERS) })
  }

  /** Returns the report of a host that has applied all of another log. */
  reportFrom({ record, state }: Log): SiteCommand {
    const merged = { ...mergeRecords(record, this.record), epoch: record.epoch }
    return {
      kind: 'present-grant',
      generation: generationOf(this.state),
      vm,
      disks: [],
      host: state.vms[vm]!.host,
      ...merged,
    }
  }

  hear(lost: Log): this {
    return this.apply(this.reportFrom(lost))
  }
}

const DISKS = { disks: [{ sizeMiB: 1 }, { sizeMiB: 2 }] }
type Row = [what: string, lost: (log: Log) => Log, later: (log: Log) => Log, result: object]
const ROWS: Row[] = [
  [
    'a lost stop and bar come back',
    (log) => log.want('stopped').set({ barred: 'sold' }),
    (log) => log,
    { wanted: 'stopped', barred: 'sold' },
  ],
  [
    'changes of different keys both stay',
    (log) => log.set({ cpus: 2 }),
    (log) => log.set({ memoryMiB: 128 }),
    { cpus: 2, memoryMiB: 128 },
  ],
  [
    'the later change of one key wins over many lost ones',
    (log) => log.set({ cpus: 2 }).set({ cpus: 3 }),
    (log) => log.set({ cpus: 4 }),
    { cpus: 4 },
  ],
  [
    'a later start wins, although the log has never seen the stop',
    (log) => log.want('stopped'),
    (log) => log.want('running'),
    { wanted: 'running' },
  ],
  [
    'the host keeps the disks that it has changed',
    (log) => log.set(DISKS),
    (log) => log.set({ disks: [{ sizeMiB: 9 }] }),
    DISKS,
  ],
  [
    'a later disk stays if the host has changed none',
    (log) => log.set({ cpus: 2 }),
    (log) => log.set(DISKS),
    DISKS,
  ],
  [
    'a later stop reaches a VM whose move was lost',
    (log) => log.moveTo(PEERS[1]!),
    (log) => log.want('stopped'),
    { wanted: 'stopped' },
  ],
  [
    'a deletion stays',
    (log) => log.apply({ kind: 'vm-delete', vm }),
    (log) => log.want('running'),
    { deleting: true, wanted: 'stopped' },
  ],
  [
    'changes that do not fit together leave the spec of the host',
    (log) => log.set({ firmware: 'uefi', secureBoot: true }),
    (log) => log.set({ firmware: 'bios', barred: 'sold' }),
    { firmware: 'uefi', barred: 'sold' },
  ],
]
for (const [what, lost, later, result] of ROWS)
  test(what, (t) => {
    const old = lost(new Log())
    const log = later(new Log().recover()).hear(old)
    t.like(log.values, result)
    t.is(partsAhead(old.record.version, log.record.version).size, 0)
  })

test('a log takes the changes of a rival with a higher number, and can change them again', (t) => {
  const rival = new Log().recover(9).set({ cpus: 2 })
  const log = new Log().hear(rival)
  t.like(log.values, { cpus: 2 })
  t.like(log.set({ cpus: 3 }).hear(rival).values, { cpus: 3 })
})

test('a log from before there were versions takes the whole record of an upgraded host', (t) => {
  const { version: _, ...logged } = new Log().record
  const held = { ...new Log().set(DISKS).record, version: [] }
  t.deepEqual(mergeRecords(held, logged), held)
})

test('a lost stop comes back as the stop of an operator, which no fleet takes back', (t) => {
  const lost = new Log().apply({ kind: 'vm-want', vm, wanted: 'stopped', kill: false, askedMs: 7 })
  t.like(new Log().recover().hear(lost).record, { wanted: 'stopped', askedMs: 7 })
})

test('a report is refused if the record has changed since its merge', (t) => {
  const log = new Log().recover()
  const report = log.reportFrom(new Log().want('stopped'))
  t.like(SITE.apply(log.set({ cpus: 2 }).state, report), { failure: { code: 'STALE' } })
})

test('an entry that was never committed does not hide the one that was', (t) => {
  const cutOff = new Log()
  endingNothing(SITE).apply(
    cutOff.state,
    { kind: 'vm-want', vm, wanted: 'running', kill: false },
    FEATURE_LEVEL,
    0,
  )
  t.like(cutOff.recover().hear(new Log().want('stopped')).values, { wanted: 'stopped' })
})

test('a full version forgets the oldest generations, and no grant stays ahead of it', (t) => {
  const oldest = raiseVersion([], ['cpus'], 0)
  let version = oldest
  for (let generation = 1; generation <= RECORD_COUNTERS_MAX; generation++)
    version = raiseVersion(version, ['wanted'], generation)
  t.deepEqual(joinVersions(version, oldest), version)
  t.is(partsAhead(oldest, version).size, 0)
})

const changes = fc.array(
  fc.record(
    {
      cpus: fc.integer({ min: 1, max: 3 }),
      barred: fc.constantFrom('a', 'b', undefined),
      autostart: fc.boolean(),
    },
    { requiredKeys: [] },
  ),
  { maxLength: 2 },
)

testProp(
  'the order in which hosts report does not matter, and neither does a repetition',
  [fc.tuple(changes, changes, changes), changes, fc.shuffledSubarray([0, 0, 1, 1, 2, 2], { minLength: 6 })],
  (t, lost, later, order) => {
    const old = new Log()
    const hosts = lost.map(
      (own, at) => new Log(own.reduce((log, each) => log.set(each), old.moveTo(PEERS[at]!)).state),
    )
    const after = (reports: number[]) => {
      const log = later.reduce((next, each) => next.set(each), new Log().recover())
      for (const at of reports) log.hear(hosts[at]!)
      return { ...log.record, spec: log.values }
    }
    t.deepEqual(after(order), after([2]))
  },
)

testProp('no command changes a record without raising its version', [fc.nat()], (t, seed) => {
  const dice = new World(seed).random('commands')
  const { state } = new Log()
  const valueOf = ({ deleting, ...rest }: WholeRecord) => ({
    ...recordOf(rest),
    deleting,
    spec: JSON.parse(rest.spec) as object,
  })
  for (let count = 0; count < 200; count++) {
    let command = { ...randomCommand(dice.pick(Object.keys(SITE.rows)), dice), vm } as SiteCommand
    try {
      command = SITE.command.decode(SITE.command.encode(command))
    } catch {
      continue
    }
    const record = state.vms[vm]
    const before = structuredClone(record)
    SITE.apply(state, command)
    if (record && before && !isDeepStrictEqual(valueOf(before), valueOf(record)))
      t.not(partsAhead(record.version, before.version).size, 0, command.kind)
  }
  t.deepEqual(SITE.state.decode(SITE.state.encode(state)).vms[vm]?.version, state.vms[vm]?.version)
})

test('a deletion becomes no purge when its host has no disks to keep', (t) => {
  const isPurged = (purge: boolean): boolean | undefined => {
    const log = new Log().apply({ kind: 'vm-delete', vm, purge })
    return log.apply({ kind: 'vm-gone', vm, epoch: log.record.epoch }).state.tombstones?.[0]?.isPurged
  }
  t.deepEqual([false, true].map(isPurged), [undefined, true])
})

test('an undelete that a recovered log has lost comes back, wherever that log ends', (t) => {
  const lost = new Log().apply({ kind: 'vm-delete', vm })
  const { epoch } = lost.record
  const whileDeleting = lost.recover()
  const afterwards = lost.apply({ kind: 'vm-gone', vm, epoch, keptMs: 1 }).recover()
  lost.apply({ kind: 'vm-undelete', vm, epoch, host: PEERS[0]! }).want('running')
  t.like(whileDeleting.hear(lost).values, { deleting: false, wanted: 'running' })
  const grant = { vm, disks: [], host: PEERS[0]!, ...lost.record }
  afterwards.apply({ kind: 'present-grant', generation: generationOf(afterwards.state), ...grant })
  t.like(afterwards.values, { deleting: false, wanted: 'running' })
  t.deepEqual([afterwards.state.deletedVms, afterwards.state.tombstones], [[], []])
})
