/** Shows a guest's serial console in xterm.js, and its screen in noVNC. Both reconnect when the guest moves or restarts. */
import type * as Fit from '@xterm/addon-fit'
import type * as Xterm from '@xterm/xterm'
import { byId, fill, ROOT } from '../../../endpoints/status/page/client.ts'
import { html, put } from '../../../endpoints/status/page/markup.ts'
import type { Order } from './actions.ts'
import { lineOf, LOST, start } from './commands.ts'

/** The part of noVNC's RFB that is used. Its package has no types. */
type Screen = EventTarget & {
  scaleViewport: boolean
  sendCtrlAltDel(): void
  sendKey(keysym: number, code: string | null, isDown?: boolean): void
  focus(): void
}
type NoVnc = { default: new (target: Element, socket: WebSocket) => Screen }

/** The guest that a viewer shows. `name` is a function, because `site/name` changes with a move. */
type Guest = { name(): string; isUp(): boolean }

/**
 * The retries for a lost screen, made while the page lists the guest as up. They are limited, because each attempt adds
 * an event to the host's journal.
 */
const AGAIN = { pauseMs: 2_000, attemptsMax: 30 }
/** The exit statuses after which a retry is useless: a usage error, denied access, and the end of `godwit ui`. */
const FINAL = new Set([2, 3, LOST])
const KEYSYMS = { shift: 0xff_e1, enter: 0xff_0d }
/** The delay between typed keys. A guest drops keys that come faster. */
const KEY_MS = 30

let closing = new AbortController()

export function closeViewer(): void {
  closing.abort()
  closing = new AbortController()
  byId('viewer').replaceChildren()
}

export function openViewer(action: string, guest: Guest): void {
  closeViewer()
  const orderOf = (): Order => ({ action, subject: guest.name() })
  const tools =
    action === 'screen'
      ? html`<button type="button" value="reset">Ctrl-Alt-Del</button>
          <input aria-label="Text to type on the screen" placeholder="Text to type, then Enter" />`
      : html`<button type="button" data-action="take">Take the keyboard</button>`
  const viewer = byId('viewer')
  viewer.dataset['viewer'] = action
  fill(
    viewer,
    put(
      html`<div class="glass"></div>
        <div class="tools">${lineOf(orderOf())}${tools}</div>
        <pre></pre>`,
    ),
  )
  const glass = viewer.querySelector('.glass') as HTMLElement
  if (action === 'screen') void showScreen(glass, orderOf, guest, closing.signal)
  else void showConsole(glass, orderOf, closing.signal)
}

/** Updates the command line below the viewer, because a VM's `site/name` changes when it moves between sites. */
export function drawViewerLine(subject: string): void {
  const viewer = byId('viewer')
  const line = viewer.querySelector('.command')
  const markup = put(lineOf({ action: viewer.dataset['viewer'] ?? '', subject }))
  line?.replaceWith(document.createRange().createContextualFragment(markup))
}

async function showConsole(glass: HTMLElement, orderOf: () => Order, signal: AbortSignal): Promise<void> {
  const { Terminal } = (await import(`${ROOT}lib/xterm/lib/xterm.mjs`)) as typeof Xterm
  const { FitAddon } = (await import(`${ROOT}lib/fit/lib/addon-fit.mjs`)) as typeof Fit
  if (signal.aborted) return
  const terminal = new Terminal({
    fontSize: 13,
    fontFamily: getComputedStyle(glass).fontFamily,
    scrollback: 5_000,
  })
  const fit = new FitAddon()
  terminal.loadAddon(fit)
  terminal.open(glass)
  const resizing = new ResizeObserver(() => fit.fit())
  resizing.observe(glass)
  terminal.focus()
  const { exit, socket } = start(orderOf(), ({ text }) => terminal.write(text.replaceAll(/\r?\n/g, '\r\n')))
  socket.addEventListener('message', ({ data }: MessageEvent<ArrayBuffer>) =>
    terminal.write(new Uint8Array(data)),
  )
  terminal.onData(
    (text) => socket.readyState === WebSocket.OPEN && socket.send(new TextEncoder().encode(text)),
  )
  signal.addEventListener('abort', () => {
    socket.close()
    resizing.disconnect()
    terminal.dispose()
  })
  await exit
  if (!signal.aborted) terminal.write('\r\n[the console is closed]\r\n')
}

async function showScreen(
  glass: HTMLElement,
  orderOf: () => Order,
  guest: Guest,
  signal: AbortSignal,
): Promise<void> {
  const { default: Rfb } = (await import(`${ROOT}lib/novnc/core/rfb.js`)) as NoVnc
  if (signal.aborted) return
  const viewer = byId('viewer')
  const said = viewer.querySelector('pre') as HTMLElement
  const field = viewer.querySelector('input') as HTMLInputElement
  let screen: Screen | undefined
  viewer.querySelector('[value=reset]')?.addEventListener('click', () => screen?.sendCtrlAltDel())
  field.addEventListener('keydown', ({ key }) => {
    if (key !== 'Enter' || screen === undefined) return
    void type(screen, field.value)
    field.value = ''
  })
  // The connection is retried only after it has succeeded once.
  let attemptsLeft = 1
  while (attemptsLeft-- > 0 && !signal.aborted) {
    const { exit, socket } = start(orderOf(), ({ text }) => void (said.textContent = text))
    const close = (): void => socket.close()
    signal.addEventListener('abort', close)
    screen = new Rfb(glass, socket)
    screen.scaleViewport = true
    screen.addEventListener('connect', () => {
      attemptsLeft = AGAIN.attemptsMax
      said.textContent = ''
    })
    const code = await exit
    signal.removeEventListener('abort', close)
    if (FINAL.has(code)) return
    if (code === 0) said.textContent = 'The guest is off, restarts or moves: waiting.'
    do await pause(AGAIN.pauseMs)
    while (!guest.isUp() && !signal.aborted)
  }
}

/** Types the text and Enter on the screen. It assumes that the guest has the US keyboard layout. */
async function type(screen: Screen, text: string): Promise<void> {
  for (const character of text) {
    const isShifted = /[A-Z~!@#$%^&*()_+{}|:"<>?]/.test(character)
    if (isShifted) screen.sendKey(KEYSYMS.shift, 'ShiftLeft', true)
    screen.sendKey(character.codePointAt(0) ?? 0, null)
    if (isShifted) screen.sendKey(KEYSYMS.shift, 'ShiftLeft', false)
    await pause(KEY_MS)
  }
  screen.sendKey(KEYSYMS.enter, 'Enter')
  screen.focus()
}

const pause = (ms: number): Promise<void> => new Promise((resolve) => setTimeout(resolve, ms))
