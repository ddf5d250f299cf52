/** Parses sizes with a unit, and `store.quota`: how much of the disk images may take. */

/** A quota, either in bytes or as a fraction of the disk. */
export type Quota = { readonly bytes: number } | { readonly share: number }

/** Parses `200GiB`, `80%` or `off`. Returns undefined for any other form. */
export function parseQuota(text: string): Quota | 'off' | undefined {
  if (text === 'off') return 'off'
  const share = Number(/^(\d{1,3}(?:\.\d{1,3})?) ?%$/.exec(text)?.[1])
  if (share > 0 && share <= 100) return { share: share / 100 }
  const bytes = parseBytes(text)
  return bytes === undefined || bytes <= 0 ? undefined : { bytes }
}

const UNITS = ['b', 'k', 'm', 'g', 't']

/**
 * Parses a size into bytes, or returns undefined if it has no unit. G and GB mean GiB, as in VM specs
 * (node/vm/spec/spec-size.ts).
 */
export function parseBytes(text: string): number | undefined {
  const [, number, unit = ''] = /^(\d{1,12}(?:\.\d{1,3})?) ?(b|[kmgt](?:i?b)?)$/i.exec(text.trim()) ?? []
  return number === undefined
    ? undefined
    : Math.floor(Number(number) * 1024 ** UNITS.indexOf(unit.charAt(0).toLowerCase()))
}

/**
 * Parses a traffic budget into bytes. G and GB are powers of ten here, as providers count them. `1,500MB` and `1.500MB`
 * are ambiguous, and are refused.
 */
export function parseBudget(text: string): number | undefined {
  const [, number = '', prefix = '', binary] =
    /^(\d{1,9}(?:[.,]\d{1,2})?)\s?([kmgt])(i)?(?:b|bytes?)?(?:\s?\/\s?month)?$/i.exec(text.trim()) ?? []
  const unitBytes = (binary ? 1024 : 1000) ** UNITS.indexOf(prefix.toLowerCase())
  const bytes = Math.round(Number(number.replace(',', '.')) * unitBytes)
  return bytes > 0 && Number.isSafeInteger(bytes) ? bytes : undefined
}
