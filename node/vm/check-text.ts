/**
 * Parses the checks of a guest, as they are written in `health` of a spec and in `vm move --check`:
 *
 *   tcp:5432          a server accepts connections
 *   http:80/healthz   a GET is answered with a status from 200 to 399; the path is optional
 *   exec:pg_isready   a program with its words, quoted as for a shell, that runs without one
 *   in:web CHECK      such a command, or the next kind, in the sidecar `web`
 *   any other text    a command that the guest's shell runs through its agent, and that exits with 0
 *
 * A command or a path may hold a password, and viewers read events and jobs. So messages never quote a command or path,
 * and use `nameOfCheck` instead.
 */
import { wordsOf } from './shell-words.ts'

export const HOW_TO_CHECK = 'write tcp:PORT, or a command for the shell of the guest, or http:PORT/PATH'

/** A TCP or HTTP check. Only an HTTP check has a `path`. */
export type ServerCheck = { readonly port: number; readonly path?: string }

/** Whether a check is a command. `https:` is not supported, and is refused rather than run as a command. */
export const isCommand = (check: string): boolean => !/^(tcp|https?):/.test(check)

/**
 * Parses a TCP or HTTP check. Returns undefined for a command or an invalid text. A path goes into the request line, so
 * it must have no spaces or control characters.
 */
export function serverOf(check: string): ServerCheck | undefined {
  const [, tcp, http, path = '/'] = /^(?:tcp:(\d{1,5})|http:(\d{1,5})(\/[!-~]*)?)$/.exec(check) ?? []
  const port = Number(tcp ?? http)
  if (!(port >= 1 && port <= 65_535)) return undefined
  return tcp === undefined ? { port, path } : { port }
}

/**
 * Returns the command line of a check, and the sidecar in which it runs.
 * @param os The guest's operating system. Windows has another shell.
 */
export function commandOf(check: string, os: string | undefined): { words: string[]; sidecar?: string } {
  const [, sidecar, isPlain, text = ''] = /^(?:in:(\S+)\s+)?(exec:)?(.*)$/s.exec(check) ?? []
  const words = isPlain ? (wordsOf(text) ?? []) : [...shellOf(os), text]
  return { words, ...(sidecar && { sidecar }) }
}

export const shellOf = (os: string | undefined): string[] =>
  os === 'windows' ? ['cmd.exe', '/c'] : ['/bin/sh', '-c']

export const isCheck = (text: string): boolean =>
  text.trim() !== '' &&
  (isCommand(text) ? commandOf(text, '').words.length > 0 : serverOf(text) !== undefined)

/**
 * Returns a name for a check that reveals neither its command nor its path. `index` is the check's position among all
 * checks.
 */
export const nameOfCheck = (check: string, index: number): string =>
  isCommand(check) ? `command ${index + 1}` : check.replace(/\/.*/s, '')
