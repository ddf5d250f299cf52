/** The backups of a Linux VM in the web console, with Chromium and a real peer, from their schedule to the end of their repository. */
import { existsSync, readFileSync, renameSync } from 'node:fs'
import { join } from 'node:path'
import ava, { type ExecutionContext } from 'ava'
import type { Answer } from '../../../node/rpc/operations.ts'
import { vmNamed } from '../../e2e/guests.ts'
import { Mesh, must, type Peer, until } from '../../e2e/support.ts'
import { built, smallImage } from '../../guest/server-image.ts'
import { Browser } from './browser.ts'
import { Ui } from './ui.ts'

const LIMIT_MS = 30 * 60_000
/** A drill runs its guest for 20 s, and libguestfs boots an emulated VM. */
const GUEST_MS = 300_000

const mesh = new Mesh()
const nas = join(mesh.folder, 'nas')
let quay: Peer
let ui: Ui

const test = (title: string, run: (t: ExecutionContext) => Promise<void>): void =>
  ava.serial(title, (t) => (t.timeout(LIMIT_MS), run(t)))
const godwit = async (line: string): Promise<string> => must(await mesh.godwit(quay, line.split(' '))).out
const rules = async () =>
  (await mesh.ask<Answer<'vm.show'>>(quay, 'vm.show', { name: 'orders' })).protect?.backups
const guestHasEnded = (): Promise<void> =>
  until(
    'the command to end',
    async () => /^(Done|It ended)/.test(await ui.textOf('dialog .outcome')),
    GUEST_MS,
  )

ava.serial.before(async (t) => {
  t.timeout(LIMIT_MS)
  process.env['PATH'] = `${await built('guestfish', 'd')}:${process.env['PATH']}`
  quay = await mesh.peer('quay', 'harbour', { driver: 'tcg', memoryMiB: 2_048 })
  await mesh.form(quay)
  await godwit(`image import linux ${await smallImage()} --format raw`)
  await godwit('vm create orders --image linux --memory 128MiB --no-start')
  await godwit(`vm backup orders --to ${nas}`)
  ui = new Ui(await Browser.open(), 20_000)
  await ui.serve(mesh, quay)
})
ava.after.always(async () => {
  await ui?.browser.close()
  await mesh.close()
})

test('a schedule is made, and a change of one field keeps the others', async (t) => {
  await ui.find('harbour/orders')
  await ui.press('main', 'Protection', 'Schedule backups')
  await ui.submit({ keep: '7d,4w' })
  await ui.shows('[aria-label=Rules]', /every 1d at 02:30 by harbour\/quay, kept for 7d,4w/)
  await ui.press('main', 'Change')
  await t.throwsAsync(ui.submit({ at: '25:00' }), { message: /write a time of day/ })
  await ui.inspect('backup-rule')
  t.is(await ui.browser.run(`document.querySelector('[aria-invalid=true]')?.name`), 'at')
  await ui.submit({ every: '', at: '04:15' })
  await ui.shows('[aria-label=Rules]', /every 1d at 04:15/)
  t.deepEqual(await rules(), [{ to: nas, via: 'harbour/quay', every: '1d', at: '04:15', keep: '7d,4w' }])
  await ui.inspect('backup-rules')
})

test('a repository is verified, and its newest backup is tested', async (t) => {
  await ui.find('Backups')
  await ui.press('main', 'Verify')
  t.regex(await ui.submit(), /backups +[12]\n[^]*verified/)
  await ui.inspect('backups')
  await ui.press('main', 'Test')
  await ui.press('dialog', 'Test')
  await guestHasEnded()
  await ui.inspect('backup-test')
  t.regex(await ui.textOf('dialog'), /the backup of orders passed the drill/)
  await ui.press('dialog', 'Close')
  t.notRegex(await godwit('vm list'), /drill/)
})

test('the files of a backup are listed', async (t) => {
  await ui.find('harbour/orders')
  await ui.shows('.lanes', /backups/)
  await ui.press('main', 'List files')
  await ui.press('dialog', 'List files')
  await guestHasEnded()
  await ui.inspect('backup-files')
  t.regex(await ui.textOf('dialog pre'), /^dir\w* .* etc$/m)
  await ui.press('dialog', 'Close')
})

