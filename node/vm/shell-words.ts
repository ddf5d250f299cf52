/** Splits shell command lines into words. Pure. */

/** Splits a line into words as a shell does, but expands nothing. Returns undefined if a quote is not closed. */
export function wordsOf(line: string): string[] | undefined {
  const words: string[] = []
  let word: string | undefined
  for (const [piece, single, double, escaped] of `${line} `.matchAll(
    /'([^']*)'|"((?:\\.|[^"\\])*)"|\\(.)|./gs,
  )) {
    if (piece === '"' || piece === "'") return undefined
    if (!/^[ \t\r\n]$/.test(piece) && escaped !== '\n')
      word = (word ?? '') + (single ?? double?.replaceAll(/\\(["\\$`])/g, '$1') ?? escaped ?? piece)
    else if (word !== undefined) {
      words.push(word)
      word = undefined
    }
  }
  return words
}
