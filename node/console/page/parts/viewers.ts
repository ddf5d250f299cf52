/** Shows a guest's serial console in xterm.js, and its screen in noVNC. Both reconnect when the guest moves or restarts. */
import type * as Fit from '@xterm/addon-fit'
import type * as Xterm from '@xterm/xterm'
import { type Keyboard, keystrokesOf } from '../../model/keyboards.ts'
import type { Order } from '../../model/orders.ts'
import { hangUp, LOST, startRun } from '../state/runs.ts'

/** The part of noVNC's RFB that is used. Its package has no types. */
export type Screen = EventTarget & {
  scaleViewport: boolean
  background: string
  sendCtrlAltDel(): void
  sendKey(keysym: number, code: string | null, isDown?: boolean): void
  focus(): void
}
type NoVnc = { default: new (target: Element, socket: WebSocket) => Screen }

export type Viewer = {
  readonly glass: HTMLElement
  /** Returns the command that connects. It is a function, because a VM's `site/name` changes with a move. */
  readonly orderOf: () => Order
  readonly isUp: () => boolean
  readonly say: (text: string) => void
  readonly onScreen: (screen: Screen) => void
  readonly signal: AbortSignal
}

/**
 * The retries for a lost screen, made while the page lists the guest as up. They are limited, because each attempt adds
 * an event to the host's journal.
 */
const AGAIN = { pauseMs: 2_000, attemptsMax: 30 }
/** The exit statuses after which a retry is useless: a usage error, denied access, and the end of `godwit ui`. */
const FINAL = new Set<number | null>([2, 3, LOST])
/** A paste is sent in parts of this size, because `godwit ui` closes a socket that gets too large a message. */
const PASTE_BYTES = 64 * 1024
/** The keysyms of the keys that give no character. */
const KEYSYMS: Readonly<Record<string, number>> = { ShiftLeft: 0xff_e1, AltRight: 0xfe_03, Enter: 0xff_0d }
/** The delay between typed keys. A guest drops keys that come faster. */
const KEY_MS = 30

/** These libraries are larger than the rest of the page, so they are loaded only for a console. */
const library = (path: string): Promise<unknown> => import(new URL(`lib/${path}`, location.href).href)

/** Resolves when the console has closed. */
export async function showConsole({ glass, orderOf, signal }: Viewer): Promise<void> {
  const { Terminal } = (await library('xterm/lib/xterm.mjs')) as typeof Xterm
  const { FitAddon } = (await library('fit/lib/addon-fit.mjs')) as typeof Fit
  if (signal.aborted) return
  const { backgroundColor: background, fontFamily } = getComputedStyle(glass)
  const terminal = new Terminal({
    fontSize: 13,
    fontFamily,
    scrollback: 5_000,
    minimumContrastRatio: 4.5,
    theme: { background },
  })
  const fit = new FitAddon()
  terminal.loadAddon(fit)
  terminal.open(glass)
  const resizing = new ResizeObserver(() => glass.clientWidth > 0 && fit.fit())
  resizing.observe(glass)
  terminal.focus()
  const run = startRun({ orders: [orderOf()], purpose: 'viewer' })
  const { socket } = run
  let written = 0
  const unsubscribe = run.state.subscribe(({ text }) => {
    terminal.write(text.slice(written).replaceAll(/\r?\n/g, '\r\n'))
    written = text.length
  })
  socket.addEventListener(
    'message',
    ({ data }: MessageEvent<ArrayBuffer>) => terminal.write(new Uint8Array(data)),
    { signal },
  )
  terminal.onData((text) => {
    const bytes = new TextEncoder().encode(text)
    for (let at = 0; at < bytes.length && socket.readyState === WebSocket.OPEN; at += PASTE_BYTES)
      socket.send(bytes.subarray(at, at + PASTE_BYTES))
  })
  signal.addEventListener('abort', () => {
    unsubscribe()
    hangUp(run)
    resizing.disconnect()
    terminal.dispose()
  })
  await run.ended
}

/** Resolves when the screen is lost for good. */
export async function showScreen({ glass, isUp, onScreen, orderOf, say, signal }: Viewer): Promise<void> {
  const { default: Rfb } = (await library('novnc/core/rfb.js')) as NoVnc
  // The connection is retried only after it has succeeded once.
  for (let attemptsLeft = 1; attemptsLeft > 0; attemptsLeft--) {
    while (!isUp() && !signal.aborted) {
      say('The guest is off. Its screen appears when it runs.')
      await pause(AGAIN.pauseMs)
    }
    if (signal.aborted) return
    const run = startRun({ orders: [orderOf()], purpose: 'viewer' })
    const close = (): void => hangUp(run)
    signal.addEventListener('abort', close)
    const screen = Object.assign(new Rfb(glass, run.socket), { scaleViewport: true, background: 'none' })
    screen.addEventListener('connect', () => {
      attemptsLeft = AGAIN.attemptsMax
      say('')
      onScreen(screen)
      // noVNC leaves its canvas out of the order of the Tab key.
      Object.assign(glass.querySelector('canvas') ?? {}, {
        tabIndex: 0,
        role: 'application',
        ariaLabel: 'Screen of the guest',
      })
    })
    const { exit, text } = await run.ended
    signal.removeEventListener('abort', close)
    say(exit === 0 ? 'The guest is off, restarts or moves. Its screen will come back.' : text)
    if (FINAL.has(exit)) return
    await pause(AGAIN.pauseMs)
  }
}

/** Types the text and Enter on the screen of a guest that has the given keyboard layout. */
export async function typeOn(screen: Screen, text: string, keyboard: Keyboard): Promise<void> {
  for (const character of text)
    for (const codes of keystrokesOf(character, keyboard)) {
      const send = (code: string, isDown: boolean): void =>
        screen.sendKey(KEYSYMS[code] ?? character.charCodeAt(0), code, isDown)
      for (const code of codes) send(code, true)
      for (const code of codes.toReversed()) send(code, false)
      await pause(KEY_MS)
    }
  screen.sendKey(KEYSYMS['Enter'] ?? 0, 'Enter')
  screen.focus()
}

const pause = (ms: number): Promise<void> => new Promise((resolve) => setTimeout(resolve, ms))
