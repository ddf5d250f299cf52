/** The probe of a data folder, on real file systems that turn read-only or run out of blocks or inodes. */
import { execFileSync, spawnSync } from 'node:child_process'
import { mkdirSync, mkdtempSync, rmSync, writeFileSync } from 'node:fs'
import { tmpdir } from 'node:os'
import { join } from 'node:path'
import test from 'ava'
import { fileFailure } from '../../storage/files/system/durable.ts'
import { probeDataFolder } from '../../storage/files/system/write-probe.ts'

const INODES = 8

for (const inside of ['.', 'disks'])
  test(`the probe fails for as long as the file system at ${inside} cannot be written`, async (t) => {
    const folder = mkdtempSync(join(tmpdir(), 'godwit-probe-'))
    t.teardown(() => rmSync(folder, { recursive: true }))
    const disk = join(folder, inside)
    mkdirSync(disk, { recursive: true })
    if (
      spawnSync('mount', ['-t', 'tmpfs', '-o', `size=1m,nr_inodes=${INODES}`, 'godwit', disk]).status !== 0
    ) {
      t.log('SKIPPED: this test needs the right to mount a file system')
      return t.notThrowsAsync(probeDataFolder(folder, false))
    }
    t.teardown(() => void execFileSync('umount', [disk]))
    await probeDataFolder(folder, true)

    execFileSync('mount', ['-o', 'remount,ro', disk])
    await t.throwsAsync(probeDataFolder(folder, false), { message: /read-only/ })
    execFileSync('mount', ['-o', 'remount,rw', disk])
    await probeDataFolder(folder, true)

    t.throws(() => writeFileSync(join(disk, 'filler'), Buffer.alloc(2 * 1024 ** 2)))
    await t.throwsAsync(probeDataFolder(folder, false), { message: /is full/ })
    rmSync(join(disk, 'filler'))
    await probeDataFolder(folder, true)

    t.throws(() => {
      for (let file = 0; file < INODES; file++) writeFileSync(join(disk, String(file)), '')
    })
    await t.throwsAsync(probeDataFolder(folder, false), { message: /has run out of inodes/ })
    t.like(fileFailure({ code: 'ENOSPC' }, join(disk, 'more')), { code: 'DISK_FULL', lacksInodes: true })
  })
