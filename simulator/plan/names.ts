/** Converts the names of sites, VMs and images, as a spreadsheet may have them, to the DNS labels that a mesh needs. */

/** ASCII replacements for the letters that Unicode normalisation does not decompose. */
const LETTERS: Readonly<Record<string, string>> = {
  ß: 'ss',
  æ: 'ae',
  ø: 'o',
  œ: 'oe',
  ł: 'l',
  đ: 'd',
  ð: 'd',
  þ: 'th',
  ı: 'i',
}

/**
 * Converts a name to a DNS label: `Kiel Ost` to `kiel-ost`, `Skövde #2` to `skovde-2`, and `Москва` to `xn--80adxhks`.
 * The result is empty if no letter or digit is left.
 */
export function labelOf(typed: string): string {
  if (/^[a-z0-9]([a-z0-9-]*[a-z0-9])?$/.test(typed)) return typed
  const words = typed
    .toLowerCase()
    .replaceAll(/[ßæøœłđðþı]/g, (letter) => LETTERS[letter] ?? '')
    .normalize('NFKD')
    .replaceAll(/[\u0300-\u036f]/g, '')
    .normalize('NFKC')
    .replaceAll(/[^\p{L}\p{M}\p{N}]+/gu, '-')
    .replaceAll(/^-+|-+$/g, '')
  if (/^[a-z0-9-]*$/.test(words)) return words
  // Letters of other scripts are encoded with Punycode, as in domain names.
  return URL.parse(`http://${words}/`)?.hostname ?? ''
}
