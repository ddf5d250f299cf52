/**
 * Backs up the set-up of a site, which is all that is around its VMs' disks, and brings a site back from that.
 *
 *   records.ts   what each host says about its site, itself and its VMs
 *   saving.ts    how those records reach the repositories
 *   restore.ts   `site restore`
 *   parts.ts     the table to which a feature adds its state
 */
import type { Feature } from '../../toolkit/feature.ts'
import type { Context } from './context.ts'
import { OWNER_KEY } from './owner-key.ts'
import { SETUP_RECORDS } from './records.ts'
import { SITE_RELEASE } from './release.ts'
import { SITE_RESTORE } from './restore.ts'
import { SETUP_OFFERS, SETUP_SAVING } from './saving.ts'

export const FEATURE = {
  handlers: { ...OWNER_KEY, ...SETUP_RECORDS, ...SETUP_SAVING, ...SITE_RELEASE, ...SITE_RESTORE },
  loops: [SETUP_OFFERS],
} satisfies Feature<Context>
