/**
 * Shell completion. At each Tab the script of the shell runs `godwit complete --shell=SHELL -- words…`, whose last word is incomplete.
 * The answer is a line `value<tab>summary` for each candidate, or `:files`. It never waits for the peer.
 */
import { type Names, readNames } from '../../endpoints/control/names-file.ts'
import type { Io } from '../invocation.ts'
import { SHELLS } from './shells.ts'
import { locate } from '../socket-path.ts'
import { hasControls } from '../../base/text.ts'
import { type Offer, offersFor } from './candidates.ts'

export async function complete(argv: readonly string[], io: Io): Promise<void> {
  const shell = SHELLS.find((each) => argv[0] === `--shell=${each}`)
  // An unknown script gets no candidates, because it may let its shell expand them.
  if (shell === undefined) return
  const typed = argv.slice(argv.indexOf('--') + 1)
  const words = shell === 'bash' ? rejoined(typed).map(unquoted) : typed
  const offers = offersFor(words, await namesFor(words, io))
  if (offers === 'files') return io.out(':files\n')
  // Completion candidates with tabs or line ends are left out, because the output format cannot express them. No valid
  // name has them.
  io.out(offers.flatMap((offer) => (isLine(offer.value) ? [lineOf(offer)] : [])).join(''))
}

const isLine = (text: string): boolean => !/[\t\n]/.test(text) && !hasControls(text)
const lineOf = ({ summary, value }: Offer): string => `${value}\t${summary}\n`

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
