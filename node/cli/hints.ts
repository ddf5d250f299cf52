/**
 * Keeps the site that the operator has typed in the commands that a message suggests. The peer that writes a hint names what its own
 * site has by the bare name, which at the operator's site would mean a namesake.
 */
import type { ErrorEnvelope } from '../control/envelope.ts'
import type { Words } from './invocation.ts'

/** By argument: a suggested command up to that argument, and then a bare name. The name of something new takes no site. */
const SUGGESTED = {
  vm: /(godwit (?:vm (?:snapshot \w+|replica \w+|(?!create |import )[\w-]+)|backup \w+ \S+|history|wait) )([\w/-]+)/g,
  volume: /(godwit volume (?!create )\w+ )([\w/-]+)/g,
  peer: /(godwit peer \w+ )([\w/-]+)/g,
}

export const withTypedSites = (text: string, words: Words): string =>
  Object.entries(SUGGESTED).reduce((hint, [argument, pattern]) => {
    const typed = words[argument] ?? ''
    return hint.replaceAll(pattern, (whole, command: string, name: string) =>
      typed.endsWith(`/${name}`) ? `${command}${typed}` : whole,
    )
  }, text)

export const failureWithTypedSites = (failure: ErrorEnvelope, words: Words = {}): ErrorEnvelope => ({
  ...failure,
  message: withTypedSites(failure.message, words),
  next: withTypedSites(failure.next, words),
})
