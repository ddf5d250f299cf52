/** Formats durations and sizes for the texts that a peer writes. */

/** Formats a duration. The generator of docs/reference/errors.md passes the field's name instead of a number. */
export function span(ms: number): string {
  if (!Number.isFinite(ms)) return String(ms)
  if (ms < 1_000) return `${Math.round(ms)} ms`
  if (ms < 120_000) return `${Math.round(ms / 100) / 10} s`
  return ms < 7_200_000 ? `${Math.round(ms / 60_000)} min` : `${Math.round(ms / 3_600_000)} h`
}

/** Formats a size. The generator of docs/reference/errors.md passes the field's name instead of a number. */
export function size(bytes: number): string {
  if (!Number.isFinite(bytes)) return String(bytes)
  const units = ['B', 'KiB', 'MiB', 'GiB', 'TiB']
  const unit = Math.min(units.length - 1, Math.max(0, Math.floor(Math.log2(Math.max(1, bytes)) / 10)))
  return `${Math.round((bytes / 1024 ** unit) * 10) / 10} ${units[unit]}`
}
