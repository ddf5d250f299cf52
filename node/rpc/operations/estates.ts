/** Operations on the escrow of a site (operations.ts), and how answers name what a host has besides its VMs' disks. */
import { z } from 'zod'
import { ESCROW_SITES_MAX } from '../../../protocols/limits.ts'
import { asset } from '../../state/estate-records.ts'
import { shaped } from './points.ts'
import { type Rows, typedName } from './row.ts'

export const assetViews = z.array(shaped(asset)).optional()

const escrow = {
  answer: z.object({
    site: z.string(),
    holders: z.array(z.string()).describe('the other sites to which its rules send replicas'),
    sites: z.array(z.string()).describe('the other sites that may have its secrets'),
  }),
  kind: 'escrow',
  askers: 'mesh',
} as const
const atSite = z.strictObject({ site: typedName.optional() })

export const ESCROW_OPERATIONS = {
  'escrow.show': { ...escrow, params: atSite, changes: false },
  'escrow.set': {
    ...escrow,
    params: atSite.extend({ sites: z.array(typedName).max(ESCROW_SITES_MAX) }),
    changes: true,
  },
} as const satisfies Rows
