/** Commands that replace a VM's disks or host, beside the third release and after the upgrade from it. Real processes. `npm run test:upgrade`. */
import { join } from 'node:path'
import type { GroupView, VmView } from '../../node/rpc/views.ts'
import type { VmSpec } from '../../node/vm/spec.ts'
import { FEATURE_LEVEL, RUNTIMES } from '../../protocols/features.ts'
import { counted, importGuest, newest, printed, vmNamed } from '../e2e/guests.ts'
import { LAUNCHER, Mesh, type Peer, until } from '../e2e/support.ts'
import { longSerial } from '../tier.ts'
import { launcherOf, THIRD } from './released.ts'

longSerial('two tills are changed, restored and moved during an upgrade, and after it', async (t) => {
  t.timeout(900_000)
  const mesh = new Mesh()
  t.teardown(() => mesh.close())
  const older = launcherOf(THIRD)
  const crane = await mesh.peer('crane', 'harbour', { driver: 'tcg', launcher: older })
  const quay = await mesh.peer('quay', 'harbour', { driver: 'tcg', launcher: older })
  const buoy = await mesh.peer('buoy', 'harbour', { launcher: older })
  const mast = await mesh.peer('mast', 'hill', { driver: 'tcg', launcher: older })
  await mesh.form(crane, quay, buoy, mast)
  await importGuest(mesh, crane, 'guest')
  const place = `${join(mesh.folder, 'backups')} --plain`

  const run = async (peer: Peer, line: string): Promise<void> => {
    const { code, err, out } = await mesh.godwit(peer, line.split(' '))
    t.is(code, 0, `${peer.name}$ godwit ${line}\n${out}${err}`)
  }
  const show = (name: string) => mesh.ask<{ spec: VmSpec; vm: VmView }>(crane, 'vm.show', { name })
  const till = async (): Promise<VmView> => (await show('harbour/till')).vm
  const epochs = async (): Promise<string[]> => [(await till()).epoch, (await show('hill/till')).vm.epoch]
  const restores = async (peer: Peer, line: string, site: 'harbour' | 'hill'): Promise<void> => {
    const before = await epochs()
    await run(peer, line)
    const replaced = (await epochs()).map((epoch, at) => epoch !== before[at])
    t.deepEqual(replaced, [site === 'harbour', site === 'hill'], line)
  }
  const untilArmedOn = (wanted: string) =>
    until(`the till to run armed on ${wanted}`, async () => {
      const { copy, host, state } = await till()
      return host === wanted && state === 'running' && copy?.state === 'armed'
    })
  const untilLevel = (peer: Peer, wanted: number) =>
    until(`level ${wanted} at ${peer.name}`, async () => {
      const groups = await mesh.ask<GroupView[]>(peer, 'raft.list')
      return groups.length > 0 && groups.every(({ halted, level }) => halted === '' && level === wanted)
    })
  const untilWell = async (peer: Peer): Promise<void> => {
    await until(
      `all to be well at ${peer.name}`,
      async () => (await mesh.ask<unknown[]>(peer, 'problems')).length === 0,
    )
    t.regex((await mesh.godwit(peer, ['status'])).out, /All is well/)
  }

  await run(crane, 'vm create till --image guest --memory 32MiB --host crane')
  await run(mast, 'vm create till --image guest --memory 32MiB --no-start')
  const { id } = await till()
  const least = await counted(crane, id, 3)
  for (const peer of [crane, mast]) {
    await run(peer, 'vm snapshot create till first')
    await run(peer, `vm backup till --to ${place}`)
  }
  const most = newest(crane, id) + 1

  await mesh.upgrade(crane)
  await untilWell(crane)
  const olderAtCrane = { ...crane, launcher: older }
  const newerAtMast = { ...mast, launcher: LAUNCHER }
  // Each command line, at a peer of each version, changes the VM on a host of the other version.
  const ends = [
    [crane, 'hill'],
    [olderAtCrane, 'hill'],
    [mast, 'harbour'],
    [newerAtMast, 'harbour'],
  ] as const
  for (const [turn, [peer, site]] of ends.entries()) {
    await run(peer, `vm set ${site}/till --memory ${40 + turn}MiB`)
    t.is((await show(`${site}/till`)).spec.memoryMiB, 40 + turn)
    await restores(peer, `vm snapshot restore ${site}/till first --yes`, site)
    await untilWell(peer)
  }

  // Both versions read the backups of the other. Only this one tells namesakes apart, so an older peer needs the id.
  await restores(olderAtCrane, `backup restore ${place} harbour/till --yes`, 'harbour')
  await run(crane, `vm backup hill/till --to ${place}`)
  await restores(crane, `backup restore ${place} hill/till --yes`, 'hill')
  await restores(mast, `backup restore ${place} ${(await show('hill/till')).vm.id} --yes`, 'hill')
  for (const line of [`restore ${place} harbour/till`, `prune ${place} harbour/till --keep 1d`]) {
    const { code, err } = await mesh.godwit(newerAtMast, `backup ${line} --yes`.split(' '))
    t.true(code === 2 && err.includes(`${id} (harbour)`), err)
  }
  await restores(newerAtMast, `backup restore ${place} ${id} --yes`, 'harbour')

  // Each version is once the standby of the other, and once the source of a move.
  await run({ ...quay, launcher: LAUNCHER }, 'vm protect till --rpo 0 --failover automatic')
  await untilArmedOn('crane')
  await run(olderAtCrane, 'vm move till --to quay --yes')
  await untilArmedOn('quay')
  for (const [peer, from, to] of [
    [crane, 'quay', 'crane'],
    [newerAtMast, 'crane', 'quay'],
  ] as const) {
    await run(peer, `peer drain ${from} --move-vms`)
    await run(peer, `peer drain ${from} --undo`)
    await untilArmedOn(to)
  }
  await run(newerAtMast, 'vm create web --image guest --memory 32MiB --no-start')
  for (const [peer, to] of [
    [mast, crane],
    [crane, mast],
  ] as const) {
    await run(peer, `vm move web --to ${to.name} --yes`)
    await until(`web to be on ${to.name}`, async () => (await vmNamed(mesh, to, 'web'))?.host === to.name)
  }
  for (const peer of mesh.peers) await untilLevel(peer, RUNTIMES)

  for (const peer of [quay, buoy, mast]) await mesh.upgrade(peer)
  for (const peer of mesh.peers) await untilLevel(peer, FEATURE_LEVEL)
  await restores(crane, 'vm snapshot restore hill/till first --yes', 'hill')
  const boots = () => printed(quay, id).filter(({ kind }) => kind === 'boot')
  await counted(quay, id, most + 2)
  const earlier = boots().length
  await restores(mast, `backup restore ${place} harbour/till --yes`, 'harbour')
  await until('the till to boot', () => boots().length > earlier)
  const count = boots().at(-1)?.count ?? -1
  t.true(
    least <= count && count <= most,
    `it has booted at ${count}, and was saved between ${least} and ${most}`,
  )
  await run(crane, 'vm delete hill/till --yes')
  await run(crane, `backup restore ${place} --all --no-start`)
  t.like((await show('hill/till')).vm, { host: 'mast' })
  await untilWell(crane)
})
