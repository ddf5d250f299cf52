/** Signs of life of real guests: `wait --for booted`, drills, and fleets without checks. The Debian guest has no agent. */
import '../own-network.ts'
import { execFileSync } from 'node:child_process'
import { copyFileSync, truncateSync, writeFileSync } from 'node:fs'
import { join } from 'node:path'
import ava, { type ExecutionContext } from 'ava'
import type { FleetStatus } from '../../node/rpc/operations/rollouts.ts'
import { importGuest } from '../e2e/guests.ts'
import { Mesh, must, type Peer, type Ran, until } from '../e2e/support.ts'
import { online } from '../guest/online.ts'
import { serverImage, smallImage } from '../guest/server-image.ts'
import { busyboxImage } from '../lab/container-images.ts'
import { useOwnGroups } from '../lab/control-groups.ts'

const STEP_MS = 20 * 60_000
/** The root file system of the Debian server begins here. */
const ROOT_AT_MIB = 193
const NO_AGENT = 'systemctl mask --now qemu-guest-agent'

const mesh = new Mesh()
const file = (name: string): string => join(mesh.folder, name)
let quay: Peer

const test = (title: string, run: (t: ExecutionContext) => Promise<void>): void =>
  ava.serial(title, (t) => (t.timeout(2 * STEP_MS), run(t)))
const type = (line: string, input = ''): Promise<Ran> =>
  mesh.godwit(quay, line.split(' '), { input, limitMs: STEP_MS })
async function run(line: string): Promise<string> {
  const { err, out } = must(await type(line))
  return err + out
}

ava.before(async (t) => {
  t.timeout(STEP_MS)
  useOwnGroups()
  const share = execFileSync(...online(join(import.meta.dirname, '../guest/ovmf.sh'), ['ovmf']), {
    encoding: 'utf8',
  })
  const overlay = `mount -t overlay firmware -o lowerdir=${share.trim()}:/usr/share /usr/share && exec "$@"`
  const prefix = ['unshare', '--mount', 'sh', '-c', overlay, 'sh']
  quay = await mesh.peer('quay', 'harbour', { driver: 'tcg', memoryMiB: 2048, prefix })
  await mesh.form(quay, await mesh.peer('mast', 'hill', { driver: 'tcg', memoryMiB: 2048 }))
  writeFileSync(file('dead.raw'), Buffer.alloc(1024 ** 2, 1))
  truncateSync(file('dead.raw'), 16 * 1024 ** 2)
  await run(`image import dead ${file('dead.raw')} --format raw`)
  await run(`image import box ${busyboxImage(file('box.tar'))}`)
})
ava.after.always(() => mesh.close())

test('a disk that the firmware cannot boot fails within a minute, also in a drill', async (t) => {
  for (const firmware of ['uefi', 'bios']) {
    await run(`vm create ${firmware} --image dead --memory 128MiB --firmware ${firmware} --host quay`)
    t.regex(
      (await type(`wait ${firmware} --for booted --timeout 1m`)).err,
      /its firmware finds nothing to boot/,
    )
  }
  await run(`vm backup bios --to ${file('backups')} --plain`)
  const drilled = await type(`backup drill ${file('backups')} bios --plain`)
  t.is(drilled.code, 1)
  t.regex(drilled.err, /its firmware finds nothing to boot/)
  await until('the problem', async () => /failed its drill/.test((await type('status')).out))
  await run('vm delete bios uefi --force --yes')
})

test('a disk with a partition table and no boot loader fails within a minute', async (t) => {
  writeFileSync(file('table.raw'), Buffer.concat([Buffer.alloc(510), Buffer.from([0x55, 0xaa])]))
  truncateSync(file('table.raw'), 16 * 1024 ** 2)
  await run(`image import table ${file('table.raw')} --format raw`)
  await run('vm create table --image table --memory 128MiB --firmware bios --host quay')
  t.regex((await type('wait table --for booted --timeout 1m')).err, /its firmware finds nothing to boot/)
  await run('vm delete table --force --yes')
})

test('the small Linux and a container need no setting', async (t) => {
  await run(`image import small ${await smallImage()} --format raw`)
  await run('vm create small --image small --memory 128MiB --host quay')
  await run('run box --image box --memory 64MiB --disk-size 32MiB --host quay')
  t.regex(await run('wait box --for booted'), /has booted: its process stays up/)
  t.regex(await run('wait small --for booted'), /has booted: its agent answers/)
  await importGuest(mesh, quay, 'tiny')
  await run('vm create tiny --image tiny --memory 32MiB --host quay')
  t.regex(await run('wait tiny --for booted'), /has booted: its kernel reports/)
  await run('vm delete small box tiny --force --yes')
})

/** Applies a revision of a fleet without checks, and waits for its rollout. */
const apply = (fleet: string, vm: object): Promise<Ran> =>
  type(
    'apply -f - --wait --yes',
    JSON.stringify({ fleet, sites: ['harbour', 'hill'], vm, update: { waves: [1, '100%'] } }),
  )

/** Expects that a revision fails at the first site, which goes back to the first revision. */
async function staysAtFirstSite(t: ExecutionContext, name: string, vm: object, why: RegExp): Promise<void> {
  const { code, err } = await apply(name, vm)
  t.is(code, 1, err)
  t.regex(err, why)
  t.like(await mesh.ask<FleetStatus>(quay, 'fleet.status', { name }), { state: 'failed', stable: 1 })
  await until(
    'both sites to run the first revision',
    async () => {
      const { sites } = await mesh.ask<FleetStatus>(quay, 'fleet.status', { name })
      return sites.every(({ revision, state }) => revision === 1 && state === 'current')
    },
    STEP_MS,
  )
}

test('a container that exits does not get past the first site', async (t) => {
  const box = (...command: string[]): object => ({
    memory: 64,
    runtime: 'container',
    disks: [{ image: 'box', replace: true }],
    container: { command },
  })
  must(await apply('box', box('sleep', '99999')))
  await staysAtFirstSite(t, 'box', box('sh', '-c', 'sleep 3; exit 1'), /has failed at harbour/)
})

const server = (image: string, more: object = {}, ...commands: string[]): object => ({
  memory: 512,
  disks: [{ image, replace: true }],
  cloudInit: { userData: `#cloud-config\n${JSON.stringify({ bootcmd: [NO_AGENT, ...commands], ...more })}` },
})

test('a Debian guest without an agent is seen to boot', async (t) => {
  await run(`image import debian ${await serverImage()}`)
  must(await apply('till', server('debian')))
  t.regex(await run('wait harbour/till --for booted'), /has booted: its kernel reports its use of memory/)
})

test('no bad image gets past the first site', async (t) => {
  copyFileSync(await serverImage(), file('rootless.qcow2'))
  execFileSync('qemu-io', ['-c', `write -qz ${ROOT_AT_MIB}M 1M`, file('rootless.qcow2')])
  await run(`image import rootless ${file('rootless.qcow2')}`)
  await staysAtFirstSite(t, 'till', server('dead'), /its firmware finds nothing to boot/)
  await staysAtFirstSite(
    t,
    'till',
    server('debian', {}, 'echo c >/proc/sysrq-trigger'),
    /its kernel has panicked/,
  )
  await staysAtFirstSite(t, 'till', server('rootless'), /initramfs|gives no sign of life/)
})

test('a good image that reboots once is rolled out', async (t) => {
  const once = 'test -e /var/rebooted || { touch /var/rebooted; sync; reboot -f; }'
  const { code, err } = await apply('till', server('debian', {}, once))
  t.is(code, 0, err)
})
