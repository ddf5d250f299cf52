/** Reads what a page tells its reader to do: the commands of its `console` blocks, and the files of its blocks with a title. */

export type PageCommand = {
  readonly kind: 'command'
  /** The number of the line with the prompt, counted from 1. */
  readonly line: number
  readonly host: string
  /** The command in one line, without its prompt and its comment. */
  readonly text: string
  /** The lines that the page shows below the command. */
  readonly output: readonly string[]
  /** How many lines of the page come before the output. */
  readonly outputAt: number
  /** What precedes each line of a block that stands in a list or in a box. */
  readonly indent: string
}

export type PageFile = {
  readonly kind: 'file'
  readonly line: number
  readonly path: string
  readonly content: string
}

export type Step = PageCommand | PageFile

type Block = {
  readonly info: string
  readonly indent: string
  /** The number of the line that opens the block. */
  readonly line: number
  readonly lines: string[]
}

const FENCE = /^([ >]*)```(.*)$/
const PROMPT = /^([a-z][a-z0-9-]*)[#$] (.+)$/

/** @throws Error if a `console` block does not begin with a prompt, because nothing would check its first lines. */
export function stepsOf(page: string): Step[] {
  return blocksOf(page).flatMap((block): Step[] => {
    if (block.info === 'console') return commandsIn(block)
    const path = /\btitle="(.+?)"/.exec(block.info)?.[1]
    if (path === undefined) return []
    return [{ kind: 'file', line: block.line, path, content: `${block.lines.join('\n')}\n` }]
  })
}

export const commandsOf = (page: string): PageCommand[] =>
  stepsOf(page).filter((step) => step.kind === 'command')

/** Returns the page with other lines below one of its commands. */
export function withOutput(
  page: string,
  { indent, output, outputAt }: PageCommand,
  lines: readonly string[],
): string {
  const indented = lines.map((line) => `${indent}${line}`.trimEnd())
  return page
    .split('\n')
    .toSpliced(outputAt, output.length, ...indented)
    .join('\n')
}

/** Returns the arguments of every `godwit` on a page: after a prompt, in other code, and inside a sentence. */
export function argumentsOn(page: string): string[] {
  const prose = page.replaceAll(/```[^]*?```/g, '')
  const code = [
    ...commandsOf(page).map(({ text }) => text),
    ...blocksOf(page).flatMap(({ info, lines }) => (/^(console|text)$/.test(info) ? [] : lines)),
    ...prose.split('\n').filter((line) => line.startsWith('    ')),
    ...[...prose.matchAll(/`(godwit [^`]+)`/g)].map(([, quoted = '']) => quoted),
  ]
  return code
    .map((line) => withoutComment(line.replaceAll(/\s+/g, ' ')))
    .flatMap((line) => [...line.matchAll(/(?:^|[|;&(] ?|sudo |ssh [^|;&]*?)godwit ([a-z][^|;&<>')]*)/g)])
    .map(([, typed = '']) => typed.trim())
}

function blocksOf(page: string): Block[] {
  const blocks: Block[] = []
  let open: Block | undefined
  for (const [index, line] of page.split('\n').entries()) {
    const [fence, indent = '', info = ''] = FENCE.exec(line) ?? []
    if (fence === undefined) open?.lines.push(line.slice(open.indent.length))
    else if (open !== undefined) open = undefined
    else {
      open = { info: info.trim(), indent, line: index + 1, lines: [] }
      blocks.push(open)
    }
  }
  return blocks
}

function commandsIn({ indent, line, lines }: Block): PageCommand[] {
  const starts = lines.flatMap((text, index) => (PROMPT.test(text) ? [index] : []))
  if (starts[0] !== 0) throw new Error(`the console block in line ${line} does not begin with a prompt`)
  return starts.map((start, position) => {
    const own = lines.slice(start, starts[position + 1])
    const typedLines = own.findIndex((text) => !text.endsWith('\\')) + 1
    const joined = own
      .slice(0, typedLines)
      .join('\n')
      .replaceAll(/ *\\\n */g, ' ')
    const [, host = '', typed = ''] = PROMPT.exec(joined) ?? []
    return {
      kind: 'command',
      line: line + start + 1,
      host,
      text: withoutComment(typed),
      output: own.slice(typedLines, own.findLastIndex((text) => text.trim() !== '') + 1),
      outputAt: line + start + typedLines,
      indent,
    }
  })
}

/** A `#` between quotes begins no comment. */
const withoutComment = (text: string): string =>
  text.replaceAll(/('[^']*'|"[^"]*")| #.*$/g, (_, quoted?: string) => quoted ?? '').trim()
