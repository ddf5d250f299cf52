/** A guest is installed from an ISO file, which is then ejected and changed while it runs. Live moves under TCG need QEMU 10. */
import { writeFileSync } from 'node:fs'
import { join } from 'node:path'
import { gzipSync } from 'node:zlib'
import test from 'ava'
import { counted, newest } from '../e2e/guests.ts'
import { itemOf, Mesh, must, type Peer, until } from '../e2e/support.ts'
import { buildInstallerIso, installerIso } from '../guest/installer-iso.ts'
import { useQemu10 } from '../guest/qemu-10.ts'
import { Mirror } from '../lab/mirror.ts'

useQemu10()
const mesh = new Mesh()
const mirror = new Mirror()
let crane: Peer
let spar: Peer
const file = (name: string): string => join(mesh.folder, name)
const run = (line: string) => mesh.godwit(crane, line.split(' '))
const typed = async (line: string): Promise<string> => must(await run(line)).out

test.before(async (t) => {
  t.timeout(300_000)
  crane = await mesh.peer('crane', 'harbour', { driver: 'tcg' })
  spar = await mesh.peer('spar', 'harbour', { driver: 'tcg' })
  await mesh.form(crane, spar)
  await mirror.open(file('catalog.yaml'))
})
test.after.always(() => (mirror.close(), mesh.close()))

test.serial('an ISO that is cut off is refused from a file, a stream and a web server', async (t) => {
  t.timeout(300_000)
  const cut = installerIso().subarray(0, 512 * 1024)
  writeFileSync(file('cut.iso'), cut)
  writeFileSync(file('cut.iso.gz'), gzipSync(cut))
  mirror.files.set('cut.iso', { file: file('cut.iso') })
  for (const source of [file('cut.iso'), file('cut.iso.gz'), `${mirror.url}/cut.iso`])
    t.regex((await run(`vm create cut --disk 8MiB --cdrom ${source}`)).err, /cut short.*524288 of 1048576/)
})

test.serial(
  'an ejected ISO stays out through a restart of the peer, a snapshot and a live move',
  async (t) => {
    t.timeout(600_000)
    const iso = file('Setup_1.ISO')
    await buildInstallerIso(iso)
    const create = `vm create shop --disk 8MiB --memory 32MiB --host spar --cdrom ${iso}`
    t.regex(must(await run(`${create} --dry-run`)).err, /would be imported as the image setup_1\.iso/)
    const { id } = itemOf<{ id: string }>(must(await run(`${create} --json`)))
    await counted(spar, id, 1)
    t.regex(await typed('vm logs shop --lines 1000'), /godwit-installer done/)

    // From here on the guest prefers its CD-ROM drive, so a reset shows whether an installer is in the drive.
    await typed('vm set shop --boot cdrom')
    await typed('vm restart shop --kill')
    const boots = async (what: 'installer' | 'guest'): Promise<void> => {
      await typed('vm reset shop')
      const { cursor } = await mesh.ask<{ cursor: string }>(crane, 'vm.logs', { name: id, after: '' })
      await until(`the ${what} to boot`, async () => {
        const { text } = await mesh.ask<{ text: string }>(crane, 'vm.logs', { name: id, after: cursor })
        return text.includes(`godwit-${what}`)
      })
    }
    await boots('installer')
    await typed('vm set shop --eject')
    await typed('vm set shop --add-disk 4MiB --now')
    await boots('guest')
    await mesh.end(spar, 'SIGKILL')
    await mesh.up(spar)
    await typed('vm snapshot create shop empty --memory')
    await typed('vm move shop --to crane --mode live')
    await counted(crane, id, newest(spar, id) + 2)
    await boots('guest')
    await typed('vm set shop --cdrom setup_1.iso --now')
    await boots('installer')
    await typed('vm snapshot restore shop empty --yes')
    await boots('guest')

    await buildInstallerIso(iso, 'SECOND')
    await typed(`vm set shop --cdrom ${iso} --now`)
    await typed('vm snapshot create shop second --memory')
    await typed('vm move shop --to spar --mode live')
    await boots('installer')
    await typed('vm set shop --cdrom none --now')
    await typed('vm restart shop --kill')
    await boots('guest')
    await typed('vm snapshot restore shop second --yes')
    await boots('installer')
    t.regex(await typed('vm show shop -o yaml'), /image: setup_1\.iso\n/)
  },
)
