/** The disks of a real guest are changed, exported and imported, by the command line. Live moves under TCG need QEMU 10. */
import '../../own-network.ts'
import { execFileSync } from 'node:child_process'
import { mkdirSync, readdirSync, readFileSync, writeFileSync } from 'node:fs'
import { join } from 'node:path'
import test from 'ava'
import type { PointView } from '../../../node/rpc/operations/points.ts'
import { counted, importGuest, newest, printed } from '../../e2e/guests.ts'
import { itemOf, Mesh, must, type Peer } from '../../e2e/support.ts'
import { useQemu10 } from '../../guest/qemu-10.ts'

const MIB = 1024 ** 2
const KEY = 'ssh-ed25519 AAAAC3NzaC1lZDI1NTE5AAAAIOMqqnkVzrm0SdG6UOoqKLsabgH5C9okWi0dh2l9GKJl me'

useQemu10()
const mesh = new Mesh()
test.after.always(() => mesh.close())

test('disks change at the next start and at once, move live, and come back from a folder', async (t) => {
  t.timeout(900_000)
  const crane = await mesh.peer('crane', 'harbour', { driver: 'tcg' })
  const spar = await mesh.peer('spar', 'harbour', { driver: 'tcg' })
  await mesh.form(crane, spar)
  await importGuest(mesh, crane, 'guest')
  const run = (line: string, env = {}) => mesh.godwit(crane, line.split(' '), { env })
  const typed = async (line: string): Promise<string> => must(await run(line)).out
  const file = (name: string, content: string | Buffer): string => {
    writeFileSync(join(mesh.folder, name), content)
    return join(mesh.folder, name)
  }
  const one = Buffer.alloc(MIB, 'one')
  const two = Buffer.alloc(2 * MIB, 'two')
  await typed(`image import one ${file('one.raw', one)} --format raw`)
  await typed(`image import two ${file('two.raw', two)} --format raw`)
  let exports = 0
  /** The size in MiB of each disk, and for those with known content its name. */
  const disks = async (flags = ''): Promise<string[]> => {
    const folder = join(mesh.folder, `export${exports++}`)
    await typed(`vm export web ${folder} --format raw${flags}`)
    return readdirSync(folder)
      .filter((name) => name.startsWith('disk'))
      .sort()
      .map((name) => {
        const bytes = readFileSync(join(folder, name))
        const known = [one, two].find((each) => bytes.subarray(0, each.length).equals(each))
        return `${name} ${bytes.length / MIB} ${known?.toString('latin1', 0, 3) ?? ''}`.trim()
      })
  }
  const flags = `--image guest --memory 32MiB --host spar --ssh-key ${file('id.pub', KEY)} --json`
  const { id } = itemOf<{ id: string }>(must(await run(`vm create web ${flags}`)))
  await counted(spar, id, 1)
  const movesLive = async (from: Peer, to: Peer): Promise<void> => {
    const count = newest(from, id)
    const boots = printed(from, id).filter(({ kind }) => kind === 'boot').length
    t.regex(await typed(`vm move web --to ${to.name} --mode live`), /live/)
    await counted(to, id, count + 5)
    t.true(printed(to, id).filter(({ kind }) => kind === 'boot').length <= boots)
  }

  await typed('vm set web --now --disk-size 80MiB --add-disk one --nic user')
  t.regex((await run(`vm set web --now${' --add-disk 1MiB'.repeat(3)}`)).err, /no free port for disk 4/)
  await mesh.end(spar, 'SIGKILL')
  await mesh.up(spar)
  await typed('vm set web --add-disk two --cdrom one --disk-size 1=3MiB')
  await movesLive(spar, crane)
  t.deepEqual(await disks(), ['disk0.raw 80', 'disk1.raw 1 one'])
  await typed('vm restart web --kill')
  await typed('vm set web --now --cdrom two')
  await typed('vm set web --remove-disk 1 --disk-size 2=4MiB --yes')
  t.deepEqual(await disks(), ['disk0.raw 80', 'disk1.raw 3 one', 'disk2.raw 2 two', 'disk3.iso 2 two'])
  await typed('vm restart web --kill')
  t.deepEqual(await disks(), ['disk0.raw 80', 'disk2.raw 4 two', 'disk3.iso 2 two'])
  await typed('vm set web --now --add-disk 5MiB')
  await movesLive(crane, spar)
  t.deepEqual(await disks(), ['disk0.raw 80', 'disk1.raw 5', 'disk2.raw 4 two', 'disk3.iso 2 two'])
  const { items } = JSON.parse(await typed('vm snapshot list web --json')) as { items: PointView[] }
  t.is((await disks(` --point ${items[0]?.snapshot}`))[1], 'disk1.raw 3 one')

  const edit = (script: string) =>
    run('vm edit web', { EDITOR: `sed -i '${script}'`, VISUAL: '', TMPDIR: mesh.folder })
  const [, kept = ''] = /your text is in (\S+);/.exec((await edit('s/^cpus: 1/cpus: many/')).err) ?? []
  t.regex(readFileSync(kept, 'utf8'), /cpus: many/)
  must(await edit('s/^memoryMiB: 32/memoryMiB: 48/'))
  const late = await run(`vm edit web -f ${kept}`, { EDITOR: 'sed -i s/many/2/', VISUAL: '' })
  t.regex(late.err, /has changed since it was read/)
  await typed('vm restart web --kill')

  const folder = join(mesh.folder, 'web')
  const again = join(mesh.folder, 'again')
  mkdirSync(folder)
  await typed(`vm export web ${folder}`)
  t.regex((await run(`vm import ${folder}`)).err, /web/)
  await typed(`vm import ${folder} twin --no-start`)
  await typed(`vm export twin ${again}`)
  t.deepEqual(readdirSync(again), readdirSync(folder))
  for (const name of readdirSync(folder)) {
    const a = join(folder, name)
    const b = join(again, name)
    if (name.endsWith('.qcow2')) execFileSync('qemu-img', ['compare', a, b])
    else t.is(readFileSync(b, 'latin1'), readFileSync(a, 'latin1').replace('name: web', 'name: twin'))
  }
  t.regex(readFileSync(join(folder, 'vm.yaml'), 'utf8'), /^memoryMiB: 48$/m)
  t.true((await typed('vm show twin --user-data')).includes(KEY))
})
