/** A headless Chromium, driven by its DevTools protocol. It is closed with its folder. */
import { type ChildProcess, spawn } from 'node:child_process'
import { mkdtempSync, rmSync } from 'node:fs'
import { tmpdir } from 'node:os'
import { join } from 'node:path'
import { createInterface } from 'node:readline'

/** Its requests to its makers would only fail. */
const QUIET = [
  '--headless',
  '--disable-gpu',
  '--disable-quic',
  '--no-first-run',
  '--disable-background-networking',
  '--disable-component-update',
  '--disable-sync',
]
/** It takes a second on an idle machine. */
const START_MS = 120_000

type Answer = {
  readonly id?: number
  readonly method?: string
  readonly params?: object
  readonly result?: object
}
export type Screen = { readonly width: number; readonly height: number; readonly dark?: boolean }

export class Browser {
  readonly #process: ChildProcess
  readonly #folder: string
  readonly #socket: WebSocket
  readonly #waiting = new Map<number, (answer: Answer) => void>()
  #session: string | undefined
  #id = 0
  /** Addresses of all requests. */
  readonly requests: string[] = []
  /** What the browser has refused, and errors of scripts. */
  readonly complaints: string[] = []

  private constructor(child: ChildProcess, folder: string, socket: WebSocket) {
    this.#process = child
    this.#folder = folder
    this.#socket = socket
    socket.addEventListener('message', ({ data }) => this.#hear(JSON.parse(String(data)) as Answer))
  }

  static async open(program = process.env['CHROMIUM'] ?? 'chromium'): Promise<Browser> {
    const folder = mkdtempSync(join(tmpdir(), 'godwit-browser-'))
    const asRoot = process.getuid?.() === 0 ? ['--no-sandbox'] : []
    const options = [
      ...QUIET,
      ...asRoot,
      `--user-data-dir=${folder}`,
      '--remote-debugging-port=0',
      'about:blank',
    ]
    const child = spawn(program, options, { stdio: ['ignore', 'ignore', 'pipe'] })
    const address = await new Promise<string>((resolve, reject) => {
      const timer = setTimeout(() => reject(new Error(`${program} has not started`)), START_MS)
      child.once('error', reject)
      createInterface({ input: child.stderr }).on('line', (line) => {
        const [, found] = /listening on (ws:\S+)/.exec(line) ?? []
        if (found === undefined) return
        clearTimeout(timer)
        resolve(found)
      })
    })
    const socket = new WebSocket(address)
    await new Promise((resolve) => socket.addEventListener('open', resolve, { once: true }))
    const browser = new Browser(child, folder, socket)
    const { targetId } = await browser.do<{ targetId: string }>('Target.createTarget', { url: 'about:blank' })
    const attached = { targetId, flatten: true }
    browser.#session = (await browser.do<{ sessionId: string }>('Target.attachToTarget', attached)).sessionId
    for (const domain of ['Page', 'Runtime', 'Network', 'Log']) await browser.do(`${domain}.enable`)
    return browser
  }

  do<T>(method: string, params: object = {}): Promise<T> {
    const id = ++this.#id
    const session = this.#session === undefined ? {} : { sessionId: this.#session }
    this.#socket.send(JSON.stringify({ id, method, params, ...session }))
    return new Promise((resolve) => this.#waiting.set(id, ({ result }) => resolve(result as T)))
  }

  async screen({ dark = false, height, width }: Screen): Promise<void> {
    const metrics = { width, height, deviceScaleFactor: 1, mobile: width < 600 }
    await this.do('Emulation.setDeviceMetricsOverride', metrics)
    const features = [{ name: 'prefers-color-scheme', value: dark ? 'dark' : 'light' }]
    await this.do('Emulation.setEmulatedMedia', { features })
  }

  async visit(url: string): Promise<void> {
    await this.do('Page.navigate', { url })
  }

  /** The value of an expression in the page. */
  async run<T>(expression: string): Promise<T> {
    const { exceptionDetails, result } = await this.do<{ result: { value: T }; exceptionDetails?: object }>(
      'Runtime.evaluate',
      { expression, returnByValue: true, awaitPromise: true },
    )
    if (exceptionDetails !== undefined) throw new Error(JSON.stringify(exceptionDetails))
    return result.value
  }

  async picture(isWhole = false): Promise<Buffer> {
    const { data } = await this.do<{ data: string }>('Page.captureScreenshot', {
      captureBeyondViewport: isWhole,
    })
    return Buffer.from(data, 'base64')
  }

  async close(): Promise<void> {
    const ended = new Promise((resolve) => this.#process.once('exit', resolve))
    this.#socket.close()
    this.#process.kill()
    await ended
    rmSync(this.#folder, { recursive: true, force: true, maxRetries: 5 })
  }

  #hear(answer: Answer): void {
    const { id, method, params } = answer
    if (id !== undefined) {
      this.#waiting.get(id)?.(answer)
      this.#waiting.delete(id)
    }
    if (method === 'Network.requestWillBeSent')
      this.requests.push((params as { request: { url: string } }).request.url)
    if (method === 'Runtime.exceptionThrown') this.complaints.push(JSON.stringify(params))
    if (method === 'Log.entryAdded') this.complaints.push((params as { entry: { text: string } }).entry.text)
  }
}
