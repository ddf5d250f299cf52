/** Compares the output that a page shows with that of a terminal, and chooses the lines that a recording puts into the page. */

type Lines = readonly string[]

/** This line of a page stands for any number of lines that are left out. */
const GAP = '...'
const REQUEST = /^\?(?: \/(?<pattern>.+)\/(?<flags>i?)| (?<end>head|tail) (?<count>\d+))?$/

/** What may differ between two runs, in the order of replacement. Words, states and counts may not. */
const VARYING: readonly (readonly [name: string, pattern: RegExp])[] = [
  ['password', /(?<=password:? )[a-z0-9]{12}\b/g],
  ['id', /\b[0-9a-f]{8}(-[0-9a-f]{4}){3}-[0-9a-f]{12}\b/g],
  ['id', /\b[a-z0-9]{8}-[a-z0-9]{26}\b/gi],
  ['mac', /\b[0-9a-f]{2}(:[0-9a-f]{2}){5}\b/g],
  ['ipv6', /\bf[de][0-9a-f]{2}:[0-9a-f:]+/g],
  ['date', /\b\d{4}-\d\d(-\d\dT?)?|\b(Jan|Feb|Mar|Apr|May|Jun|Jul|Aug|Sep|Oct|Nov|Dec) \d\d?\b/g],
  ['date', /\b\d{8}-\d{6}\b/g],
  ['time', /(?<![\d.:])\d\d:\d\d(:\d\d(\.\d+)?)?Z?(?!\d)/g],
  ['key', /(?=[\w+/-]*[A-Z])(?=[\w+/-]*[a-z])(?<![\w+/-])[\w+/-]{32,}=*/g],
  ['id', /\b([0-9a-f]{8,}|(?=[a-z]*\d)[a-z0-9]{12,}|12D3Koo\w*)\b/gi],
  ['size', /\b\d+(\.\d+)?( ?([kKMGT]i?)?(B|bit)|[KMGT]i?)\b/g],
  ['share', /\b\d+(\.\d+)? ?%/g],
  ['duration', /\b\d+(\.\d+)? ?(ms|s|min|m|h|d)( ago)?\b|(?<!-)\bnow\b/g],
]

/** Whether a writer has left a `?` for a recording to replace. */
export const isRequest = (shown: Lines): boolean => shown.length === 1 && REQUEST.test(shown[0] ?? '')

/**
 * Whether the terminal shows what the page does. A page that shows no output agrees with any.
 * @param varies A regular expression for further text that may differ.
 */
export function agrees(shown: Lines, screen: Lines, varies?: string): boolean {
  if (shown.length === 0) return true
  const actual = screen.map((line) => shapeOf(line, varies))
  // These are the positions on the screen at which the next line of the page may stand.
  let positions = [0]
  for (const line of shown) {
    const shape = shapeOf(line, varies)
    const [first = Infinity] = positions
    if (line.trim() === GAP) positions = [...actual.keys(), actual.length].filter((at) => at >= first)
    else positions = positions.filter((at) => isSame(shape, actual[at])).map((at) => at + 1)
  }
  return positions.includes(actual.length)
}

/**
 * Returns the lines that replace a `?` or stale output. Stale output with gaps stays an excerpt of the same lines.
 * @returns Undefined if the screen lacks the lines that the page asks for.
 */
export function recorded(shown: Lines, screen: Lines): string[] | undefined {
  const kept = isRequest(shown) ? requested(shown[0] ?? '', screen) : successors(shown, screen)
  if (kept.length === 0 && shown[0] !== '?') return undefined
  return screen
    .map((line, at) => (kept.includes(at) ? line : GAP))
    .filter((line, at, lines) => line !== GAP || lines[at - 1] !== GAP)
}

function requested(request: string, screen: Lines): number[] {
  const { count, end, flags, pattern = '' } = REQUEST.exec(request)?.groups ?? {}
  const all = [...screen.keys()]
  if (end === 'head') return all.slice(0, Number(count))
  if (end === 'tail') return all.slice(-Number(count))
  return all.filter((at) => new RegExp(pattern, flags).test(screen[at] ?? ''))
}

/** Finds each line of an excerpt on the screen, or else a line with the same first word. It finds all or none. */
function successors(shown: Lines, screen: Lines): number[] {
  const lines = shown.filter((line) => line.trim() !== GAP)
  if (lines.length === shown.length) return [...screen.keys()]
  const found: number[] = []
  for (const line of lines) {
    const find = (key: (text: string) => string | undefined): number | undefined =>
      screen.keys().find((at) => at > (found.at(-1) ?? -1) && key(screen[at] ?? '') === key(line))
    const at = find(shapeOf) ?? find((text) => shapeOf(text).split(' ')[0])
    if (at === undefined) return []
    found.push(at)
  }
  return found
}

function shapeOf(line: string, varies?: string): string {
  let shape = line.replaceAll(/\s+/g, ' ')
  if (varies !== undefined) shape = shape.replaceAll(new RegExp(varies, 'g'), '<varies>')
  for (const [name, pattern] of VARYING) shape = shape.replaceAll(pattern, ` <${name}> `)
  return shape.replaceAll(/ +/g, ' ').trim()
}

/** A table cuts its last column at a place that depends on the widths of the other columns. */
function isSame(shown: string, actual: string | undefined): boolean {
  if (actual === undefined) return false
  const isCutFrom = (cut: string, whole: string): boolean =>
    cut.endsWith('…') && whole.startsWith(cut.slice(0, -1).trimEnd())
  return shown === actual || isCutFrom(shown, actual) || isCutFrom(actual, shown)
}
