/**
 * Standbys that release 0.2.0 has merged take their VMs over after the upgrade, although no peer has the images that they were made from.
 * Real processes. `npm run test:upgrade`.
 */
import { randomBytes } from 'node:crypto'
import { existsSync, readdirSync, readFileSync, renameSync, writeFileSync } from 'node:fs'
import { join } from 'node:path'
import { guestsOn, vmNamed } from '../e2e/guests.ts'
import { Mesh, must, type Peer, until } from '../e2e/support.ts'
import { longSerial } from '../tier.ts'
import { FOURTH, launcherOf } from './released.ts'

const MIB = 1024 ** 2
/** More than a merge waits for. */
const WRITTEN_MIB = 36
const WAIT_MS = 240_000

/** At each boot it writes new noise from 1 MiB on, in as many pieces of 32 KiB as the four bytes after it say, and then prints `!`. */
const WRITER =
  'fa31c08ed88ec08ed0bc007cfbfc0f316689c566832e6b7c017234bf0080b900206669ed0d6619006681c55ff36e3c6689e866c1e80f6631e866abe2' +
  'e4be5b7cb80043b280cd13668306637c40ebc4baf803b021eeb00aeef4ebfd10004000008000000008000000000000'

function writerImage(): Buffer {
  const start = Buffer.alloc(MIB)
  start.writeUInt32LE(WRITTEN_MIB * 32, start.write(WRITER, 'hex'))
  start.writeUInt16LE(0xaa55, 510)
  return Buffer.concat([start, randomBytes(MIB)])
}

function bootsOn({ folder }: Peer, vm: string): number {
  const log = join(folder, 'machines', vm, 'serial.log')
  return existsSync(log) ? readFileSync(log, 'latin1').split('!').length - 1 : 0
}

function copyOn({ folder }: Peer, vm: string): string {
  const copies = join(folder, 'disks', 'copies')
  return join(copies, readdirSync(copies).find((name) => name.startsWith(vm)) ?? vm)
}

function hasMerged(peer: Peer, vm: string): boolean {
  const record = join(copyOn(peer, vm), 'disks.json')
  return existsSync(record) && /"state":\s*"merged"/.test(readFileSync(record, 'utf8'))
}

longSerial(
  'standbys that 0.2.0 has merged take over by lease and by force, and their VMs go on',
  async (t) => {
    t.timeout(1_200_000)
    const mesh = new Mesh()
    t.teardown(() => mesh.close())
    const launcher = launcherOf(FOURTH)
    const quay = await mesh.peer('quay', 'harbour', { driver: 'tcg', launcher })
    const crane = await mesh.peer('crane', 'harbour', { driver: 'tcg', launcher })
    const buoy = await mesh.peer('buoy', 'harbour', { driver: 'tcg', launcher })
    await mesh.form(quay, crane, buoy)
    const type = (line: string) => mesh.godwit(quay, line.split(' '))
    const run = async (line: string) => must(await type(line))
    const vm = (name: string) => vmNamed(mesh, quay, name)
    const copyIs = (name: string, state: string) =>
      until(
        `the copy of ${name} to be ${state}`,
        async () => (await vm(name))?.copy?.state === state,
        WAIT_MS,
      )

    const path = join(mesh.folder, 'writer.raw')
    writeFileSync(path, writerImage())
    await run(`image import writer ${path} --format raw`)
    const merged = async (name: string, failover: string, state: string): Promise<string> => {
      await run(`vm create ${name} --image writer --disk-size 64MiB --memory 32MiB --host crane`)
      const id = (await vm(name))?.id ?? ''
      await until(`${name} to write`, () => bootsOn(crane, id) === 1, WAIT_MS)
      const protect = `vm protect ${name} --rpo 0 --failover ${failover} --replica quay --detach`
      await until('the level of copies', async () => (await type(protect)).code === 0)
      await copyIs(name, state)
      await run(`vm reset ${name}`)
      await until(
        `the standby to merge ${name}`,
        () => bootsOn(crane, id) === 2 && hasMerged(quay, id),
        WAIT_MS,
      )
      return id
    }
    const [web, mail] = await Promise.all([
      merged('web', 'automatic', 'armed'),
      merged('mail', 'manual', 'in-sync'),
    ])

    await mesh.upgradeAll()
    await copyIs('web', 'armed')
    await copyIs('mail', 'in-sync')

    // The daemon of the copy has this file open, so the copy stays in sync without it.
    const top = join(copyOn(quay, web), 'disk0.qcow2')
    renameSync(top, `${top}-away`)
    await until(
      'web to be disarmed',
      async () => (await vm('web'))?.copy?.why.includes('disk0.qcow2') === true,
    )
    await copyIs('web', 'in-sync')
    renameSync(`${top}-away`, top)
    await copyIs('web', 'armed')

    const guests = await guestsOn(crane)
    await mesh.kill(crane)
    for (const pid of guests) process.kill(pid, 'SIGKILL')
    await until('web to boot on its standby', () => bootsOn(quay, web) === 1, WAIT_MS)
    await run('vm failover mail --force --yes')
    await until('mail to boot on its standby', () => bootsOn(quay, mail) === 1, WAIT_MS)

    // All that reads the disks of a VM that was taken over must do without the outgrown image too.
    await run('vm protect web --replica buoy --detach')
    await copyIs('web', 'in-sync')
    t.is((await vm('web'))?.copy?.at, 'buoy')
    await run('vm protect mail --rpo off --yes')
    await run('vm snapshot create mail taken')
    await run(`vm backup mail --to ${join(mesh.folder, 'backups')}`)
    await run('vm stop mail --kill')
    await run('vm start mail')
    // This guest ignores its power button, so a cold move could not shut it down.
    await run('vm stop mail --kill')
    await run('vm move mail --to buoy')
    await run('vm start mail')
    // The list is that of quay, which hears of the start a moment after the command has ended.
    await until('quay to list mail as running', async () => (await vm('mail'))?.state === 'running')
    t.like(await vm('mail'), { host: 'buoy' })
  },
)
