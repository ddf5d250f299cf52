/** The flag `--skip-damaged` and its report, which `vm export` and `image export` share. */
import type { SkippedPart } from '../../rpc/skipped-parts.ts'
import type { Session } from '../session.ts'

export const SKIP_DAMAGED = {
  flags: '--skip-damaged',
  summary: 'write zeros for blocks that are damaged and that no peer has, list them, and exit with 7',
} as const

/** This exit status says that the command has done only a part of its work. */
export const EXIT_PARTIAL = 7

export const skipParams = (session: Session): { skipDamaged?: true } =>
  session.has('skipDamaged') ? { skipDamaged: true } : {}

/** Prints each damaged range as a warning, so that the list also appears with --quiet. */
export function warnOfSkipped(
  session: Session,
  parts: readonly (SkippedPart & { readonly disk?: number })[],
): void {
  session.warn(
    parts.map(({ disk, length, offset }) => {
      const where = disk === undefined ? 'the image' : `disk ${disk}`
      return `${where} is damaged at offset ${offset}, length ${length}: the export has zeros there`
    }),
  )
}
