/** Snapshots of a real Debian server: its agent freezes it, and libguestfs reads its files. Under TCG each step takes a minute or more. */
import { createHash } from 'node:crypto'
import { existsSync, readFileSync } from 'node:fs'
import { join } from 'node:path'
import test from 'ava'
import type { FileEntry } from '../../../node/drivers/point-files.ts'
import { GuestAgent } from '../../../node/drivers/qemu/agent/guest-agent.ts'
import { hasGuestfish } from '../../../node/drivers/qemu/guestfish.ts'
import { machineFolder } from '../../../node/drivers/common/machine-folder.ts'
import { poll } from '../../../node/drivers/common/waits.ts'
import { createGuest, importGuest, vmNamed } from '../../e2e/guests.ts'
import { Mesh, must, type Peer, until } from '../../e2e/support.ts'
import { serverImage } from '../../guest/server-image.ts'

const STEP_MS = 15 * 60_000
/** No part of it may be read as a command. */
const NAME = '-a "b" | !c\n\\d; ü'

const mesh = new Mesh()
let crane: Peer
let mast: Peer
let id = ''

const typed = async (at: Peer, ...words: string[]): Promise<string> =>
  must(await mesh.godwit(at, words, { limitMs: STEP_MS })).out

test.before('a server at one site, and a small guest at another', async (t) => {
  t.timeout(3 * STEP_MS)
  const image = await serverImage()
  crane = await mesh.peer('crane', 'harbour', { driver: 'tcg', memoryMiB: 1024 })
  mast = await mesh.peer('mast', 'hill', { driver: 'tcg' })
  await mesh.form(crane, mast)
  await typed(crane, 'image', 'import', 'debian-12', image)
  await typed(crane, 'vm', 'create', 'till', '--image', 'debian-12', '--memory', '512MiB')
  id = (await vmNamed(mesh, crane, 'till'))?.id ?? ''
  const log = join(crane.folder, 'machines', id, 'serial.log')
  await until(
    'it to boot',
    () => existsSync(log) && /Started.*Guest Agent/.test(readFileSync(log, 'utf8')),
    STEP_MS,
  )
  const answers = async (): Promise<boolean> =>
    (await mesh.godwit(crane, ['vm', 'exec', 'till', 'true'])).code === 0
  await until('its agent to answer', answers, STEP_MS)
})
test.after.always(() => mesh.close())

test.serial('a snapshot has what the guest has not flushed, and another site gets it back', async (t) => {
  t.timeout(3 * STEP_MS)
  const script =
    'mkdir /srv/x && cd /srv/x && ln -s ../x link && head -c 3000000 /dev/urandom | tee "./$0" | sha256sum'
  const sum = (await typed(crane, 'vm', 'exec', 'till', '--', '/bin/sh', '-c', script, NAME)).slice(0, 64)
  t.regex(await typed(mast, 'vm', 'snapshot', 'create', 'till', 'one'), /guest +frozen/)
  await typed(crane, 'vm', 'exec', 'till', 'rm -r /srv/x')
  if (!hasGuestfish()) return t.log('guestfish is not installed, so no files are read')
  const file = join(mesh.folder, 'back')
  const [listed] = await Promise.all([
    typed(mast, 'vm', 'files', 'till', '--point', 'one', 'ls', '/srv/x', '--json'),
    typed(mast, 'vm', 'files', 'till', 'get', `/srv/x/${NAME}`, '--to', file),
  ])
  t.like((JSON.parse(listed) as { items: FileEntry[] }).items, [
    { name: NAME, type: 'file', bytes: 3_000_000, owner: '0:0' },
    { name: 'link', type: 'link', target: '../x' },
  ])
  t.is(createHash('sha256').update(readFileSync(file)).digest('hex'), sum)
})

test.serial('a frozen guest is thawed while its peer stays dead', async (t) => {
  t.timeout(STEP_MS)
  await importGuest(mesh, mast, 'guest')
  await createGuest(mesh, mast, 'web', 'guest')
  const folder = machineFolder(join(crane.folder, 'machines'), id)
  const agent = new GuestAgent(folder.socket('agent'), 'till')
  const status = (): Promise<unknown> =>
    agent.alone((each) => each.execute('guest-fsfreeze-status')).catch(() => 'silent')
  await mesh.ask(mast, 'vm.snapshot.group', { names: ['till', 'web'] })
  t.true(await poll(STEP_MS, () => existsSync(folder.file('snapshot-frozen'))))
  // The leading peer hangs, so till waits for it with frozen file systems.
  mast.process?.kill('SIGSTOP')
  t.teardown(() => void mast.process?.kill('SIGCONT'))
  t.true(await poll(STEP_MS / 10, async () => (await status()) === 'frozen'))
  await mesh.kill(crane)
  t.true(existsSync(folder.file('snapshot-frozen')))
  await until('the guard to act', () => !existsSync(folder.file('snapshot-frozen')))
  t.is(await status(), 'thawed')
  agent.close()
})
