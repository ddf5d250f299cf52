/** A real guest boots from a volume and counts on it, so each holder goes on where the last one has stopped. */
import test from 'ava'
import type { VolumeView } from '../../../node/rpc/operations/volumes.ts'
import { counted, importGuest, newest, printed } from '../../e2e/guests.ts'
import { itemOf, Mesh, must, type Peer, until } from '../../e2e/support.ts'
import { useQemu10 } from '../../guest/qemu-10.ts'

useQemu10()
const mesh = new Mesh()
test.after.always(() => mesh.close())

test('a volume goes from holder to holder, through a kill, a drain and a live move', async (t) => {
  t.timeout(900_000)
  const crane = await mesh.peer('crane', 'harbour', { driver: 'tcg' })
  const spar = await mesh.peer('spar', 'harbour', { driver: 'tcg' })
  const heron = await mesh.peer('heron', 'hill', { driver: 'tcg' })
  await mesh.form(crane, spar, heron)
  await importGuest(mesh, crane, 'guest')
  const run = (line: string, at = crane) => mesh.godwit(at, line.split(' '))
  const typed = async (line: string, at = crane) => must(await run(line, at))
  const shown = async (name = 'harbour/data') => itemOf<VolumeView>(await typed(`volume show ${name} --json`))
  let count = 0
  const holder = async (name: string, host: Peer): Promise<string> => {
    const { id } = itemOf<{ id: string }>(
      await typed(`vm create ${name} --volume data --memory 32MiB --host ${host.name} --json`),
    )
    await counted(host, id, count + 20)
    t.true((printed(host, id)[0]?.count ?? 0) >= count, `${name} goes on from ${count}`)
    count = newest(host, id)
    return id
  }

  await typed('volume create harbour/data --image guest --size 80MiB', heron)
  await holder('one', spar)
  const { usedBytes, ...view } = await shown()
  t.like(view, { state: 'attached', holder: 'one', host: 'spar', mountable: false })
  t.true(usedBytes !== null && usedBytes > 0 && usedBytes < view.sizeBytes)
  await mesh.end(spar, 'SIGKILL')
  const deletion = run('vm delete one --yes')
  await mesh.up(spar)
  await deletion
  await until('a free volume', async () => (await shown()).state === 'free')
  await typed('image prune --force --yes', spar)
  t.regex((await run('peer remove harbour/spar --yes', heron)).err, /volume data has its data on spar/)
  await typed('peer drain spar --move-vms')
  t.like(await shown(), { host: 'crane' })
  await typed('peer drain spar --undo')

  await holder('two', crane)
  await typed('vm set two --now --volume logs --disk-size data=+16MiB', spar)
  await typed('vm snapshot create two first')
  await typed('vm snapshot restore two first --yes')
  await typed('vm move two --to heron --mode live')
  await typed('vm set two --remove-volume data --add-disk guest', heron)
  t.regex((await run('vm move two --to crane', heron)).err, /data is free once two has stopped/)
  t.like(await shown('hill/data'), { state: 'detaching', sizeBytes: 96 * 1024 ** 2 })
  await typed('vm restart hill/two --kill')
  await holder('three', heron)
  t.log((await typed('volume list -o wide')).out)
})
