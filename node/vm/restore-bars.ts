/** The reasons for which `site restore` bars a VM from starting (barred.ts). */
import { listed, shortened } from '../base/text.ts'

const PREFIX = 'it was restored, but '
/** The length of the key `barred` of a spec. */
const LENGTH_MAX = 160

/** Every restored VM has this bar until its secrets and its network are back. A repeated restore finds it by that. */
export const UNFINISHED = `${PREFIX}the restore of its site has not ended`

export const mayRunAt = (sites: readonly string[]): string =>
  shortened(`${PREFIX}it may run in the old mesh, at ${listed(sites)}`, LENGTH_MAX)

/** Adds to a VM's bar that it does not fit its host. Any other reason than the unfinished restore stays in front. */
export const withMisfit = (bar: string, why: string): string =>
  shortened(bar === UNFINISHED ? PREFIX + why : `${bar}; ${why}`, LENGTH_MAX)

export const isRestoreBar = (bar: string | undefined): boolean => bar?.startsWith(PREFIX) === true
