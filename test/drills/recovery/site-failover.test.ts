/** A VM with `failover: site` on three real sites: faults that must not disturb it, the loss of its site, and its return. By the command line. */
import { join } from 'node:path'
import { setTimeout as sleep } from 'node:timers/promises'
import test, { type ExecutionContext } from 'ava'
import { isAlive, isStopped } from '../../../node/base/processes.ts'
import { type Processes, readProcesses } from '../../../node/drivers/common/machine-folder.ts'
import { poll } from '../../../node/drivers/common/waits.ts'
import type { PointView } from '../../../node/rpc/operations/points.ts'
import type { ProblemView } from '../../../node/rpc/views.ts'
import { SITE_LEASE_DISARM_MS, SITE_TAKE_MS, SITE_TAKE_OVERDUE_MS } from '../../../protocols/limits.ts'
import { counted, newest } from '../../e2e/guests.ts'
import { must, type Peer, until } from '../../e2e/support.ts'
import { FROZEN_MS, type Loss, LOST_MS_MAX, ThreeSites } from '../../faults/failover/three-sites.ts'
import { keepLogs } from '../../faults/kept-logs.ts'
import { BURST_MIB } from '../../guest/boot-sector.ts'
import { readCounter } from '../../guest/guest.ts'

const MIB = 1024 ** 2
const TEST_MS = 600_000
const FIRST_TICK_MS_MAX = 50_000
/** A fault that led to a freeze or a takeover would have done so within this time. */
const WATCH_MS = SITE_TAKE_MS + 5_000

const drill = process.getuid?.() === 0 ? test.serial : test.serial.skip

let sites: ThreeSites
let crane: Peer
let mast: Peer
let loss: Loss
let hasFailed = false

test.before('a guest counts at harbour', async () => {
  sites = await ThreeSites.open()
  crane = sites.peer('crane')
  mast = sites.peer('mast')
})
test.afterEach.always((t) => void (hasFailed ||= !t.passed))
test.after.always(async (t) => {
  if (sites === undefined) return
  if (hasFailed) t.log(`logs: ${keepLogs(sites.mesh)}`)
  await sites.close()
})

drill('the command states its price, and returns when the VM is armed', async (t) => {
  t.timeout(TEST_MS)
  const said = await typed(t, crane, 'vm protect web --replica hill --rpo 30s --failover site')
  t.regex(
    said,
    /frozen 30 s after its site is cut off[^]*up to its rpo \(30s\) and 30 s more[^]*web is armed/,
  )
  t.is((await sites.view(crane))?.siteFailover?.state, 'armed')
  t.regex(await typed(t, crane, 'vm show web'), /armed, \S*mast takes it over/)
})

drill('a kill -9 and a prompt restart of either peer neither freezes nor moves the guest', async (t) => {
  t.timeout(TEST_MS)
  for (const peer of [crane, mast])
    await checkUndisturbed(t, async () => {
      const killedMs = performance.now()
      await sites.mesh.kill(peer)
      await sites.mesh.up(peer)
      t.log(`${peer.name} was ready ${Math.round(performance.now() - killedMs)} ms after the kill`)
    })
})

drill('the loss of only the holder disarms the VM, and does not freeze the guest', async (t) => {
  t.timeout(TEST_MS)
  await checkUndisturbed(t, () => sites.lab.down('hill'))
  t.is((await sites.view(crane))?.siteFailover?.state, 'unarmed')
  await typed(t, crane, 'status')
  await sites.lab.up('hill')
  await typed(t, crane, 'wait web --for armed --timeout 5m')
})

drill('a holder whose disk is full, or almost full, disarms the VM before its replica is late', async (t) => {
  t.timeout(TEST_MS)
  await typed(t, crane, 'vm protect web --rpo 10m')
  for (const leftMiB of [0, 16]) {
    await checkUndisturbed(t, () => sites.fillDisk(mast, leftMiB))
    const mark = (await sites.view(crane))?.siteFailover
    const status = await typed(t, crane, 'status')
    sites.makeRoom(mast)
    t.like(mark, { state: 'unarmed', cause: { code: 'disk-full' } })
    t.regex(status, /web at harbour is not armed[^]*less than 256 MiB free/)
  }
  await sites.armed()
  await typed(t, crane, 'vm protect web --rpo 30s')
})

drill('a site that is cut off freezes the guest and says why, and the holder starts it', async (t) => {
  t.timeout(TEST_MS)
  const roles = await sites.armed()
  await sites.writePastMerge(roles)
  const { guest } = await processesOn(crane)
  loss = await sites.lose(roles, 'cut off', 2_500)
  await sites.takenOver(loss)
  const takeover = sites.measure(loss)
  t.log(takeover)
  t.true(await isStopped(guest))
  t.true(takeover.lastTickMs >= FROZEN_MS.least && takeover.lastTickMs <= FROZEN_MS.most)
  t.true(takeover.firstTickMs <= FIRST_TICK_MS_MAX)
  t.true(takeover.lostMs <= LOST_MS_MAX)
  t.regex(
    await typed(t, crane, 'status'),
    /web at harbour waits for the mesh[^]*may\s+have\s+taken\s+it\s+over/,
  )
  t.regex(await typed(t, mast, 'status'), /harbour\s+has\s+stopped\s+renewing\s+the\s+lease/)
})

