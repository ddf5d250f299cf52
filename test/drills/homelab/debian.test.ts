/** A Debian VM with cloud-init writes to a folder of its host, and gets other SSH keys. It needs root. */
import { execFileSync } from 'node:child_process'
import { appendFileSync, mkdirSync, readdirSync, readFileSync, statSync } from 'node:fs'
import { join } from 'node:path'
import test from 'ava'
import { Mesh, must, type Peer, type Ran, until } from '../../e2e/support.ts'
import { serverImage } from '../../guest/server-image.ts'

const TEST_MS = 30 * 60_000
const mesh = new Mesh()
let quay: Peer
const path = (name: string): string => join(mesh.folder, name)
const tried = (line: string, ...more: string[]): Promise<Ran> =>
  mesh.godwit(quay, [...line.split(' '), ...more], { limitMs: TEST_MS })
const inside = (script: string): Promise<Ran> => tried('vm exec web -- sh -c', script)
const soon = (script: string): Promise<unknown> =>
  until(script, async () => (await inside(`sleep 5; ${script}`)).code === 0, TEST_MS)
const hasKey = (name: string): string =>
  `grep -qF ${readFileSync(path(`${name}.pub`), 'utf8').split(' ')[1]} /home/*/.ssh/authorized_keys`

test.before(async (t) => {
  t.timeout(TEST_MS)
  quay = await mesh.peer('quay', 'harbour', { driver: 'tcg', memoryMiB: 2_048 })
  mkdirSync(path('media'))
  appendFileSync(quay.config, `folders: { media: ${path('media')} }\n`)
  for (const name of ['old', 'new'])
    execFileSync('ssh-keygen', ['-q', '-t', 'ed25519', '-N', '', '-f', path(name)])
  await mesh.form(quay)
  must(await tried(`image import debian ${await serverImage()}`))
})
test.after.always(() => mesh.close())

test.serial('it writes to the folder, but leaves no device and no setuid program there', async (t) => {
  t.timeout(TEST_MS)
  must(
    await tried(
      `vm create web --image debian --memory 512MiB --folder media:/media --ssh-key ${path('old.pub')}`,
    ),
  )
  await soon('mountpoint /media')
  await inside('cd /media; echo film >film; mknod disk b 8 0; cp /bin/true own; chmod 4755 own')
  t.is(readFileSync(path('media/film'), 'utf8'), 'film\n')
  t.deepEqual(readdirSync(path('media')), ['film', 'own'])
  t.is(statSync(path('media/own')).mode & 0o6000, 0)
  t.regex((await tried('vm snapshot create web warm --memory')).err, /folder/)
})

test.serial('a new SSH key replaces the old one at the next start', async (t) => {
  t.timeout(TEST_MS)
  await soon(hasKey('old'))
  must(await tried(`vm set web --ssh-key ${path('new.pub')}`))
  must(await tried('vm restart web'))
  await soon(hasKey('new'))
  t.not((await inside(hasKey('old'))).code, 0)
})
