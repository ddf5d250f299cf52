/**
 * Adds the site that the operator typed to the commands that a message suggests. The peer that writes a hint uses bare
 * names for objects of its own site. At the operator's site, a bare name could mean another object.
 */
import { withSitesInCommands } from '../../base/suggested-commands.ts'
import type { ErrorEnvelope } from '../../endpoints/control/envelope.ts'
import type { Words } from '../invocation.ts'

export const withTypedSites = (text: string, words: Words): string =>
  withSitesInCommands(text, (kind, name) => {
    const [site, typed] = (words[kind] ?? '').split('/')
    return typed === name ? site : undefined
  })

export const failureWithTypedSites = (failure: ErrorEnvelope, words: Words = {}): ErrorEnvelope => ({
  ...failure,
  message: withTypedSites(failure.message, words),
  next: withTypedSites(failure.next, words),
})
