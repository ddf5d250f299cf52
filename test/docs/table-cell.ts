/** Puts a text on one line and escapes its bars, so that it fits into the cell of a Markdown table. */
export const inline = (text: string): string =>
  text
    .replaceAll(/\s*\n\s*/g, ' ')
    .replaceAll('|', '\\|')
    .trim()