drill('the old site ends its guest, keeps the lost writes, and becomes the holder', async (t) => {
  t.timeout(TEST_MS)
  const { guest } = await processesOn(crane)
  const lastCount = newest(crane, sites.id)
  t.deepEqual(await sites.bringBack(loss), { host: mast, holder: crane })
  t.false(await isAlive(guest))
  t.false(sites.measure(loss).isDoubleRun)
  let kept: PointView | undefined
  await until('the old disks to be a recovery point', async () => {
    const { points } = await sites.mesh.ask<{ points: PointView[] }>(crane, 'point.list', { name: sites.id })
    kept = points.find(({ cause }) => cause === 'kept')
    return kept !== undefined
  })
  await typed(t, crane, 'vm points web')
  const folder = join(sites.mesh.folder, 'kept')
  await typed(t, crane, `vm export web ${folder} --point ${kept?.id} --format raw`)
  const keptCount = await readCounter(join(folder, 'disk0.raw'))
  // The guest stores a count before it prints it, and may have been frozen in between.
  t.true([lastCount, lastCount + 1].includes(keptCount), `${keptCount} is kept, and ${lastCount} was printed`)
  t.true(keptCount > (sites.tally.lives.at(-1)?.boot.count ?? Infinity))
  await typed(t, mast, 'status')
})

drill('site return sends only what has changed, and the VM is armed at home again', async (t) => {
  t.timeout(TEST_MS)
  const receivedBytes = async (): Promise<number> => (await sites.lab.stats())['harbour']?.in.bytes ?? NaN
  t.like(await sites.view(mast), { host: 'mast', state: 'running' })
  const least = newest(mast, sites.id)
  const before = await receivedBytes()
  await typed(t, mast, 'site return harbour')
  const bytes = (await receivedBytes()) - before
  t.log(`harbour has received ${bytes} bytes; the disk has ${BURST_MIB} MiB of data`)
  t.true(bytes < (BURST_MIB / 10) * MIB)
  // The serial log at harbour may still end with the counts of the old guest.
  await counted(crane, sites.id, Math.max(least, newest(crane, sites.id)) + 2)
  await typed(t, crane, 'wait web --for armed --timeout 5m')
  t.like(await sites.view(crane), { host: 'crane', state: 'running', siteFailover: { state: 'armed' } })
})

drill('a site that is cut off cannot end the failover, and says that the VM is still armed', async (t) => {
  t.timeout(TEST_MS)
  loss = await sites.lose(await sites.armed(), 'cut off', 0)
  const { code, err } = await sites.mesh.godwit(crane, 'vm protect web --failover manual --yes'.split(' '))
  t.log(err)
  t.is(code, 4)
  t.regex(err, /web is still armed/)
  await sites.takenOver(loss)
  t.deepEqual(await sites.bringBack(loss), { host: mast, holder: crane })
  t.false(sites.measure(loss).isDoubleRun)
})

drill('a holder that has lost its room says why, and starts the VM when it has room again', async (t) => {
  t.timeout(TEST_MS)
  loss = await sites.lose(await sites.armed(), 'powered off', 0)
  // A holder that lacks the room disarms the VM, unless it has already noticed that the renewals have stopped.
  await sleep(SITE_LEASE_DISARM_MS + 1_000)
  await typed(t, crane, 'vm create filler --host crane --image base --memory 2GiB --cpus 1')
  const isOverdue = async (): Promise<boolean> =>
    (await sites.mesh.ask<ProblemView[]>(crane, 'problems')).some(({ kind }) => kind === 'overdue-takeover')
  await until('the takeover to be overdue', isOverdue, SITE_TAKE_OVERDUE_MS + WATCH_MS)
  t.regex(
    await typed(t, crane, 'status'),
    /web at hill has not been taken over[^]*failed\s+to\s+start[^]*memory/,
  )
  await typed(t, crane, 'vm delete filler --force --yes')
  await sites.takenOver(loss)
  t.false(await isOverdue())
  t.deepEqual(await sites.bringBack(loss), { host: crane, holder: mast })
  t.false(sites.measure(loss).isDoubleRun)
})

/** Types a command, and returns all that it prints. Only `status` may fail, because its exit status reports problems. */
async function typed(t: ExecutionContext, at: Peer, line: string): Promise<string> {
  const ran = await sites.mesh.godwit(at, line.split(' '), { limitMs: TEST_MS })
  t.log(`${at.name}$ godwit ${line}\n${ran.err}${ran.out}`)
  if (line !== 'status') must(ran)
  return ran.err + ran.out
}

/** Checks that the armed guest at harbour runs on as the same process after a fault, and that no other guest boots. */
async function checkUndisturbed(t: ExecutionContext, fault: () => Promise<void>): Promise<void> {
  await sites.armed()
  const { guest } = await processesOn(crane)
  const [wasFrozen] = await Promise.all([poll(WATCH_MS, () => isStopped(guest)), fault()])
  t.false(wasFrozen)
  await sites.counted(3)
  t.deepEqual((await processesOn(crane)).guest, guest)
  t.is(sites.tally.lives.length, 1)
}

const processesOn = async (peer: Peer): Promise<Processes> =>
  (await readProcesses(sites.folderOn(peer))) as Processes
