/** Parses YAML with work in proportion to its length: the library alone is quadratic in keys and aliases, and recursive in depth. */
import {
  Composer,
  type CST,
  type Document,
  isAlias,
  isCollection,
  isPair,
  isScalar,
  Lexer,
  type LineCounter,
  type Node,
  Parser,
} from 'yaml'

export type Fault = { readonly offset: number; readonly why: string }

/** The deepest stack that the parser may reach. It is more than twice the depth of any of Godwit's schemas. */
const DEPTH_MAX = 64
/**
 * The most aliases in a document. The library looks each alias up among all earlier anchors and aliases, which takes
 * quadratic time.
 */
const ALIASES_MAX = 2_048
/**
 * Parsing stops after this many mistakes, because the parser creates an Error for each of them and only the first is
 * shown.
 */
const MISTAKES_MAX = 100

export function parseBounded(
  text: string,
  lines: LineCounter,
  documentsMax: number,
): Document.Parsed[] | Fault {
  const parser = new Parser(lines.addNewLine)
  lines.addNewLine(0)
  const tokens: CST.Token[] = []
  let documents = 0
  let mistakes = 0
  for (const lexeme of new Lexer().lex(text)) {
    for (const token of parser.next(lexeme)) {
      tokens.push(token)
      if (token.type === 'document') documents++
      if (token.type === 'error') mistakes++
    }
    if (parser.stack.length > DEPTH_MAX) return { offset: parser.offset, why: 'nested too deeply' }
    if (documents > documentsMax || mistakes > MISTAKES_MAX) break
  }
  tokens.push(...parser.end())
  const composer = new Composer({ stringKeys: true, uniqueKeys: false })
  const all = [...composer.compose(tokens, true, text.length)]
  const offset = all[documentsMax]?.range[0]
  if (offset === undefined) return all
  return {
    offset,
    why: documentsMax === 1 ? 'only one document is allowed' : `more than ${documentsMax} documents`,
  }
}

/** Finds duplicate keys, and aliases that would make the text longer than `lengthMax` if they were written out. */
export function faultIn({ contents }: Document.Parsed, lengthMax: number): Fault | undefined {
  const anchors = new Map<string, number>()
  let aliases = 0
  let addedLength = 0
  const visit = (node: unknown): Fault | undefined => {
    if (isPair(node)) return visit(node.key) ?? visit(node.value)
    if (!isAlias(node) && !isScalar(node) && !isCollection(node)) return undefined
    const [offset = 0, end = 0] = node.range ?? []
    if (isAlias(node)) {
      addedLength += anchors.get(node.source) ?? 0
      if (++aliases > ALIASES_MAX) return { offset, why: `more than ${ALIASES_MAX} aliases` }
      if (addedLength <= lengthMax) return undefined
      return {
        offset: 0,
        why: `excessive alias count: the aliases stand for more than ${lengthMax} characters`,
      }
    }
    const before = addedLength
    // An anchor's length counts as infinite until its node ends, because an alias inside its own anchor would expand
    // without end.
    if (node.anchor !== undefined) anchors.set(node.anchor, Infinity)
    const keys = new Set<unknown>()
    for (const item of isScalar(node) ? [] : node.items) {
      const key = isPair(item) && isScalar(item.key) ? item.key : undefined
      if (key !== undefined && keys.has(key.value))
        return { offset: (key as Node).range?.[0] ?? offset, why: 'map keys must be unique' }
      if (key !== undefined) keys.add(key.value)
      const fault = visit(item)
      if (fault !== undefined) return fault
    }
    if (node.anchor !== undefined) anchors.set(node.anchor, end - offset + addedLength - before)
    return undefined
  }
  return visit(contents)
}
