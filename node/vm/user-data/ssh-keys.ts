/**
 * Adds public keys of SSH to user data. The operator's text stays as it is, to the byte: YAML that is read and written again may mean
 * something else to cloud-init, such as `permissions: 0644`. So lines are inserted, and the result is read again to check it.
 */
import { isDeepStrictEqual } from 'node:util'
import { isMap, isScalar, isSeq, parseDocument } from 'yaml'

const KEY = 'ssh_authorized_keys'
const HEADER = '#cloud-config\n'
/** Matches a line of authorized_keys, with or without options before the type. */
const PUBLIC_KEY = /(^|\s)(ssh-|ecdsa-sha2-|sk-)[\w@.-]+[ \t]+AAAA[A-Za-z0-9+/]{20,}={0,3}(\s|$)/

type Refused = { readonly why: string }

/**
 * Returns the keys in a file like id_ed25519.pub or authorized_keys. No error message quotes a line, which may be a
 * secret.
 */
export function keysIn(text: string): string[] | Refused {
  if (/PRIVATE KEY|^PuTTY-User-Key-File/m.test(text))
    return { why: 'this is a private key: give the public one, whose name ends in .pub' }
  if (text.includes('BEGIN SSH2 PUBLIC KEY'))
    return { why: 'this key has the format of RFC 4716: convert it with `ssh-keygen -i -f FILE`' }
  const lines = text.split(/\r\n?|\n/).map((line) => line.trim())
  const isKey = (line: string): boolean => line !== '' && !line.startsWith('#')
  const wrong = lines.findIndex((line) => isKey(line) && !PUBLIC_KEY.test(line))
  if (wrong >= 0) return { why: `line ${wrong + 1} is not a public key like "ssh-ed25519 AAAA… name"` }
  return lines.some(isKey) ? lines.filter(isKey) : { why: 'it holds no key' }
}

/**
 * Returns the user data with the keys added. `hasNoDefaultUser` warns that the user data leaves out the image's default
 * user, to whom cloud-init gives the keys.
 */
export function withSshKeys(
  userData: string | undefined,
  keys: readonly string[],
): { readonly text: string; readonly hasNoDefaultUser?: boolean } | Refused {
  const unique = [...new Set(keys)]
  if (userData === undefined || userData.trim() === '') return merged(HEADER, unique)
  if (/^\s*#cloud-config[ \t]*(\r|\n|$)/i.test(userData)) return merged(userData, unique)
  if (!/^\s*#!/.test(userData))
    return { why: 'keys are added only to a cloud-config or a script: write them into the user data' }
  const parts = [
    { type: 'text/cloud-config', content: `${HEADER}${listOf(unique, '').join('\n')}\n` },
    { type: 'text/x-shellscript', content: userData },
  ]
  return { text: `#cloud-config-archive\n${JSON.stringify(parts, undefined, 2)}\n` }
}

/** Returns the end of each public key in a text. It is enough to find the key in a file of authorized keys. */
export const keyPartsIn = (text: string): string[] =>
  Array.from(
    text.matchAll(
      /(?:ssh-|ecdsa-sha2-|sk-)[\w@.-]+[ \t]+AAAA[A-Za-z0-9+/]*?([A-Za-z0-9+/]{32})(?![A-Za-z0-9+/])/g,
    ),
    ([, part = '']) => part,
  )

/** Returns user data without the keys that `withSshKeys` adds, which are those of the image's default user. */
export function withoutSshKeys(userData: string): string | Refused {
  // This is the archive that `withSshKeys` makes of a script.
  const script =
    /^#cloud-config-archive\n\[\n.*"type": "text\/x-shellscript",\s+"content": (".*")\s+\}\n\]\n$/s.exec(
      userData,
    )?.[1]
  if (script !== undefined && userData.includes(`"content": "#cloud-config\\n${KEY}:`))
    return JSON.parse(script) as string
  const { [KEY]: own, ...others } = (/^\s*#cloud-config\s/i.test(userData) && valueOf(userData)) || {}
  const { contents } = documentOf(userData)
  if (own === undefined || !isMap(contents)) return userData
  const pair = contents.items.findLast(({ key }) => isScalar(key) && key.value === KEY)
  const from = pair?.key.range[0] ?? 0
  const to = (pair?.value ?? pair?.key)?.range[2] ?? from
  const text = userData.slice(0, from) + userData.slice(to).replace(/^,? */, '')
  return isDeepStrictEqual(valueOf(text), others)
    ? text
    : { why: `the keys cannot be taken out of this cloud-config: use --user-data` }
}

const quoted = (key: string): string => JSON.stringify(key)
const listOf = (keys: readonly string[], indent: string): string[] => [
  `${KEY}:`,
  ...keys.map((key) => `${indent}  - ${quoted(key)}`),
]

function merged(text: string, wanted: readonly string[]): ReturnType<typeof withSshKeys> {
  const before = valueOf(text)
  const own = before?.[KEY] ?? []
  const cannot = { why: `the keys cannot be added to this cloud-config: write them under ${KEY} in it` }
  if (before === undefined || !Array.isArray(own)) return cannot
  const keys = wanted.filter((key) => !own.includes(key))
  const result = keys.length === 0 ? text : inserted(text, keys)
  if (!isDeepStrictEqual(valueOf(result), { ...before, [KEY]: [...keys, ...(own as unknown[])] }))
    return cannot
  const { users } = before
  return { text: result, hasNoDefaultUser: Array.isArray(users) && !users.includes('default') }
}

/**
 * Parses YAML, treating a lone carriage return as a line break as cloud-init does. Offsets in the document are valid in
 * the original text.
 */
const documentOf = (text: string) =>
  parseDocument(text.replaceAll(/\r(?!\n)/g, '\n'), { version: '1.1', uniqueKeys: false, strict: false })

/** Returns the YAML map in the text, or undefined if the text is not a map. */
function valueOf(text: string): Record<string, unknown> | undefined {
  try {
    const document = documentOf(text)
    const value: unknown = document.errors.length > 0 ? [] : (document.toJS() ?? {})
    return typeof value === 'object' && !Array.isArray(value) ? (value as Record<string, unknown>) : undefined
  } catch {
    return undefined
  }
}

/** Inserts SSH keys into the text of a cloud-config, before any existing keys. */
function inserted(text: string, keys: readonly string[]): string {
  const end = /\r\n?|\n/.exec(text)?.[0] ?? '\n'
  const at = (offset: number, added: string): string => text.slice(0, offset) + added + text.slice(offset)
  const indentAt = (offset: number): string =>
    ' '.repeat(/[^\r\n]*$/.exec(text.slice(0, offset))?.[0].length ?? 0)
  const { contents } = documentOf(text)
  if (!isMap(contents)) return [text.replace(/(\r\n?|\n)$/, ''), ...listOf(keys, ''), ''].join(end)
  const inBrackets = keys.map(quoted).join(', ')
  const pair = contents.items.findLast(({ key }) => isScalar(key) && key.value === KEY)
  const [start] = (pair?.value ?? contents).range
  if (pair === undefined && contents.flow === true) return at(start + 1, `${KEY}: [${inBrackets}], `)
  if (pair === undefined) return at(start, [...listOf(keys, indentAt(start)), indentAt(start)].join(end))
  if (!isSeq(pair.value)) return at(start, ` [${inBrackets}] `)
  if (pair.value.flow === true) return at(start + 1, `${inBrackets}, `)
  return at(start, keys.map((key) => `- ${quoted(key)}${end}${indentAt(start)}`).join(''))
}
