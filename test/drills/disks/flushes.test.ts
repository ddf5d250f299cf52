/** What a flushed first write to an overlay costs on a file system of its own, and what a power cut in the middle of it leaves. It needs root. */
import { execFileSync, spawnSync } from 'node:child_process'
import { mkdirSync, readFileSync, truncateSync, writeFileSync } from 'node:fs'
import { basename, join, relative } from 'node:path'
import test, { type ExecutionContext } from 'ava'
import { overlayNode } from '../../../node/drivers/qemu/layouts/parts.ts'
import { HeldHost, KIB, MIB, type Write } from '../../node/drivers/qemu/held-host.ts'
import { vmNumber } from '../../node/drivers/qemu/machines.ts'
import { noise } from '../../noise.ts'
import { folderOf } from '../../storage/folder.ts'

const VM = vmNumber(1)
const DISK_BYTES = 48 * MIB
const BLOCK = 4 * KIB
const FLUSH_BYTES_MAX = 40 * KIB
const MKFS = { ext4: ['mkfs.ext4', '-q', '-b', '4096'], xfs: ['mkfs.xfs', '-q'] }

const run = (...argv: string[]): string => execFileSync(argv[0] ?? '', argv.slice(1), { encoding: 'utf8' })

function mount(t: ExecutionContext, device: string): string {
  const folder = `${device}.mounted`
  mkdirSync(folder)
  run('mount', '-o', 'loop', device, folder)
  t.teardown(() => void run('umount', '--lazy', folder))
  return folder
}

async function hostOn(t: ExecutionContext, system: keyof typeof MKFS, content: Buffer) {
  t.timeout(300_000)
  const root = await folderOf(t)
  const device = join(root, 'device')
  writeFileSync(device, '')
  truncateSync(device, 1024 * MIB)
  run(...MKFS[system], device)
  const folder = mount(t, device)
  const host = await HeldHost.open(join(folder, 'host'), { scratch: join(root, 'scratch') })
  t.teardown(() => host.close())
  return { device, folder, host, image: await host.import(content) }
}

for (const system of ['ext4', 'xfs'] as const)
  test.serial(`a flushed first write costs little on ${system}, also after a merge`, async (t) => {
    const { folder, host, image } = await hostOn(t, system, noise(DISK_BYTES, 1))
    const counters = `/sys/class/block/${basename(run('findmnt', '-no', 'SOURCE', folder).trim())}/stat`
    const deviceBytes = (): number => Number(readFileSync(counters, 'utf8').trim().split(/ +/)[6]) * 512
    // Each goes to a cluster of its own.
    const writes = Array.from({ length: 100 }, (_, n): Write => ({
      at: n * 384 * KIB,
      bytes: BLOCK,
      seed: n,
    }))
    const measure = async (when: string): Promise<void> => {
      run('sync', '-f', folder)
      const before = deviceBytes()
      for (const write of writes) await host.write(VM, [write])
      const bytes = (deviceBytes() - before) / writes.length
      t.log(`${when}: ${(bytes / KIB).toFixed(1)} KiB`)
      t.true(bytes <= FLUSH_BYTES_MAX, when)
    }
    await host.start(VM, image)
    await measure('in the first overlay')
    await host.write(VM, [{ at: 0, bytes: 40 * MIB, seed: 2 }])
    t.is(await host.merge(VM), 1)
    await measure('after a merge')
  })

test.serial(
  'a block has its old or its new content after a power cut in the middle of a flush',
  async (t) => {
    const old = 17
    const fresh = 34
    const { device, folder, host, image } = await hostOn(t, 'ext4', Buffer.alloc(4 * MIB, old))
    const path = await host.prepare(VM, image)
    run('sync', '-f', folder)
    const file = { driver: 'blkdebug', image: { driver: 'file', filename: path } }
    // QEMU is killed when it has written the table, and before it has synced that.
    const commands = [
      `write -P ${fresh} 0 4k`,
      'break flush_to_disk cut',
      `aio_write -f -P ${fresh} 1M 4k`,
      'wait_break cut',
      'sigraise 9',
    ].flatMap((command) => ['-c', command])
    const disk = `json:${JSON.stringify(overlayNode('disk0', file))}`
    t.is(spawnSync('qemu-io', ['-t', 'none', ...commands, disk], { timeout: 60_000 }).signal, 'SIGKILL')

    // The device lacks what the file system has not written yet.
    run('cp', '--sparse=always', device, `${device}.cut`)
    const left = join(mount(t, `${device}.cut`), relative(folder, path))
    run('qemu-img', 'convert', '-O', 'raw', left, `${device}.raw`)
    const content = readFileSync(`${device}.raw`)
    const has = (at: number, byte: number): boolean =>
      content.subarray(at, at + BLOCK).equals(Buffer.alloc(BLOCK, byte))
    t.true(has(0, fresh))
    t.true(has(MIB, old) || has(MIB, fresh))
  },
)
