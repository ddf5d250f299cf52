/**
 * Running guests between this version and the last one that did not compare CPUs, with Debian 13's QEMU (test/drills/live-move.test.ts
 * says why). The QEMU of the newer peer is behind a script that takes AES away.
 */
import { join } from 'node:path'
import test from 'ava'
import type { MoveForecast } from '../../node/rpc/views.ts'
import type { VmSpec } from '../../node/vm/spec.ts'
import { counted, finished, importGuest, newest } from '../e2e/guests.ts'
import { itemOf, Mesh, must, type Peer, until } from '../e2e/support.ts'
import { withCpuOptions, writeStandIn } from '../node/drivers/qemu/stand-in.ts'
import { launcherOf } from './released.ts'
import { useQemu10 } from '../guest/qemu-10.ts'

const WITHOUT_CPU_CHECKS = '04a358a3'
const long = process.env['GODWIT_LONG'] === '1' ? test.serial : test.serial.skip

long('a guest runs during a move with an older peer only if its CPU is the same everywhere', async (t) => {
  t.timeout(900_000)
  const qemu = useQemu10()
  const mesh = new Mesh()
  t.teardown(() => mesh.close())
  const bin = writeStandIn(mesh.folder, withCpuOptions('-aes'), join(qemu, 'qemu-system-x86_64'))
  const old = await mesh.peer('old', 'harbour', { driver: 'tcg', launcher: launcherOf(WITHOUT_CPU_CHECKS) })
  const lesser = await mesh.peer('lesser', 'hill', {
    driver: 'tcg',
    prefix: ['env', `PATH=${bin}:${process.env['PATH']}`],
  })
  await mesh.form(old, lesser)
  const create = async (peer: Peer, name: string, ...more: string[]): Promise<string> => {
    const flags = ['--image', 'tiny', '--memory', '32MiB', '-o', 'json', ...more]
    const { id } = itemOf<{ id: string }>(must(await mesh.godwit(peer, ['vm', 'create', name, ...flags])))
    await counted(peer, id, 1)
    return id
  }
  const refusal = async (peer: Peer, name: string, to: Peer): Promise<string> =>
    (await mesh.godwit(peer, ['vm', 'move', name, '--to', to.name, '--mode', 'live'])).err
  const move = async (id: string, from: Peer, to: Peer): Promise<Record<string, string>> => {
    const last = newest(from, id)
    const { job } = await mesh.ask<{ job: string }>(from, 'vm.move', { name: id, to: to.name })
    const { error, result } = await finished(mesh, from, job)
    t.is(error, '')
    await counted(to, id, last + 10)
    return result
  }
  for (const peer of [old, lesser]) await importGuest(mesh, peer, 'tiny')

  const plain = await create(lesser, 'plain')
  const { spec } = await mesh.ask<{ spec: VmSpec }>(lesser, 'vm.show', { name: plain })
  t.like(spec, { machine: 2, cpuModel: 'qemu64' })
  t.like(await move(plain, lesser, old), { mode: 'live' })
  t.like(await move(plain, old, lesser), { mode: 'live' })

  const best = await create(lesser, 'best', '--cpu-model', 'max')
  t.regex(await refusal(lesser, 'best', old), /does not compare CPUs: upgrade godwit there/)
  t.like(await move(best, lesser, old), { mode: 'cold' })
  t.regex(await refusal(old, 'best', lesser), /has not said what CPU the guest has/)
  t.like(await move(await create(old, 'other', '--cpu-model', 'max'), old, lesser), { mode: 'cold' })

  // The guests that the older peer has started are adopted.
  const adopted = await create(old, 'adopted')
  await mesh.end(old, 'SIGTERM')
  old.launcher = lesser.launcher
  await mesh.up(old)
  await until('the peers to meet again', async () => {
    const forecast = await mesh.try<MoveForecast>(old, 'vm.forecast', { name: adopted, to: 'lesser' })
    return forecast.ok && forecast.value.mode === 'live'
  })
  t.regex(await refusal(old, 'best', lesser), /lacks aes/)
  t.like(await move(adopted, old, lesser), { mode: 'live' })
})
