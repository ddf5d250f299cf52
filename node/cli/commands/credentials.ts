/**
 * Reads the name and the token for `join` and `login`. A token is never an argument, because all users of a host can
 * read a command's arguments.
 */
import { GodwitError } from '../../../protocols/errors.ts'
import { usage } from '../failures.ts'
import type { Session } from '../session.ts'
import { readText, textOf } from '../input/text-input.ts'

/** The longest input that is accepted as a token. A real token has a few hundred characters. */
const TOKEN_BYTES_MAX = 8 * 1024
/** The most lines of a pasted token, which a mail program may have wrapped. */
const TOKEN_LINES_MAX = 64

export const TOKEN_FILE = {
  flags: '--token-file <file>',
  summary: 'file that contains the token',
  file: 'read',
} as const

export const isName = (name: string): boolean => /^[a-z0-9]([a-z0-9-]{0,61}[a-z0-9])?$/.test(name)

export function checkName(flag: string, name: string): void {
  if (!isName(name)) usage(`${flag} ${name}: use up to 63 of a-z, 0-9 and -, with no - at either end`)
}

type Wanted = {
  readonly what: string
  /** The command that creates the kind of token that is being asked for. */
  readonly next: string
  /** Returns whether the lines typed so far form a complete token. */
  readonly isWhole: (text: string) => boolean
}

/** Reads a token from --token-file, GODWIT_TOKEN or standard input, in that order. */
export async function readToken(session: Session, wanted: Wanted): Promise<string> {
  const { io } = session
  const file = session.text('tokenFile')
  const given = file !== undefined ? readText(io, file) : io.env['GODWIT_TOKEN']
  const text = given ?? (await fromInput(session, wanted))
  if (text === undefined || text.length > TOKEN_BYTES_MAX)
    throw new GodwitError({ code: 'TOKEN_REFUSED', why: 'malformed' })
  if (text.trim() !== '') return text
  return usage(
    `no ${wanted.what}: give it on standard input, in --token-file or in GODWIT_TOKEN`,
    wanted.next,
  )
}

/** Reads a token from standard input, with a prompt on a terminal. Returns undefined if the input is too long. */
async function fromInput({ io }: Session, { isWhole, what }: Wanted): Promise<string | undefined> {
  if (!io.stdinTty) {
    const bytes = await io.readAll(TOKEN_BYTES_MAX)
    return bytes && textOf(bytes, 'stdin')
  }
  io.err(`${what}: `)
  let text = ''
  for (let lines = 0; lines < TOKEN_LINES_MAX; lines++) {
    const line = await io.readLine()
    text += `${line}\n`
    if (line.trim() === '' || isWhole(text)) break
  }
  return text
}
