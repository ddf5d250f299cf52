/**
 * The versions that a name of an image has stood for at this site: NAME is the newest, NAME~1 the one before it, and so
 * on. VMs name their images by id, so a new version, a new name or none changes nothing for them. Pure.
 */
import type { SiteImage, SiteState } from '../../../state/site.ts'

/** The newest version of a name, and the older ones, each under the name that operators type. */
export const versionsOf = (newest: SiteImage): SiteImage[] => [
  newest,
  ...(newest.older ?? []).map((each, index) => ({ ...each, name: `${newest.name}~${index + 1}` })),
]

/** All images that this site has names for. */
export const allVersions = (images: SiteState['images']): SiteImage[] =>
  Object.values(images).flatMap(versionsOf)

export const isOlder = (name: string): boolean => name.includes('~')

/** The name that a version belongs to. */
export const nameOf = (version: string): string => version.split('~')[0] ?? ''
