/** The stored form of the records of a set-up (records.ts). */
import { z } from 'zod'
import { SPEC_BYTES_MAX } from '../../../protocols/limits.ts'
import { issuedAddresses } from '../../../protocols/networks.ts'
import { shaped } from '../../rpc/operations/points.ts'

const named = z.array(z.object({ id: z.string(), name: z.string() }))

export const siteRecord = z.object({
  hosts: named,
  vms: named,
  otherSites: z.array(z.string()),
  parts: z.record(z.string(), z.unknown()),
})

export const hostRecord = z.object({ sealed: z.string() })

export const vmRecord = z.object({
  spec: z.string().max(SPEC_BYTES_MAX),
  wanted: z.enum(['running', 'stopped']),
  addresses: shaped(issuedAddresses),
  /** The other sites that hold replicas of the VM, and so could start it. */
  elsewhere: z.array(z.string()),
  hasSecrets: z.boolean(),
  secrets: z.string().optional(),
})

/** `revision` is a revision's file with only this site's row and images. The row's secrets are sealed for the owner too. */
export const fleetRecord = z.object({ revision: z.string() })
