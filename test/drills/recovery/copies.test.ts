/** A synchronous copy between two real peers, by the command line: its daemon dies and hangs, and the VM's peer restarts. Live moves under TCG need QEMU 10. */
import { execFileSync } from 'node:child_process'
import { readdirSync } from 'node:fs'
import { join } from 'node:path'
import test from 'ava'
import { signalProcess } from '../../../node/base/processes.ts'
import { machineFolder, readProcesses } from '../../../node/drivers/common/machine-folder.ts'
import { counted, createGuest, importGuest, newest, printed, vmNamed } from '../../e2e/guests.ts'
import { Mesh, must, type Peer, until } from '../../e2e/support.ts'
import { useQemu10 } from '../../guest/qemu-10.ts'

useQemu10()
const mesh = new Mesh()
test.after.always(() => mesh.close())

test('a guest outlives the faults of its copy, which catches up and is equal in the end', async (t) => {
  t.timeout(900_000)
  const crane = await mesh.peer('crane', 'harbour', { driver: 'tcg' })
  const spar = await mesh.peer('spar', 'harbour', { driver: 'tcg' })
  await mesh.form(crane, spar)
  await importGuest(mesh, crane, 'guest')
  const { id, host: name } = await createGuest(mesh, crane, 'web', 'guest')
  let [host, standby] = name === 'crane' ? [crane, spar] : [spar, crane]
  const typed = async (line: string): Promise<string> => must(await mesh.godwit(host, line.split(' '))).out
  const processOf = async ({ folder }: Peer, machine: string) =>
    (await readProcesses(machineFolder(join(folder, 'machines'), machine)))?.guest
  const daemon = () => processOf(standby, `${id}.copy`)
  const inSync = async (): Promise<void> => {
    await until('the copy', async () => (await vmNamed(mesh, host, 'web'))?.copy?.state === 'in-sync')
    await counted(host, id, newest(host, id) + 5)
  }

  t.log(await typed('vm protect web --rpo 0'))
  await inSync()

  for (const signal of ['SIGKILL', 'SIGSTOP'] as const) {
    const before = await daemon()
    const beganMs = performance.now()
    if (before === undefined) return t.fail('the copy has no daemon')
    await signalProcess(before, signal)
    await counted(host, id, newest(host, id) + 2)
    t.log(`${signal}: two more counts after ${Math.round(performance.now() - beganMs)} ms`)
    await until('another daemon', async () => ![before.pid, undefined].includes((await daemon())?.pid))
    await inSync()
  }

  const paired = await daemon()
  await typed('vm snapshot create web one')
  await mesh.kill(host)
  await counted(host, id, newest(host, id) + 5)
  await mesh.up(host)
  await inSync()
  t.deepEqual(await daemon(), paired, 'neither has ended the session')
  await typed('vm set web --now --disk-size 80MiB --add-disk 4MiB')
  await until('a larger copy', async () => ![paired?.pid, undefined].includes((await daemon())?.pid))
  await inSync()
  t.is(printed(host, id).filter(({ kind }) => kind === 'boot').length, 1)

  t.regex(await typed(`vm move web --to ${standby.name} --mode live`), /live/)
  ;[host, standby] = [standby, host]
  await until('a copy at its first host', async () => (await daemon()) !== undefined)
  await inSync()
  await typed('vm restart web')
  await inSync()
  await typed('vm pause web')
  const [file] = readdirSync(join(standby.folder, 'disks', 'copies'))
  const disks = [join(host.folder, 'disks', 'vms', id), join(standby.folder, 'disks', 'copies', file ?? '')]
  const compared = execFileSync('qemu-img', [
    'compare',
    '-U',
    ...disks.map((each) => join(each, 'disk0.qcow2')),
  ])
  t.is(String(compared), 'Images are identical.\n')
})
