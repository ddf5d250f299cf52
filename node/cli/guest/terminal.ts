/**
 * Connects a console to the local terminal or pipes. Bytes pass unchanged, and the terminal is restored however the
 * command exits.
 */
import { spawnSync } from 'node:child_process'
import { writeSync } from 'node:fs'

export type Terminal = {
  /** Whether the input is a terminal. It is then in raw mode: keys arrive one by one, and Ctrl-C is an ordinary key. */
  readonly isTty: boolean
  onInput(handler: (bytes: Uint8Array) => void): void
  onEnd(handler: () => void): void
  pause(): void
  resume(): void
  /** Writes output, and calls `written` once the terminal or pipe has accepted the bytes. */
  write(bytes: Uint8Array, written: () => void): void
  /** Calls the handler on SIGTERM, SIGHUP and SIGQUIT, and also on SIGINT if the input is no terminal. */
  onSignal(handler: () => void): void
  close(): void
}

/**
 * Resets the terminal modes that a program in the guest may have left on: colours, a hidden cursor, mouse reporting,
 * bracketed paste, application keys, another character set and a scroll region.
 */
const RESET =
  '\u001b[0m\u001b[?25h\u001b[?1000;1002;1003;1004;1006;2004l\u001b[?1l\u001b>\u001b(B\u000f\u001b7\u001b[r\u001b8'
const ALTERNATE = { on: Buffer.from('\u001b[?1049h'), off: Buffer.from('\u001b[?1049l') }

export function openTerminal(): Terminal {
  const { stdin, stdout } = process
  const isTty = stdin.isTTY
  const isScreen = stdout.isTTY
  let isAlternate = false
  let isOpen = true
  const signals = ['SIGTERM', 'SIGHUP', 'SIGQUIT', ...(isTty ? [] : ['SIGINT'])] as NodeJS.Signals[]
  const handlers: (() => void)[] = []
  const signalled = (): void => handlers.forEach((handler) => handler())
  const makeRaw = (): void => {
    stdin.setRawMode(true)
    // Node leaves a translation of line feeds on, which breaks what full-screen programs draw.
    spawnSync('stty', ['-opost'], { stdio: [0, 'ignore', 'ignore'] })
  }
  const restore = (): void => {
    if (!isOpen) return
    isOpen = false
    if (isTty) stdin.setRawMode(false)
    if (!isScreen) return
    try {
      writeSync(1, `${isAlternate ? ALTERNATE.off.toString() : ''}${RESET}`)
    } catch {
      // The terminal is gone, so there is nothing to restore.
    }
  }
  if (isTty) makeRaw()
  for (const signal of signals) process.on(signal, signalled)
  if (isTty) process.on('SIGCONT', makeRaw)
  // The terminal is also restored after an uncaught exception.
  process.once('exit', restore)
  return {
    isTty,
    onInput: (handler) => void stdin.on('data', handler),
    onEnd: (handler) => void stdin.once('end', handler),
    pause: () => void stdin.pause(),
    resume: () => void stdin.resume(),
    write(bytes, written) {
      const [on, off] = [ALTERNATE.on, ALTERNATE.off].map((each) => Buffer.from(bytes).lastIndexOf(each))
      if (on !== off) isAlternate = Number(on) > Number(off)
      stdout.write(bytes, () => written())
    },
    onSignal: (handler) => void handlers.push(handler),
    close() {
      restore()
      process.off('exit', restore)
      process.off('SIGCONT', makeRaw)
      for (const signal of signals) process.off(signal, signalled)
      stdin.removeAllListeners('data')
      stdin.pause()
    },
  }
}
