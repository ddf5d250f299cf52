/** Describes a failover between sites for operators: its price, what it needs, and a VM's state in it. */
import type { CauseCode } from '../../../protocols/causes.ts'
import type { SiteFailoverMark } from '../mark-types.ts'

/** The length of the lease. The console's page uses this file, and cannot import protocols/limits.ts. */
const LEASE = '30 s'

const HOW_TO_ARM: Partial<Record<CauseCode, string>> = {
  'no-third-site':
    'add a host at a third site, with godwit token create --site NAME --trusted and godwit join. A small machine without VMs is enough',
  'no-holder': 'send its replicas to another site, with godwit vm protect VM --replica SITE',
}

/** Says what an operator has to add so that a VM can be armed, if the reason against it has such advice. */
export const howToArmForSite = ({ cause }: SiteFailoverMark): string | undefined =>
  cause && HOW_TO_ARM[cause.code]

/** Returns what `failover: site` costs, which is said before it is set. */
export const priceOfSiteFailover = (name: string, rpo: string): string =>
  `while ${name} is armed, it is frozen ${LEASE} after its site is cut off, so this suits only a service whose clients are elsewhere. ` +
  `It is also frozen while neither the holder of its replica nor a majority of the mesh can be reached. ` +
  `A takeover loses the writes of up to its rpo (${rpo}) and ${LEASE} more, which stay in its old disks`

/** Describes a VM's failover between sites in a few words, such as `armed, hill/mast takes it over`. */
export function describeSiteFailover({ at, since, state, why }: SiteFailoverMark): string {
  if (state === 'armed') return `armed, ${at} takes it over`
  if (state === 'waits')
    return since === undefined
      ? `still armed, until ${at || 'its holder'} or the mesh answers`
      : `waits: ${why}`
  return `not armed: ${why}`
}
