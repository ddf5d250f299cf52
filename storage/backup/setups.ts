/**
 * Names the objects that hold the set-up of sites, and the copies of a repository's key that are sealed for owners
 * (docs/reference/backup-format.md). Neither kind refers to blobs, and no prune deletes them.
 */

/** A version is one stored state of one subject of a set-up, such as the site itself, a host or a VM. */
export type SetupVersion = {
  /** The id of the site. */
  readonly site: string
  readonly subject: string
  /** The count of the subject's versions. It orders them even if a clock was wrong. */
  readonly number: number
  readonly atMs: number
  /** Equal digests mean equal content, so a listing shows whether a subject has changed. */
  readonly digest: string
}

export const SUBJECT = /^(site|fleet-[a-z0-9-]{1,63}|host-[0-9A-Za-z]{1,64}|vm-[0-9a-z]{8}-[0-9A-Z]{26})$/
export const SETUP_DIGEST = /^[0-9a-f]{16}$/
const NAME = /^setups\/([0-9a-z]{8})\/([\w-]+)\/(\d{1,15})-(\d{1,15})-([0-9a-f]{16})$/

export const setupFolder = (site: string | undefined): string =>
  site === undefined ? 'setups/' : `setups/${site}/`

export const setupName = ({ atMs, digest, number, site, subject }: SetupVersion): string =>
  `${setupFolder(site)}${subject}/${number}-${atMs}-${digest}`

/** Returns the versions among the names of objects, the oldest of each subject first. */
export const versionsIn = (names: readonly string[]): SetupVersion[] =>
  names
    .flatMap((name) => {
      const [, site, subject = '', number, atMs, digest = ''] = NAME.exec(name) ?? []
      return site === undefined ? [] : { site, subject, number: Number(number), atMs: Number(atMs), digest }
    })
    .toSorted((a, b) => a.number - b.number || a.atMs - b.atMs)

/** The parameters are the fingerprints of the owner's key and of the repository's. */
export const sealedKeyName = (owner: string, key: string): string => `keys/${key}-${owner}`

/** The most bytes that are read of a sealed key, which takes about 300. */
export const SEALED_KEY_BYTES_MAX = 4_096
