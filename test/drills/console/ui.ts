/** The web console in Chromium, used by the words on its controls. GODWIT_PICTURES=FOLDER keeps the screenshots. */
import { readFileSync, writeFileSync } from 'node:fs'
import { createRequire } from 'node:module'
import { join } from 'node:path'
import { type Mesh, type Peer, until } from '../../e2e/support.ts'
import type { Browser } from './browser.ts'

export const CONSOLE = '.xterm-rows'
const KEY_CODES = { Enter: 13, Tab: 9, Escape: 27, Home: 36, ArrowLeft: 37, k: 75, ']': 221 }
export const CTRL = 2

/** `godwit ui` ends with its mesh, long before this limit. */
const SERVE_MS = 3_600_000

export class Ui {
  readonly browser: Browser
  readonly #patienceMs: number

  /** @param patienceMs How long to wait for something to be shown. An emulated Debian boots within the default. */
  constructor(browser: Browser, patienceMs = 600_000) {
    this.browser = browser
    this.#patienceMs = patienceMs
  }

  async visit(address: string): Promise<void> {
    // With this domain, Chromium would send each frame of an upload to the test too.
    await this.browser.do('Network.disable')
    await this.browser.screen({ width: 1_280, height: 800 })
    await this.browser.visit(address)
    await this.shows('h1', /./)
  }

  /** Starts `godwit ui` on a peer's host, and visits its page. `flags` go before the command. */
  async serve(mesh: Mesh, peer: Peer, env: Record<string, string> = {}, ...flags: string[]): Promise<void> {
    const printed = Promise.withResolvers<string>()
    // The command stays outside the peer's network namespace, where Chromium reaches it.
    void mesh
      .godwit({ ...peer, prefix: [] }, [...flags, 'ui'], {
        env,
        limitMs: SERVE_MS,
        onStart: ({ stdout }) => stdout?.once('data', printed.resolve),
      })
      .then(({ err }) => printed.reject(new Error(err)))
    await this.browser.visit('about:blank')
    await this.visit((await printed.promise).trim())
  }

  async reload(): Promise<void> {
    await this.browser.run(`document.querySelector('h1').remove()`)
    await this.browser.do('Page.reload')
    await this.shows('h1', /./)
  }

  textOf(selector: string): Promise<string> {
    const text = `document.querySelector(${JSON.stringify(selector)})?.innerText ?? ''`
    return this.browser.run<string>(text).then((shown) => shown.replaceAll('\u00a0', ' '))
  }

  shows(selector: string, wanted: RegExp): Promise<void> {
    return this.#until(`${selector} to show ${wanted}`, async () => wanted.test(await this.textOf(selector)))
  }

  holds(expression: string): Promise<void> {
    return this.#until(expression, () => this.browser.run(`Boolean(${expression})`))
  }

  /** Clicks the controls with these titles or labels, one after the other. */
  async press(within: string, ...titles: string[]): Promise<void> {
    for (const title of titles)
      await this
        .holds(`[...document.querySelectorAll(${JSON.stringify(`${within} :is(button:enabled, a, input, label, summary)`)})]
        .filter((each) => [each.ariaLabel, each.innerText.trim().split('\\n')[0]].includes(${JSON.stringify(title)}))
        .some((each) => (each.focus(), each.click(), true))`)
  }

  async fillIn(values: Record<string, string>): Promise<void> {
    for (const [name, value] of Object.entries(values))
      await this.holds(`[...document.querySelectorAll('.input[name=${name}]')].slice(-1).some((field) => {
        field.value = ${JSON.stringify(value)}
        return field.dispatchEvent(new Event('input', { bubbles: true }))
      })`)
  }

  async chooseFile(file: string): Promise<void> {
    const expression = `document.querySelector('[type=file]')`
    await this.holds(expression)
    const { result } = await this.browser.do<{ result: { objectId: string } }>('Runtime.evaluate', {
      expression,
    })
    await this.browser.do('DOM.setFileInputFiles', { objectId: result.objectId, files: [file] })
  }

