/** The errors of volumes. */
import { row } from './row.ts'

export const VOLUME_ERRORS = {
  /** An operation on a volume is refused. Depending on `cause`, `by` names the volume's VM, project or host. */
  VOLUME_REFUSED: row<{
    /** The volume's site. It is set for a forwarded request, because the operator's site may have a volume of the same name. */
    site?: string
    /** The standby that will recover a lost volume from its synchronous copy. */
    standby?: string
    volume: string
    by: string
    cause:
      | 'attaching'
      | 'changed'
      | 'dropped'
      | 'foreign'
      | 'full'
      | 'held'
      | 'kept'
      | 'leaving'
      | 'lost'
      | 'project'
      | 'taken'
  }>({
    retry: false,
    exit: 4,
    say: (f) => `volume ${f.volume} ${volumeCause(f)?.[0] ?? f.cause}`,
    next: (f) => volumeCause(f)?.[1],
  }),
  VOLUME_STRANDED: row<{ volume: string; vm: string; standby: string }>({
    retry: false,
    exit: 4,
    say: (f) =>
      `the host of ${f.vm} does not answer, and its volume ${f.volume} is left only in the copy on ${f.standby}`,
    next: (f) => `godwit vm failover ${f.vm} --force, and then delete it`,
  }),
}

const inSite = (site: string | undefined, name: string): string =>
  site === undefined || name.includes('/') ? name : `${site}/${name}`

const volumeCause = ({
  by,
  cause,
  site,
  standby,
  volume,
}: Record<'by' | 'cause' | 'volume', string> & { site?: string; standby?: string }): string[] | undefined =>
  ({
    attaching: [
      `becomes a disk of ${by} at its next start, and cannot leave the site before`,
      `godwit vm restart ${inSite(site, by)}`,
    ],
    changed: ['has changed meanwhile', 'the same command again'],
    dropped: [
      `would be gone from ${by}, with its data`,
      `godwit vm set ${inSite(site, by)} --remove-volume ${volume}, and stop or restart ${inSite(site, by)}`,
    ],
    foreign: ['was imported, or a VM has held it, so no host mounts it', '--isolation vm'],
    full: ['is one more than a site may have', 'godwit volume list --filter state=free'],
    held: [`is attached to ${by}`, `godwit vm set ${inSite(site, by)} --remove-volume ${volume}`],
    kept: [
      `has its data on ${by} alone`,
      `godwit peer drain ${inSite(site, by)} hands it to another host of the site, if there is one; godwit volume list`,
    ],
    leaving: [
      `is free once ${by} has stopped or restarted, and its host has stored it`,
      `godwit volume show ${inSite(site, volume)}`,
    ],
    lost: standby
      ? [`is free once ${standby} has stored it from its copy`, `godwit volume show ${inSite(site, volume)}`]
      : [
          'is on a host that is gone, or lacks its disks',
          `bring that host back with its disks, or give it up: godwit volume delete ${inSite(site, volume)}`,
        ],
    project: [`belongs to project ${by}`, 'another name for the volume'],
    taken: [
      'has the name of another volume at the destination',
      `godwit volume list --filter name=${volume}`,
    ],
  })[cause]
