/**
 * Handles user data with secrets. The user data keeps its references, `${secret.NAME}`, and ends in one comment for
 * each site, which holds the values in an encrypted envelope (envelope.ts). So no copy of user data holds a value in
 * clear text. In user data without an envelope nothing counts as a reference.
 */

const MARK = '\n#godwit-sealed '
const START = '${secret.'
/** Matches a reference to a secret. A reference without a name stands for the literal text `${secret.`. */
const REFERENCE = /\$\{secret\.([\w-]*)\}/g

/** Escapes text for user data, so that no part of it is read as a reference to a secret. */
export const escapeSecrets = (text: string): string => text.replaceAll(START, () => `${START}}`)

export const secretNamesIn = (text: string): string[] =>
  [...new Set(Array.from(text.matchAll(REFERENCE), ([, name = '']) => name))].filter((name) => name !== '')

/** Replaces each reference by its value in one pass, so a value is not searched for references. */
export const replaceSecrets = (text: string, valueOf: (name: string) => string): string =>
  text.replaceAll(REFERENCE, (_, name: string) => (name === '' ? START : valueOf(name)))

/**
 * Returns user data in its stored form, with the envelope of its encrypted secrets appended. Without an envelope no
 * host undoes `escapeSecrets`, so this function does.
 */
export const withSealed = (userData: string, sealed: string | undefined): string =>
  sealed === undefined ? replaceSecrets(userData, (name) => `${START}${name}}`) : userData + MARK + sealed

/**
 * Splits stored user data into the operator's `text` and the envelopes of encrypted secrets. Compare only `text`,
 * because no two envelopes are the same.
 */
export function splitSealed(userData: string): { text: string; envelopes: string[] } {
  const parts = userData.split(MARK)
  // Trailing whitespace is ignored, because an editor may have added a line break after the last envelope of encrypted
  // secrets.
  const first = parts.findLastIndex((part, index) => index === 0 || part.trimEnd().includes('\n')) + 1
  return {
    text: parts.slice(0, first).join(MARK),
    envelopes: parts.slice(first).map((part) => part.trimEnd()),
  }
}