  async key(key: keyof typeof KEY_CODES, modifiers = 0): Promise<void> {
    const event = {
      key,
      modifiers,
      windowsVirtualKeyCode: KEY_CODES[key],
      ...(key === 'Enter' && { text: '\r' }),
    }
    for (const type of ['keyDown', 'keyUp'])
      await this.browser.do('Input.dispatchKeyEvent', { type, ...event })
  }

  /** Types a line into an element. */
  async type(selector: string, text: string): Promise<void> {
    await this.holds(`document.querySelector('${selector}')?.checkVisibility()`)
    await this.browser.run(`document.querySelector('${selector}').focus()`)
    await this.browser.do('Input.insertText', { text })
    await this.key('Enter')
  }

  /** Types a line at the guest's serial console, and waits for its answer. */
  async inGuest(line: string, wanted: RegExp): Promise<void> {
    await this.type('.xterm textarea', line)
    await this.shows(CONSOLE, wanted)
  }

  /** Opens a page or an action through the search. */
  async find(words: string): Promise<void> {
    await this.press('.rail', 'Find or do…')
    await this.type('.search input', words)
  }

  /**
   * Fills and submits the open dialog, and waits until its command has succeeded.
   * @param question The question that the command asks, which is answered with Yes.
   * @returns The command line and its output.
   */
  async submit(values: Record<string, string> = {}, question?: RegExp): Promise<string> {
    await this.fillIn(values)
    await this.holds(
      `[...document.querySelectorAll('dialog button:enabled:not([type])')].some((each) => (each.click(), true))`,
    )
    if (question !== undefined) {
      await this.shows('dialog .outcome', question)
      await this.press('dialog', 'Yes')
    }
    const printed = await this.ended()
    if (!printed.endsWith('Done.')) throw new Error(printed)
    if ((await this.textOf('dialog')) !== '') await this.press('dialog', 'Close')
    return printed
  }

  /** Returns the newest command with its output, once it has ended. */
  async ended(): Promise<string> {
    await this.press('footer', 'Commands')
    await this.shows('footer li .outcome', /^(Done|It ended|The result)/)
    const printed = await this.textOf('footer li')
    await this.press('footer', 'Commands')
    return printed.trim()
  }

  /** Returns the serious violations that axe-core finds, and the elements that reach beyond the screen. */
  async faults(): Promise<string[]> {
    if (!(await this.browser.run(`'axe' in window`)))
      await this.browser.run(
        `${readFileSync(createRequire(import.meta.url).resolve('axe-core/axe.min.js'), 'utf8')};0`,
      )
    return this.browser
      .run(`axe.run({ resultTypes: ['violations'], preload: false }).then(({ violations }) => [
      ...violations.filter(({ impact }) => impact === 'serious' || impact === 'critical')
        .map(({ id, nodes: [first] }) => id + ': ' + first.html.slice(0, 150) + first.failureSummary),
      ...[...document.querySelectorAll('html, main, dialog')].filter((each) => each.scrollWidth > each.clientWidth)
        .map((each) => each.localName + ' is too wide'),
    ])`)
  }

  /** Keeps a picture of the page, and fails if the page has a fault. */
  async inspect(name: string): Promise<void> {
    await this.picture(name)
    const faults = [...(await this.faults()), ...this.browser.complaints]
    if (faults.length > 0) throw new Error(`${name}: ${faults.join('\n')}`)
  }

  /** Returns the titles of the buttons that are shown within an element, each once. */
  buttons(within: string): Promise<string[]> {
    const selector = JSON.stringify(`${within} :is(.button, .menu button)`)
    return this.browser.run(
      `[...new Set([...document.querySelectorAll(${selector})].map((each) => each.innerText.trim()))].filter(Boolean)`,
    )
  }

  async picture(name: string): Promise<void> {
    const folder = process.env['GODWIT_PICTURES']
    if (folder !== undefined) writeFileSync(join(folder, `ui-${name}.png`), await this.browser.picture())
  }

  async #until(what: string, isTrue: () => Promise<boolean>): Promise<void> {
    try {
      await until(what, isTrue, this.#patienceMs)
    } catch (error) {
      await this.picture('failure')
      const shown = [await this.textOf('main'), await this.textOf('dialog'), ...this.browser.complaints]
      throw new Error([(error as Error).message, ...shown].join('\n'), { cause: error })
    }
  }
}
