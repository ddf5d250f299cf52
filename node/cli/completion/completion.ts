/**
 * Shell completion. At each Tab the script of the shell runs `godwit complete --shell=SHELL -- words…`, whose last word is incomplete.
 * The answer is a line `value<tab>summary` for each candidate, or `:files`. It never waits for the peer.
 */
import { readdirSync } from 'node:fs'
import { dirname, join, resolve } from 'node:path'
import { type Names, readNames } from '../../endpoints/control/names-file.ts'
import type { Io } from '../invocation.ts'
import { SHELLS } from './shells.ts'
import { locate } from '../socket-path.ts'
import { hasControls } from '../../base/text.ts'
import { type Offer, offersFor } from './candidates.ts'

export async function complete(argv: readonly string[], io: Io): Promise<void> {
  const shell = SHELLS.find((each) => argv[0] === `--shell=${each}`)
  const typed = argv.slice(argv.indexOf('--') + 1)
  const words = shell === 'bash' ? rejoined(typed).map(unquoted) : typed
  const offers = offersFor(words, await namesFor(words, io))
  if (shell === undefined) return io.out(answerReleased(words.at(-1) ?? '', offers, io))
  if (offers === 'files') return io.out(':files\n')
  // Completion candidates with tabs or line ends are left out, because the output format cannot express them. No valid
  // name has them.
  io.out(offers.flatMap((offer) => (isLine(offer.value) ? [lineOf(offer)] : [])).join(''))
}

const isLine = (text: string): boolean => !/[\t\n]/.test(text) && !hasControls(text)
const lineOf = ({ summary, value }: Offer): string => `${value}\t${summary}\n`

/**
 * Answers scripts that version 0.1.0 printed, which may still be installed and pass no --shell. They let bash expand the
 * candidates (compgen -W), so candidates with characters that are special to a shell are left out. They expect file names.
 */
function answerReleased(typed: string, offers: readonly Offer[] | 'files', io: Io): string {
  const begun = typed.replace(/^-[^=]*=/, '')
  const all = offers === 'files' ? filesAt(begun, io) : offers
  const fitting = all.filter(({ value }) => value.startsWith(begun) && /^[\w./@%+=:,-]+$/.test(value))
  return `${fitting.map(lineOf).join('')}:4\n`
}

function filesAt(typed: string, io: Io): Offer[] {
  const folder = typed.endsWith('/') ? typed : dirname(typed)
  const shown = typed.includes('/') ? folder : ''
  try {
    return readdirSync(resolve(io.cwd, folder), { withFileTypes: true })
      .slice(0, 1_000)
      .map((entry) => join(shown, entry.name) + (entry.isDirectory() ? '/' : ''))
      .map((value) => ({ value, summary: '' }))
  } catch {
    return []
  }
}

/** Rejoins the words that Bash has split at = and :. Bash passes those characters as separate words. */
function rejoined(words: readonly string[]): string[] {
  const breaks = (word: string | undefined): boolean => /^[=:]+$/.test(word ?? '')
  const joined: string[] = []
  for (const [at, word] of words.entries()) {
    const isPart = at > 0 && (breaks(word) || breaks(words[at - 1]))
    joined.push(isPart ? `${joined.pop() ?? ''}${word}` : word)
  }
  return joined
}

/** Removes quotes and backslashes from a word, because Bash passes words as they were typed. */
const unquoted = (word: string): string =>
  word.replaceAll(/'([^']*)'?|"((?:[^"\\]|\\.)*)"?|\\(.)/gs, (_, single, double, escaped) =>
    String(single ?? double?.replaceAll(/\\(["\\$`])/g, '$1') ?? escaped),
  )

/** Reads the names for completion from the data folder that the flags, the environment or the defaults select. */
async function namesFor(words: readonly string[], io: Io): Promise<Names | undefined> {
  const flag = (name: string): Record<string, string> => {
    const at = words.findIndex((word) => word === `--${name}` || word.startsWith(`--${name}=`))
    const value = words[at]?.includes('=') === true ? words[at]?.replace(/^[^=]*=/, '') : words[at + 1]
    return at < 0 || value === undefined ? {} : { [name]: value }
  }
  try {
    const { dataDir } = await locate({ ...flag('config'), ...flag('data-dir'), ...flag('socket') }, io)
    return readNames(dataDir)
  } catch {
    return undefined
  }
}
