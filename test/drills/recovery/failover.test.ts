/** A VM with automatic failover on two real hosts, with a third peer that only votes: its peer crashes, hangs, and loses its host. */
import { open } from 'node:fs/promises'
import { join } from 'node:path'
import test from 'ava'
import { isAlive, isStopped, signalProcess } from '../../../node/base/processes.ts'
import { machineFolder, type Processes, readProcesses } from '../../../node/drivers/common/machine-folder.ts'
import { poll } from '../../../node/drivers/common/waits.ts'
import type { VmView } from '../../../node/rpc/views.ts'
import { LEASE_MS } from '../../../protocols/limits.ts'
import { counted, createGuest, importGuest, newest, printed, vmNamed } from '../../e2e/guests.ts'
import { Mesh, must, type Peer, until } from '../../e2e/support.ts'
import { heartbeats } from '../../guest/guest.ts'

/** For the watcher and this test to get a CPU. */
const LATE_MS = 500

const mesh = new Mesh()
let vm: VmView
let host: Peer
let standby: Peer

test.before('a guest counts, and is armed', async () => {
  const crane = await mesh.peer('crane', 'harbour', { driver: 'tcg' })
  const quay = await mesh.peer('quay', 'harbour', { driver: 'tcg' })
  const voter = await mesh.peer('buoy', 'harbour', { driver: 'none' })
  await mesh.form(crane, quay, voter)
  await importGuest(mesh, crane, 'guest')
  vm = await createGuest(mesh, crane, 'counter', 'guest')
  ;[host, standby] = vm.host === crane.name ? [crane, quay] : [quay, crane]
  must(await mesh.godwit(host, ['vm', 'protect', 'counter', '--rpo', '0']))
  must(await mesh.godwit(host, ['vm', 'set', 'counter', '--failover', 'automatic']))
  await armed()
})
test.after.always(() => mesh.close())

test.serial('a peer that is killed and starts again freezes nothing', async (t) => {
  const { guest } = await processesOn(host)
  const sinceMs = performance.now()
  await mesh.kill(host)
  const wasFrozen = poll(2 * LEASE_MS, () => isStopped(guest))
  // Without its peer the guest still writes to both hosts.
  await counted(host, vm.id, newest(host, vm.id) + 3)
  await mesh.up(host)
  const back = `the peer was ready after ${Math.round(performance.now() - sinceMs)} ms; it has 5 s for its first renewal`
  t.log(back)
  t.false(await wasFrozen, back)
  await armed()
  t.deepEqual((await processesOn(host)).guest, guest)
  await counted(host, vm.id, newest(host, vm.id) + 3)
})

test.serial('a standby whose peer is killed takes writes meanwhile', async (t) => {
  const { guest } = await processesOn(host)
  await mesh.kill(standby)
  await counted(host, vm.id, newest(host, vm.id) + 3)
  await mesh.up(standby)
  await armed()
  t.deepEqual((await processesOn(host)).guest, guest)
})

test.serial('a host that loses power loses its VM and no write, and returns as the standby', async (t) => {
  const lost = host
  const { keeper } = await processesOn(host)
  const sinceMs = performance.now()
  await Promise.all([signalProcess(keeper, 'SIGKILL'), mesh.kill(lost)])
  const count = await takenOver()
  t.log(`the guest counted again after ${Math.round(performance.now() - sinceMs)} ms`)
  t.true(count >= newest(lost, vm.id), `it went on from ${count}, and had printed ${newest(lost, vm.id)}`)
  await mesh.up(lost)
  await armed()
})

test.serial(
  'the guest of a peer that hangs is frozen before it is taken, and ends when that peer goes on',
  async (t) => {
    const hung = host
    const { guest } = await processesOn(host)
    const sinceMs = performance.now()
    hung.process?.kill('SIGSTOP')
    t.true(await poll(LEASE_MS + LATE_MS, () => isStopped(guest)))
    t.log(`it was frozen after ${Math.round(performance.now() - sinceMs)} ms`)
    // The peer deletes the log when it finds its VM elsewhere.
    await using log = await open(machineFolder(join(hung.folder, 'machines'), vm.id).serialLog)
    const frozenAt = newest(hung, vm.id)
    const isTaken = async (): Promise<boolean> =>
      (await vmNamed(mesh, standby, 'counter'))?.host === standby.name
    await until('counter to be taken', isTaken)
    t.true(await isStopped(guest))
    // Both peers share this machine, where no guest starts beside another one of its VM (guest-start.ts).
    const taken = takenOver()
    hung.process?.kill('SIGCONT')
    t.true((await taken) >= frozenAt)
    await armed()
    t.false(await isAlive(guest))
    t.is(heartbeats((await log.readFile('latin1')).split('\n').slice(0, -1)).at(-1)?.count, frozenAt)
  },
)

/** Swaps the roles. @returns The count that the guest found on its disk at the standby. */
async function takenOver(): Promise<number> {
  const boots = (): number[] =>
    printed(standby, vm.id).flatMap(({ count, kind }) => (kind === 'boot' ? [count] : []))
  const before = boots().length
  await until(`counter to boot on ${standby.name}`, () => boots().length > before)
  const count = boots().at(-1) ?? -1
  await counted(standby, vm.id, count + 1)
  ;[host, standby] = [standby, host]
  return count
}

async function armed(): Promise<void> {
  let view: VmView | undefined
  const isArmed = async (): Promise<boolean> => {
    view = await vmNamed(mesh, host, 'counter')
    const isPlaced = view?.host === host.name && view.state === 'running'
    return isPlaced && view?.copy?.state === 'armed' && view.copy.at.endsWith(standby.name)
  }
  await until('counter to be armed', isArmed).catch((error: Error) => {
    throw new Error(`${error.message}: ${view?.state} on ${view?.host}, ${JSON.stringify(view?.copy)}`)
  })
}

async function processesOn({ folder, name }: Peer): Promise<Processes> {
  const processes = await readProcesses(machineFolder(join(folder, 'machines'), vm.id))
  if (processes === undefined) throw new Error(`${name} has no guest`)
  return processes
}
