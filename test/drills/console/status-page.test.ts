/**
 * The status page of real peers in Chromium. It follows the loss and the return of a site without a reload, works by keyboard and without
 * JavaScript, and sends requests to its own peer only. GODWIT_PICTURES=FOLDER keeps the screenshots.
 */
import { writeFileSync } from 'node:fs'
import { join } from 'node:path'
import test from 'ava'
import { importGuest } from '../../e2e/guests.ts'
import { Mesh, must, type Peer, until } from '../../e2e/support.ts'
import { Browser, type Screen } from './browser.ts'

/** Until a silent site counts as cut off, and the page knows. */
const SEEN_MS = 90_000
const SCREENS: readonly Screen[] = [
  { width: 390, height: 1_900, dark: true },
  { width: 1_280, height: 1_000 },
  { width: 1_920, height: 1_080, dark: true },
]

// The browser reads the page without a token.
process.env['GODWIT_HTTP_TOKENS'] = 'off'

const mesh = new Mesh()
let browser: Browser
let crane: Peer | undefined
let heron: Peer | undefined
let mast: Peer | undefined
test.after.always(async () => {
  await browser?.close()
  await mesh.close()
})

const textOf = (id: string): Promise<string> =>
  browser.run(`document.getElementById('${id}')?.innerText ?? ''`)
const shows = (id: string, text: string): Promise<void> =>
  until(`#${id} to show ${text}`, async () => (await textOf(id)).includes(text), SEEN_MS)

async function pictures(name: string): Promise<void> {
  const folder = process.env['GODWIT_PICTURES']
  if (folder === undefined) return
  for (const screen of SCREENS) {
    await browser.screen(screen)
    // Two frames: one for the new width of the map.
    await browser.run('new Promise((done) => requestAnimationFrame(() => requestAnimationFrame(done)))')
    writeFileSync(join(folder, `${name}-${screen.width}.png`), await browser.picture())
  }
}

test('the page follows a mesh', async (t) => {
  t.timeout(600_000)
  crane = await mesh.peer('crane', 'harbour', { driver: 'tcg' })
  heron = await mesh.peer('heron', 'harbour')
  mast = await mesh.peer('mast', 'hill', { driver: 'tcg' })
  await mesh.form(crane, heron, mast)
  await importGuest(mesh, crane, 'guest')
  for (const name of ['web', 'till'])
    must(await mesh.godwit(crane, ['vm', 'create', name, '--image', 'guest', '--memory', '32MiB']))
  browser = await Browser.open()
  const address = `http://127.0.0.1:${crane.ports.http}/`
  await browser.visit(address)
  await shows('verdict', 'All is well')
  await shows('facts', '2 VMs')
  await pictures('well')

  await browser.run(`document.body.dispatchEvent(new KeyboardEvent('keydown', { key: '/', bubbles: true }))`)
  await browser.do('Input.insertText', { text: 'till' })
  await until('the filter', async () => !(await textOf('vm-table')).includes('web'), SEEN_MS)
  t.regex(await textOf('vm-table'), /till/)
  await browser.run(`window.isSamePage = true`)

  const slow = ['vm', 'move', 'web', '--to', 'hill', '--mode', 'cold', '--bwlimit', '20KB', '--detach']
  const job = must(await mesh.godwit(crane, slow)).out.trim()
  await shows('moves', 'then down for')
  t.regex(
    must(await mesh.godwit(crane, ['job', 'list', '-o', 'wide'])).out,
    /DOWNTIME[\s\S]* \d[\d.]* m?s to \d/,
  )
  await pictures('move')
  must(await mesh.godwit(crane, ['job', 'cancel', job]))
  await shows('moves', 'No VM is being moved')

  await mesh.kill(mast)
  await shows('verdict', 'Site hill is cut off')
  t.regex(await textOf('verdict'), /godwit peer list --filter site=hill -o wide/)
  t.regex(must(await mesh.godwit(crane, ['status'])).out, /^!! Site hill is cut off, for /)
  t.is(await browser.run('document.activeElement.id'), 'find', 'the focus stays')
  await pictures('cut')

  await mesh.kill(crane)
  await shows('verdict', 'crane does not answer this page')
  await pictures('silent')
  await Promise.all([mesh.up(crane), mesh.up(mast)])
  await shows('verdict', 'All is well')
  t.true(await browser.run('window.isSamePage'), 'it was never loaded again')

  await browser.do('Emulation.setScriptExecutionDisabled', { value: true })
  await browser.visit(address)
  await until('the page without JavaScript', async () => {
    const { root } = await browser.do<{ root: { nodeId: number } }>('DOM.getDocument')
    // Undefined while the document is replaced by the next one.
    const found = await browser.do<{ outerHTML: string } | undefined>('DOM.getOuterHTML', {
      nodeId: root.nodeId,
    })
    return /All is well[\s\S]*<bdi>till<\/bdi>/.test(found?.outerHTML ?? '')
  })
  t.deepEqual([...new Set(browser.requests.map((url) => new URL(url).origin))], [new URL(address).origin])
  t.deepEqual(
    browser.complaints.filter((text) => !/net::ERR_/.test(text)),
    [],
  )
})