test('a file of a backup is downloaded', async (t) => {
  await ui.browser.do('Page.setDownloadBehavior', { behavior: 'allow', downloadPath: mesh.folder })
  await ui.find('harbour/orders')
  await ui.press('main', 'Protection')
  await ui.shows('.lanes', /backups/)
  await ui.press('main', 'Download a file')
  await ui.fillIn({ 'guest-path': '/etc/passwd' })
  await ui.press('dialog', 'Download a file')
  await guestHasEnded()
  await ui.inspect('backup-download')
  await until('the download', () => existsSync(join(mesh.folder, 'passwd')))
  t.regex(readFileSync(join(mesh.folder, 'passwd'), 'utf8'), /^root:/)
  await ui.press('dialog', 'Close')
})

test('a deleted VM is restored from the page of backups, and its earlier backups stay its own', async (t) => {
  await ui.find('delete orders')
  await ui.submit({}, /harbour\/orders/)
  await ui.find('Backups')
  await ui.shows('main', /harbour\/orders not listed in the mesh/)
  await ui.press('main', 'Restore')
  await ui.inspect('backup-restore')
  t.regex(await ui.submit(), /restored orders/)
  await ui.shows('.tree', /orders/)
  await ui.inspect('backup-restored')
  t.like(await vmNamed(mesh, quay, 'orders'), { wanted: 'stopped' }, 'as it was at the backup')
  await ui.press('main', 'harbour/orders')
  await ui.shows('.lanes', /backups/)
  await ui.browser.run(`document.querySelector('[role=slider]').focus()`)
  await ui.key('Home')
  await ui.press('main', 'Restore')
  t.regex(await ui.submit({}, /take it back/), /^godwit backup restore [^]*restored orders/)
})

test('a repository that is gone is disconnected once its schedule has ended, and its key is kept', async (t) => {
  await godwit(`vm backup orders --to ${nas} --every 1d --keep 7d,4w`)
  const isIdle = async () =>
    (await mesh.ask<Answer<'job.list'>>(quay, 'job.list')).every(({ state }) => state !== 'running')
  await until(
    'a scheduled backup',
    async () => /yes[^]*yes/.test(await godwit('backup list -c scheduled')) && isIdle(),
  )
  renameSync(nas, `${nas}-away`)
  await ui.find('Backups')
  await ui.shows('main', /This repository cannot be read now/)
  await ui.inspect('backups-gone')
  t.deepEqual(await ui.buttons('main'), ['Disconnect', 'Back up the site'])
  await ui.press('main', 'Disconnect')
  await t.throwsAsync(ui.submit(), { message: /backups of harbour\/orders to \S+ are still scheduled/ })
  await ui.inspect('backups-disconnect')
  await ui.press('dialog', 'Close')
  await ui.find('harbour/orders')
  await ui.press('main', 'Protection', 'End')
  await ui.submit({}, /Go on/)
  await ui.find('Backups')
  await ui.press('main', 'Disconnect')
  await ui.submit()
  await ui.shows('main', /^(?![^]*cannot be read)[^]*Add a repository/)
  t.deepEqual(await mesh.ask(quay, 'backup.places'), { places: [] })

  renameSync(`${nas}-away`, nas)
  t.regex(await godwit(`backup list ${nas}`), /orders/)
  t.deepEqual(await mesh.ask(quay, 'backup.places'), { places: [nas] })
})

test("the whole site is backed up to a new folder, which the owner's key opens", async (t) => {
  const fresh = join(mesh.folder, 'fresh')
  await ui.find('Backups')
  await ui.press('main', 'Back up the site')
  await ui.inspect('site-backup')
  t.regex(await ui.submit({ backup: fresh, keep: '7d,4w' }), /owner's key opens[^]*backed up to/)
  await until('the first backup', async () => /orders/.test(await godwit(`backup list ${fresh}`)))
  t.like(await rules(), [{ to: fresh, every: '1d', at: '02:30', keep: '7d,4w' }])
})
