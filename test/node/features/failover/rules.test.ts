/** Orders of events that random faults seldom meet, on the model of simulator/leases/. Its checker runs after every event. */
import assert from 'node:assert/strict'
import test from 'ava'
import { isNeedless } from '../../../../node/features/failover/pairing/standby-rules.ts'
import type { SiteState } from '../../../../node/state/site.ts'
import { restoreFolder, unplug } from '../../../../simulator/leases/faults.ts'
import type { Machine } from '../../../../simulator/leases/machine.ts'
import { whyUnwell } from '../../../../simulator/leases/scenario.ts'
import { Site } from '../../../../simulator/leases/site.ts'
import { VM } from '../../../../simulator/leases/vm.ts'
import { World } from '../../../../simulator/world.ts'

type Stage = { site: Site; host: Machine; standby: Machine; witness: Machine; run: (ms: number) => void }

function armed(): Stage {
  const site = new Site(new World(1), 2, () => {})
  const [host, standby, witness] = site.machines as [Machine, Machine, Machine]
  const run = (ms: number): void => site.world.run(site.world.nowMs + ms, () => site.truth.check())
  run(10_000)
  assert.equal(whyUnwell(site), undefined)
  return { site, host, standby, witness, run }
}

function restoreVm({ host, site }: Stage): void {
  const { disks, epoch, spec } = site.logs.record
  const origin = { id: '01ARZ3NDEKTSV4RRFFQ69G5FAV', lineage: [] }
  host.peer?.propose({ kind: 'vm-restore', vm: VM.id, epoch, spec, disks, origin }, () => {})
}

const AUTOMATIC = { isAutomatic: true, preferred: [] }

const CASES: Record<string, (stage: Stage) => void> = {
  "the standby's folder is restored while its copy stays open": ({ site, standby }) =>
    restoreFolder(standby, site)?.(),

  'the VM is restored in a recovered log before its lease is waived'(stage) {
    const { host, run, site } = stage
    const heal = unplug(host)
    host.kill()
    site.logs.recover(host, host.log.states.at(-1) as SiteState)
    host.start()
    run(2_000)
    restoreVm(stage)
    run(1_000)
    heal()
  },

  "the host's folder is restored with a lease from before the VM's epoch"(stage) {
    const putBack = restoreFolder(stage.host, stage.site)
    restoreVm(stage)
    stage.run(500)
    putBack?.()
  },

  "terms that arm arrive after the host's folder was restored"({ host, run, site, witness }) {
    site.wish = { ...AUTOMATIC, isAutomatic: false }
    run(2_000)
    const { pair } = site.logs.record
    assert(pair?.state === 'synced')
    restoreFolder(host, site)?.()
    // The host has caught up with a log that lacks those terms, and is cut off before it proposes its own.
    run(2)
    host.lagsUntilMs = 0
    host.isReplaced = false
    host.peer?.apply()
    const heal = unplug(host)
    run(5_000)
    witness.peer?.propose(
      { kind: 'pair-set', vm: VM.id, ...pair, n: pair.n + 1, state: 'armed', reserves: true },
      () => {},
    )
    host.driver.end()
    run(20_000)
    heal()
    site.wish = AUTOMATIC
  },

  'the driver is slow to end a link that is wanted again'({ host, run }) {
    host.driver.unpairMs = 15_000
    host.peer?.host.whileAlone(VM.id, 'its disks are changed', () => {})
    run(15_000)
    const heal = unplug(host)
    run(20_000)
    heal()
    host.driver.unpairMs = 0
  },
}

for (const [title, happen] of Object.entries(CASES))
  test(`a VM is armed again when ${title}`, (t) => {
    const stage = armed()
    happen(stage)
    stage.run(40_000)
    t.is(whyUnwell(stage.site), undefined)
  })

test('a copy stays while its standby has a grant that the log has lost', (t) => {
  const { site, standby } = armed()
  const { record } = site.logs
  assert(record.pair)
  const { standby: _, ...pair } = record.pair
  const sight = {
    self: standby.id,
    site: {},
    index: 0,
    note: undefined,
    copy: '',
    silentMs: 0,
    ledMs: 60_000,
  }
  const isDeleted = (hasGrant: boolean): boolean =>
    isNeedless({ ...sight, record: { ...record, pair }, hasGrant }, false)
  t.deepEqual([isDeleted(true), isDeleted(false)], [false, true])
})

for (const age of ['a note from before the lease', 'no note'])
  test(`a host with a restored log and ${age} leaves the VM to the standby that has taken it`, (t) => {
    const { host, run, site, standby } = armed()
    site.wish = { ...AUTOMATIC, isAutomatic: false }
    run(3_000)
    const putBack = restoreFolder(host, site)
    site.wish = AUTOMATIC
    run(10_000)
    const heal = unplug(host)
    putBack?.()
    host.kill()
    if (age === 'no note') host.records.clear()
    site.logs.recover(host, host.log.states[0] as SiteState)
    host.start()
    run(40_000)
    t.deepEqual([host.driver.runs, standby.driver.runs], [false, true])
    heal()
    run(60_000)
    t.is(whyUnwell(site), undefined)
  })
