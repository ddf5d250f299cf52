/** A real guest boots once from its disc or from the network, and from its disk again afterwards. */
import { globSync, readFileSync } from 'node:fs'
import { join } from 'node:path'
import test from 'ava'
import { machinesIn, Mesh, must, until } from '../../e2e/support.ts'
import { buildInstallerIso } from '../../guest/installer-iso.ts'

test('--boot holds for one boot', async (t) => {
  t.timeout(600_000)
  const mesh = new Mesh()
  t.teardown(() => mesh.close())
  const quay = await mesh.peer('quay', 'harbour', { driver: 'tcg' })
  await mesh.form(quay)
  const count = (text: string): number =>
    globSync(join(quay.folder, 'machines/*/serial.log')).flatMap((log) =>
      readFileSync(log, 'latin1').split(text).slice(1),
    ).length
  const installsAfter = async (line: string): Promise<number> => {
    const boots = count('godwit-guest boot')
    must(await mesh.godwit(quay, line.split(' ')))
    await until('a boot from the disk', () => count('godwit-guest boot') > boots)
    return count('godwit-installer done')
  }
  const iso = join(mesh.folder, 'installer.iso')
  await buildInstallerIso(iso)
  t.is(await installsAfter(`vm create till --disk 8MiB --memory 64MiB --nic user --cdrom ${iso}`), 1)
  t.is(await installsAfter('vm restart till --kill --boot cdrom'), 2)
  t.is(await installsAfter('vm restart till --kill'), 2)
  // The guest asks its NAT for a file to boot, gets none, and goes on to its disk.
  t.is(await installsAfter('vm restart till --kill --boot network'), 2)
  const [{ guest } = {}] = await machinesIn(quay.folder)
  t.regex(readFileSync(`/proc/${guest?.pid}/cmdline`, 'utf8'), /mac=[\w:]+,(?!romfile=)[\w,=.-]*bootindex=0/)
})
