/** Formats a text of the source for a printed page. */

/** Puts a text on one line, so that it fits into the cell of a table. */
export const inline = (text: string): string =>
  text
    .replaceAll(/\s*\n\s*/g, ' ')
    .replaceAll('|', '\\|')
    .trim()
