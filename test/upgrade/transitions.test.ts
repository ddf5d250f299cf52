/** The snapshots, backups and VMs of the third release are restored and moved after the upgrade. Real processes. `npm run test:upgrade`. */
import { join } from 'node:path'
import type { GroupView, VmView } from '../../node/rpc/views.ts'
import type { VmSpec } from '../../node/vm/spec/spec.ts'
import { FEATURE_LEVEL } from '../../protocols/features.ts'
import { counted, importGuest, newest, printed } from '../e2e/guests.ts'
import { Mesh, type Peer, until } from '../e2e/support.ts'
import { longSerial } from '../tier.ts'
import { launcherOf, THIRD } from './released.ts'

longSerial('two tills of the third release are restored and moved after the upgrade', async (t) => {
  t.timeout(900_000)
  const mesh = new Mesh()
  t.teardown(() => mesh.close())
  const older = launcherOf(THIRD)
  const crane = await mesh.peer('crane', 'harbour', { driver: 'tcg', launcher: older })
  const quay = await mesh.peer('quay', 'harbour', { driver: 'tcg', launcher: older })
  const mast = await mesh.peer('mast', 'hill', { driver: 'tcg', launcher: older })
  await mesh.form(crane, quay, mast)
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

  await mesh.upgradeAll()
  for (const peer of mesh.peers) await untilLevel(peer, FEATURE_LEVEL)
  await run(crane, 'vm move till --to quay --yes')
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
