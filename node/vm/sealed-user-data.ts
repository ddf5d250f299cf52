/**
 * User data with secrets. It keeps its references, `${secret.NAME}`, and ends in one comment for each site that has the values: an envelope
 * (envelope.ts). So whatever copies user data holds no value. User data without an envelope has no references, whatever it says.
 */

const MARK = '\n#godwit-sealed '
const START = '${secret.'
/** Without a name it stands for the text `${secret.` itself. */
const REFERENCE = /\$\{secret\.([\w-]*)\}/g

/** For text that goes into user data and is no reference, whatever it looks like. */
export const escapeSecrets = (text: string): string => text.replaceAll(START, () => `${START}}`)

export const secretNamesIn = (text: string): string[] =>
  [...new Set(Array.from(text.matchAll(REFERENCE), ([, name = '']) => name))].filter((name) => name !== '')

/** In one pass: a value is not searched for references. */
export const replaceSecrets = (text: string, valueOf: (name: string) => string): string =>
  text.replaceAll(REFERENCE, (_, name: string) => (name === '' ? START : valueOf(name)))

/** User data as it is stored. Without an envelope no host undoes `escapeSecrets`, so this does. */
export const withSealed = (userData: string, sealed: string | undefined): string =>
  sealed === undefined ? replaceSecrets(userData, (name) => `${START}${name}}`) : userData + MARK + sealed

/** `text` is what the operator wrote: compare this, since no two envelopes are the same. */
export function splitSealed(userData: string): { text: string; envelopes: string[] } {
  const parts = userData.split(MARK)
  // An editor may have ended the last line.
  const first = parts.findLastIndex((part, index) => index === 0 || part.trimEnd().includes('\n')) + 1
  return {
    text: parts.slice(0, first).join(MARK),
    envelopes: parts.slice(first).map((part) => part.trimEnd()),
  }
}
