/** Finds cloud-config that cloud-init cannot read: it goes on without it, and the guest starts with no user to log in as. */
import { isMap, LineCounter, parseDocument } from 'yaml'

/** Other types of user data begin with another line. */
export const CLOUD_CONFIG = /^\s*#cloud-config[ \t]*(\r|\n|$)/i

/** Lines in brackets must be indented for this parser, and need not be for cloud-init's. */
const IN_BRACKETS = /^Flow /

/** Undefined for what cloud-init can read. */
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
