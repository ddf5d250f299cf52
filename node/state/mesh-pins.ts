/** The record of an image that `image pin --copies` keeps on several hosts, in the mesh's state. */
import { type ImageId, type PeerId, peerId, siteId } from '../../protocols/ids.ts'
import { COPIES_MAX, MESH_PINS_MAX } from '../../protocols/limits.ts'
import { dictionary, integer, list, type Of, record, text } from '../../protocols/shape.ts'
import { imageVersion } from './site.ts'
import { hasRole } from './access/site-rights.ts'

export const pinnedFields = {
  // The pin repeats the catalog's entry, so that the image can be used after the loss of its site.
  ...imageVersion,
  /** The site whose catalog named the image when it was pinned, and the name there. */
  site: siteId,
  name: text(256),
  copies: integer(1, COPIES_MAX),
  /** The time of the latest `image pin --copies`, by the wall clock of its peer. */
  atMs: integer(0, 2 ** 48),
}

export const holderFields = {
  /** The hosts that have fetched the whole image, and that protect it from deletion. */
  keepers: list(peerId, COPIES_MAX),
  /** The holders that have since found chunks of the image damaged or missing. */
  damaged: list(peerId, COPIES_MAX),
}

const meshPin = record({ ...pinnedFields, ...holderFields })
export type MeshPin = Of<typeof meshPin>
/** The mesh's pins, by the id of the image. */
export const meshPins = dictionary(meshPin, MESH_PINS_MAX)

type WithPins = { readonly pins?: Readonly<Record<ImageId, MeshPin>> | undefined }

export const pinsOf = ({ pins = {} }: WithPins): MeshPin[] => Object.values(pins)

export const pinsKeptBy = (state: WithPins, peer: PeerId): MeshPin[] =>
  pinsOf(state).filter(({ keepers }) => keepers.includes(peer))

/** Whether the hosts of a site may hold a pinned image. They need the role that reads all data of the image's site. */
export const mayKeepPin = (mesh: Parameters<typeof hasRole>[0], pin: MeshPin, site: string): boolean =>
  hasRole(mesh, site, 'operator', pin.site)
