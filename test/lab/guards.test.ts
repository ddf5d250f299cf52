/** The guards that keep tests from public registries, and from the file systems of the machine that runs them. */
import { spawnSync } from 'node:child_process'
import { mkdirSync, mkdtempSync, rmSync, symlinkSync, writeFileSync } from 'node:fs'
import { tmpdir } from 'node:os'
import { join } from 'node:path'
import test from 'ava'
import { GUARDS } from '../e2e/support.ts'
import { hasLoops } from '../tier.ts'
import { SHUT_DOWN, VolatileDisk } from './volatile-disk.ts'

test("skopeo runs only for a test's own registry", (t) => {
  const folder = mkdtempSync(join(tmpdir(), 'godwit-guard-'))
  t.teardown(() => rmSync(folder, { recursive: true }))
  // `echo` stands in for skopeo.
  symlinkSync('/bin/echo', join(folder, 'skopeo'))
  const inspect = (source: string) =>
    spawnSync('skopeo', ['inspect', source], { env: { PATH: `${GUARDS}:${folder}` }, encoding: 'utf8' })
  t.like(inspect('docker://127.0.0.1:5000/app'), {
    status: 0,
    stdout: 'inspect docker://127.0.0.1:5000/app\n',
  })
  t.like(inspect('docker://registry.invalid/app'), { status: 1, stdout: '' })
})

const withLoops = hasLoops() ? test : test.skip

withLoops('a power cut stops only a file system that is mounted at its folder', async (t) => {
  const folder = mkdtempSync(join(tmpdir(), 'godwit-guard-'))
  // This disk stands in for that of the machine, so that a broken guard does no harm.
  const disk = new VolatileDisk(join(folder, 'disk'))
  t.teardown(() => {
    disk.close()
    rmSync(folder, { recursive: true })
  })
  await disk.make(0.05)
  const unmounted = join(disk.folder, 'unmounted')
  mkdirSync(unmounted)
  const shutDown = (path: string) => spawnSync('perl', ['-e', SHUT_DOWN, path], { encoding: 'utf8' })
  const write = (): void => writeFileSync(join(unmounted, 'file'), 'text')

  t.like(shutDown(unmounted), { stderr: `nothing is mounted at ${unmounted}\n` })
  t.notThrows(write)
  t.is(shutDown(disk.folder).status, 0)
  t.throws(write, { code: 'EIO' })
})
