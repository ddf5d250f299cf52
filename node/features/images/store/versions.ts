/**
 * Lists the versions of an image name at this site: NAME is the newest, NAME~1 the one before it, and so on. VMs refer
 * to their images by id, so adding a version, renaming an image or removing its name does not affect them. The
 * functions are pure.
 */
import type { SiteImage, SiteState } from '../../../state/site.ts'

/** Returns all versions of an image name, the newest first, each under the name that operators type. */
export const versionsOf = (newest: SiteImage): SiteImage[] => [
  newest,
  ...(newest.older ?? []).map((each, index) => ({ ...each, name: `${newest.name}~${index + 1}` })),
]

/** Returns all images that have a name at this site, including older versions. */
export const allVersions = (images: SiteState['images']): SiteImage[] =>
  Object.values(images).flatMap(versionsOf)

export const isOlder = (name: string): boolean => name.includes('~')

/** Returns the name of an image version without its `~N` suffix. */
export const nameOf = (version: string): string => version.split('~')[0] ?? ''
