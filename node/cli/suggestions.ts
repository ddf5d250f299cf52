/** Finds the command that an operator meant by an unknown word. */
import type { Command as Parser } from 'commander'

/**
 * Maps commands of other VM and container tools to the nearest Godwit command. Commands with exactly the same meaning
 * are aliases instead (commands.ts).
 */
const OTHER_TOOLS: Readonly<Record<string, string>> = {
  attach: 'console',
  cordon: 'drain',
  cp: 'copy',
  destroy: 'delete',
  get: 'list',
  kill: 'stop --kill',
  launch: 'create',
  poweroff: 'stop',
  reboot: 'restart',
  remove: 'delete',
  run: 'create',
  shutdown: 'stop',
  status: 'show',
  suspend: 'pause',
  uncordon: 'drain --undo',
  undrain: 'drain --undo',
  unpause: 'resume',
  update: 'set',
}

/**
 * Returns the words to suggest in place of the unknown `word`: `stop --kill` for `vm kill`, or `vm start` for `godwit
 * start`.
 */
export function suggestionFor(parser: Parser, word: string): string | undefined {
  const near = nearest(word, namesIn(parser))
  if (near !== undefined) return near
  const elsewhere = Object.hasOwn(OTHER_TOOLS, word) ? OTHER_TOOLS[word] : undefined
  const isHere = (line: string): boolean => namesIn(parser).includes(line.split(' ')[0] ?? '')
  if (elsewhere !== undefined && isHere(elsewhere)) return elsewhere
  const vm = parser.parent === null ? parser.commands.find((each) => each.name() === 'vm') : undefined
  if (vm === undefined) return undefined
  const inside = namesIn(vm).includes(word) ? word : elsewhere
  return inside === undefined || !namesIn(vm).includes(inside.split(' ')[0] ?? '')
    ? undefined
    : `vm ${inside}`
}

const namesIn = (parser: Parser): string[] =>
  parser.commands.flatMap((each) => [each.name(), ...each.aliases()])

/** Returns a known word that begins with `typed`, or differs from it by one typing mistake. */
function nearest(typed: string, known: readonly string[]): string | undefined {
  const slips = (word: string): Set<string> => {
    const made = new Set<string>([word])
    for (let at = 0; at <= word.length; at++) {
      made.add(word.slice(0, at) + word.slice(at + 1))
      made.add(word.slice(0, at) + (word[at + 1] ?? '') + (word[at] ?? '') + word.slice(at + 2))
    }
    return made
  }
  const mine = slips(typed.slice(0, 32).toLowerCase())
  const begun = known.find((word) => typed.length >= 2 && word.startsWith(typed))
  return (
    begun ??
    known.find((word) => word.length + typed.length >= 5 && [...slips(word)].some((slip) => mine.has(slip)))
  )
}
