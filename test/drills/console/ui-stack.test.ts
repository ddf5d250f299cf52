/** The web console, with Chromium: a pasted Compose file becomes a real container, which gets other private variables. */
import '../../own-network.ts'
import { join } from 'node:path'
import test from 'ava'
import { nameOfImage } from '../../../node/cli/stacks/images.ts'
import { Mesh, must } from '../../e2e/support.ts'
import { busyboxImage } from '../../lab/container-images.ts'
import { useOwnGroups } from '../../lab/control-groups.ts'
import { Browser } from './browser.ts'
import { Ui } from './ui.ts'

const IMAGE = 'registry.example/app:1'

test('a pasted Compose file runs, and pasted variables replace those of its container', async (t) => {
  t.timeout(600_000)
  useOwnGroups()
  const mesh = new Mesh()
  const ui = new Ui(await Browser.open(), 40_000)
  t.teardown(() => ui.browser.close().then(() => mesh.close()))
  const quay = await mesh.peer('quay', 'harbour', { driver: 'tcg' })
  await mesh.form(quay)
  const typed = async (line: string): Promise<string> => must(await mesh.godwit(quay, line.split(' '))).out
  await typed(`image import ${nameOfImage(IMAGE)} ${busyboxImage(join(mesh.folder, 'app.tar'))}`)
  await ui.serve(mesh, quay)
  await ui.press('.rail', 'VMs')
  await ui.press('main', 'Apply a Compose file')
  const input = `name: mill\nservices:\n  web: { image: '${IMAGE}', network_mode: none }\n`
  t.regex(await ui.submit({ input }), /stack mill: created/)
  await ui.press('main', 'mill-web', 'Hardware')
  await ui.shows('main', /Memory\s+no limit/)
  await ui.press('main', 'Replace: Private variables (harbour/mill-web)')
  await ui.submit({ input: 'PIN=1234\n' })
  await typed('vm restart mill-web')
  t.is(await typed('vm exec mill-web -- sh -c env').then((all) => /^PIN=(.*)/m.exec(all)?.[1]), '1234')
})
