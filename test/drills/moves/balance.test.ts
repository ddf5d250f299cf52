/** Real peers and QEMU: a newcomer overloads a host, and the mesh moves one busy guest, once, and says why. */
import { appendFileSync, writeFileSync } from 'node:fs'
import { join } from 'node:path'
import test from 'ava'
import type { JobView, StatusView, VmView } from '../../../node/rpc/views.ts'
import { Mesh, must, until } from '../../e2e/support.ts'
import { buildGuestImage } from '../../guest/guest.ts'
import { useQemu10 } from '../../guest/qemu-10.ts'
import { longSerial } from '../../tier.ts'

const mesh = new Mesh()
test.after.always(() => mesh.close())

longSerial('an overload is recommended against, and then mended', async (t) => {
  t.timeout(900_000)
  useQemu10()
  const quay = await mesh.peer('quay', 'harbour', { cpus: 1, driver: 'tcg', memoryMiB: 2_048 })
  const heron = await mesh.peer('heron', 'harbour', { cpus: 8, driver: 'tcg', memoryMiB: 2_048 })
  const opinion = join(mesh.folder, 'opinion.json')
  const disk = join(mesh.folder, 'disk.raw')
  writeFileSync(opinion, '{"vetoes": [{"host": "heron", "vm": "idle", "why": "no licence"}]}')
  for (const { config } of [quay, heron])
    appendFileSync(config, `placement: { command: [cat, ${opinion}] }\n`)
  await mesh.form(quay, heron)
  const type = async (line: string, input = ''): Promise<string> => {
    const { err, out } = must(await mesh.godwit(heron, line.split(' '), { input }))
    t.log(`godwit ${line}\n${out}${err}`)
    return out
  }
  for (const name of ['idle', 'busy']) {
    await buildGuestImage(disk, {
      bytes: 32 * 1024 ** 2,
      randomBytes: 0,
      seed: 1,
      ...(name === 'busy' && { busy: 'memory' }),
    })
    await type(`image import ${name} ${disk} -q`)
    await type(`vm create ${name} --image ${name} --memory 64MiB --host quay -q`)
  }
  t.regex(await type('vm explain idle'), /no licence/)

  await type('policy apply - --yes', 'lasts: 20s\nthresholds: { move: 15% }\n')
  const problems = async (): Promise<string[]> =>
    (await mesh.ask<StatusView>(heron, 'status')).problems.map(({ kind }) => kind)
  await until('a recommendation', async () => (await problems()).includes('steps-recommended'), 120_000)
  t.regex(await type('status -o wide'), /Move busy from quay to heron, because.*Room: /s)
  t.is((await mesh.godwit(quay, ['plan', '--detailed-exitcode'])).code, 20)
  t.regex(await type('plan --without quay --add-host cpus=2,memory=1GiB'), /idle +quay +new-1/)
  const policy = (await type('policy show')).replace('# mode: recommend', 'mode: auto')
  t.regex(await type('policy test -', 'thresholds: { move: 200% }'), /current +\w+ +1 .*new +\w+ +0 /s)

  await type('policy apply - --yes', policy)
  const jobs = async (): Promise<JobView[]> =>
    (await mesh.ask<JobView[]>(heron, 'job.list')).filter(({ kind }) => kind === 'rebalance')
  await until('the move', async () => (await jobs()).some(({ state }) => state !== 'running'), 120_000)
  t.regex(await type(`job show ${(await jobs())[0]?.id}`), /busy done: the VMs of quay .* of its CPU/)
  t.like(await mesh.ask<VmView[]>(quay, 'vm.list'), [
    { name: 'busy', host: 'heron' },
    { name: 'idle', host: 'quay' },
  ])
  t.regex(await type('events'), /move busy from quay to heron, because/)

  await type('policy rollback 0')
  t.is((await jobs()).length, 1)
  await type('policy apply - --yes', 'lasts: 20s')
  writeFileSync(opinion, '{"scores": [{"host": "heron", "points": 200}]}')
  t.regex(await type('rebalance'), /idle +quay +heron.*rebalanced harbour/s)
})
