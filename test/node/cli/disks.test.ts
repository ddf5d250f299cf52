/** The sizes that `vm set` takes for disks, and what a failed `vm export` says and leaves. */
import { existsSync, mkdtempSync, rmSync, writeFileSync } from 'node:fs'
import { tmpdir } from 'node:os'
import { join } from 'node:path'
import test from 'ava'
import { failed, ok } from '../../../protocols/outcome.ts'
import { jobView, served, spec, type, vmView } from './support.ts'

const folder = mkdtempSync(join(tmpdir(), 'godwit-disks-'))
test.after.always(() => rmSync(folder, { recursive: true, force: true }))

test('a disk grows by an amount, also one that has the size of its image', async (t) => {
  const disks = [{ image: 'debian-12' }, { slot: 3, sizeMiB: 512 }]
  const shown = { vm: vmView, spec: { ...spec, disks } }
  const peer = await served({
    'vm.show': (_: unknown, call: number) =>
      ok(call === 1 ? { ...shown, diskSizesMiB: [2_048, 512] } : shown),
  })
  t.teardown(peer.end)
  const set = (flags: string) => type(peer, `vm set web ${flags}`.split(' '))
  t.is((await set('--disk-size +1GiB --disk-size 3=+0.5G')).exit, 0)
  t.like(peer.peer.asked.at(-1)?.params, { changes: { disks: [{ size: '3072MiB' }, { size: '1024MiB' }] } })
  t.regex((await set('--disk-size +1GiB')).stderr, /does not tell the size of that disk/)
  t.regex((await set('--disk-size 3=+much')).stderr, /write an amount/)
  t.regex((await set('--disk-size 3=+10')).stderr, /write a unit, as in \+10GiB/)
  t.regex((await set('--add-disk 20')).stderr, /write a unit, as in 20GiB/)
  t.is(peer.peer.asked.filter(({ method }) => method === 'vm.set').length, 1)
})

test('a failed export removes what its peer was writing, and says which disk lacks room', async (t) => {
  const to = join(folder, 'web')
  const peer = await served({
    'point.contents': { spec: JSON.stringify(spec), variables: '' },
    'point.export'(params: unknown, call: number) {
      const { path } = params as { path: string }
      writeFileSync(`${path}.123-4.partial`, 'half')
      return call === 1 ? ok({ job: jobView.id }) : failed({ code: 'DISK_FULL', path })
    },
    'job.show': { ...jobView, state: 'failed', error: 'interrupted by a restart' },
  })
  t.teardown(peer.end)
  const exported = () => type(peer, ['vm', 'export', 'web', to, '--point', 'first'])
  t.regex((await exported()).stderr, /interrupted by a restart/)
  t.false(existsSync(to))
  t.regex(
    (await exported()).stderr,
    /disk0\.qcow2 is full\n {2}try: the same command with a folder that has more room/,
  )
  writeFileSync(to, '')
  t.regex((await exported()).stderr, /web is a file: name a new folder/)
})

test('an export that has skipped damaged blocks keeps its files, lists the blocks, and exits with 7', async (t) => {
  const to = join(folder, 'damaged')
  const peer = await served({
    'point.contents': { spec: JSON.stringify(spec), variables: '' },
    'job.show': { ...jobView, state: 'done', result: { damaged: '8192+4096' } },
  })
  t.teardown(peer.end)
  const words = ['vm', 'export', 'web', to, '--point', 'first', '--skip-damaged', '-q', '-o', 'json']
  const { exit, stderr, stdout } = await type(peer, words)
  t.is(exit, 7)
  t.like(peer.peer.asked.find(({ method }) => method === 'point.export')?.params, { skipDamaged: true })
  t.like(JSON.parse(stdout), { item: { damaged: [{ disk: 0, offset: 8_192, length: 4_096 }] } })
  t.regex(stderr, /disk 0 is damaged at offset 8192, length 4096/)
  t.true(existsSync(join(to, 'vm.yaml')))
})

test('a missing file is named once', async (t) => {
  const peer = await served()
  t.teardown(peer.end)
  const key = join(folder, 'none.pub')
  const { stderr } = await type(peer, ['vm', 'create', 'web', '--image', 'debian-12', '--ssh-key', key])
  t.is(stderr, `godwit: ${key}: no such file or directory\n`)
})
