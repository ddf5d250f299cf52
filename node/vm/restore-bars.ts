/** The reasons for which `site restore` bars a VM from starting (barred.ts). */
import { listed, shortened } from '../base/text.ts'

const PREFIX = 'it was restored, but '
/** The length of the key `barred` of a spec. */
const LENGTH_MAX = 160

/** Every restored VM has this bar until its secrets and its network are back. A repeated restore finds it by that. */
export const UNFINISHED = `${PREFIX}the restore of its site has not ended`

/** The bar of a VM that the old mesh may have tells whether `site release` is to start that VM. */
const HOLDS = {
  running: `${PREFIX}it may run in the old mesh, at `,
  stopped: `${PREFIX}it may have been started in the old mesh, at `,
} as const
type Wanted = keyof typeof HOLDS

const NOT_ENDED = '; its restore has not ended'

/** Returns the bar with which a held VM is created. The text leaves room for the beginning of a misfit. */
export const mayRunAt = (sites: readonly string[], wanted: Wanted): string =>
  shortened(HOLDS[wanted] + listed(sites), LENGTH_MAX - 60) + NOT_ENDED

/** Returns the bar that a VM keeps once its secrets and its network are back, which is null if it may start. */
export const barAtEnd = (bar: string): string | null =>
  bar === UNFINISHED ? null : bar.replace(NOT_ENDED, '')

/** Returns the power state that a VM gets at its release, or undefined if it has no such bar, or another reason too. */
export const wantedAtRelease = (bar = ''): Wanted | undefined =>
  (['running', 'stopped'] as const).find((wanted) => bar.startsWith(HOLDS[wanted]) && !bar.includes('; '))

/** Whether a VM is held, and has another reason to stay off, so that `site release` leaves it alone. */
export const isHeldAndUnfit = (bar = ''): boolean =>
  Object.values(HOLDS).some((hold) => bar.startsWith(hold)) && wantedAtRelease(bar) === undefined

/** Adds to a VM's bar that it does not fit its host. Any other reason than the unfinished restore stays in front. */
export const withMisfit = (bar: string, why: string): string =>
  shortened(bar === UNFINISHED ? PREFIX + why : `${bar}; ${why}`, LENGTH_MAX)

export const isRestoreBar = (bar: string | undefined): boolean => bar?.startsWith(PREFIX) === true
