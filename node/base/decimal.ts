/** Reads numbers as people write them, with a decimal point or comma. */

/**
 * Parses a decimal number. Returns undefined for invalid text, and if a comma could separate either thousands or
 * decimals, as in 1,234.
 */
export function parseDecimal(text: string): number | undefined {
  const plain = text.replaceAll(/(?<=\d)[\s'](?=\d{3}\b)/g, '')
  if (/^\d+(\.\d+)?$/.test(plain)) return Number(plain)
  if (/^\d+,(\d{1,2}|\d{4,})$/.test(plain) || /^0,\d+$/.test(plain)) return Number(plain.replace(',', '.'))
  if (/^\d{1,3}(,\d{3})+\.\d+$/.test(plain)) return Number(plain.replaceAll(',', ''))
  if (/^\d{1,3}(\.\d{3})+,\d+$/.test(plain)) return Number(plain.replaceAll('.', '').replace(',', '.'))
  return undefined
}
