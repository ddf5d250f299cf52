/**
 * Detects cloud-config that cloud-init cannot read. cloud-init would skip it, and the guest would start with no user to
 * log in as.
 */
import { isMap, LineCounter, parseDocument } from 'yaml'

/** Matches the first line of cloud-config. Other types of user data begin with another line. */
export const CLOUD_CONFIG = /^\s*#cloud-config[ \t]*(\r|\n|$)/i

/**
 * Matches parser errors inside YAML brackets, which are ignored. This parser needs such lines indented, but
 * cloud-init's parser does not.
 */
const IN_BRACKETS = /^Flow /

/** Returns why cloud-init cannot read the user data, or undefined if it can. */
export function cloudConfigFault(text: string): string | undefined {
  if (!CLOUD_CONFIG.test(text)) return undefined
  const lineCounter = new LineCounter()
  try {
    const options = { version: '1.1', uniqueKeys: false, strict: false, prettyErrors: false } as const
    const document = parseDocument(text.replaceAll(/\r(?!\n)/g, '\n'), { ...options, lineCounter })
    const { contents, errors } = document
    if (errors.some(({ message }) => IN_BRACKETS.test(message))) return undefined
    const [error] = errors
    if (error !== undefined)
      return `line ${lineCounter.linePos(error.pos[0]).line} of the user data is not YAML: ${error.message}`
    return contents === null || isMap(contents) ? undefined : 'the user data must be a map of keys to values'
  } catch {
    return 'the user data is nested too deeply'
  }
}
