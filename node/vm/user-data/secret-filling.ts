/**
 * Puts the values of secrets into user data. A scalar with a reference is written again in double quotes, so a value
 * stays one value whatever it holds. Everything else stays byte for byte, because YAML that is read and written again
 * may mean something else, such as `permissions: 0644`.
 */
import { parseDocument, visit } from 'yaml'
import type { SecretValues } from './envelope.ts'
import { replaceSecrets } from './sealed-user-data.ts'
import { isEnvFile, filledLines } from '../containers/env-file.ts'

/** Returns the user data with its secrets filled in, or an error message that quotes no value. */
export function fillSecrets(written: string, values: SecretValues): { text: string } | { why: string } {
  const missing = new Set<string>()
  const filled = (isEnvFile(written) ? filledLines : filledScalars)(written, (text) =>
    replaceSecrets(text, (name) => {
      if (!values.has(name)) missing.add(name)
      return values.get(name) ?? ''
    }),
  )
  return missing.size > 0 ? { why: `no value is given for the secret ${[...missing].join(', ')}` } : filled
}

function filledScalars(written: string, fill: (text: string) => string): { text: string } | { why: string } {
  if (!/^\s*#cloud-config[ \t]*[\r\n]/i.test(written))
    return {
      why: 'secrets go only into a #cloud-config, since a script would run their values: use write_files',
    }
  // cloud-init takes a carriage return alone for the end of a line.
  const source = written.replaceAll(/\r(?!\n)/g, '\n')
  const document = parseDocument(source, {
    version: '1.1',
    schema: 'failsafe',
    resolveKnownTags: false,
    uniqueKeys: false,
    strict: false,
  })
  const [error] = document.errors
  if (error !== undefined)
    return {
      why: `line ${error.linePos?.[0].line} of the user data is not YAML; within brackets a reference needs quotes`,
    }
  let text = ''
  let from = 0
  visit(document, {
    Scalar(_, { range, source: scalar = '' }) {
      const filled = fill(scalar)
      if (filled === scalar || !range) return
      // The range of a block scalar includes its last line break, which has to be put back.
      text += source.slice(from, range[0]) + quoted(filled) + (source[range[1] - 1] === '\n' ? '\n' : '')
      from = range[1]
    },
  })
  return { text: text + source.slice(from) }
}

/**
 * Quotes a value for YAML 1.1. Beyond JSON's escapes, it escapes the characters that YAML 1.1 forbids or reads as line
 * breaks.
 */
export const quoted = (value: string): string =>
  JSON.stringify(value).replaceAll(
    /[\u007F-\u009F\u2028\u2029\uFEFF\uFFFE\uFFFF]/g,
    (character) => `\\u${character.charCodeAt(0).toString(16).padStart(4, '0')}`,
  )
