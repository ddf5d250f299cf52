/** The guard that keeps the peers of tests from public registries. `echo` stands in for skopeo. */
import { spawnSync } from 'node:child_process'
import { mkdtempSync, rmSync, symlinkSync } from 'node:fs'
import { tmpdir } from 'node:os'
import { join } from 'node:path'
import test from 'ava'
import { GUARDS } from '../e2e/support.ts'

test("skopeo runs only for a test's own registry", (t) => {
  const folder = mkdtempSync(join(tmpdir(), 'godwit-guard-'))
  t.teardown(() => rmSync(folder, { recursive: true }))
  symlinkSync('/bin/echo', join(folder, 'skopeo'))
  const inspect = (source: string) =>
    spawnSync('skopeo', ['inspect', source], { env: { PATH: `${GUARDS}:${folder}` }, encoding: 'utf8' })
  t.like(inspect('docker://127.0.0.1:5000/app'), {
    status: 0,
    stdout: 'inspect docker://127.0.0.1:5000/app\n',
  })
  t.like(inspect('docker://registry.invalid/app'), { status: 1, stdout: '' })
})
